//! Puts figures into a text, and that text into a marked region of a page.
//!
//! | placeholder | becomes |
//! | --- | --- |
//! | `{case}` | the ratio to the reference. That of a rate is inverted, so that each ratio compares times. |
//! | `{case:value}`, `{case:reference}` | that number, with its unit |
//! | `{case:more}` | the value less the reference |
//! | `{case:detail}` | the figure's details in words |

use anyhow::{Context as _, Result, bail};

use super::figure::{self, Figure};

/// The units of plain counts. The text around them says what is counted.
const COUNTS: [&str; 2] = ["times", "trips"];

/// The case of each placeholder.
pub(super) fn cases(template: &str) -> impl Iterator<Item = &str> {
    template.split('{').skip(1).filter_map(|rest| rest.split([':', '}']).next())
}

/// Replaces all placeholders. A missing case is an error.
pub(super) fn fill(template: &str, figures: &[Figure]) -> Result<String> {
    let mut parts = template.split('{');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (placeholder, rest) = part.split_once('}').with_context(|| format!("a placeholder has no end: {{{part}"))?;
        let (case, field) = placeholder.split_once(':').unwrap_or((placeholder, "ratio"));
        text += &show(figure::find(figures, case)?, field).with_context(|| format!("cannot fill in {{{placeholder}}}"))?;
        text += rest;
    }
    Ok(text)
}

/// Replaces the lines between `<!-- region: begin -->` and `<!-- region: end -->`.
pub(super) fn replace_region(page: &str, region: &str, lines: &str) -> Result<String> {
    let [begin, end] = ["begin", "end"].map(|edge| format!("<!-- {region}: {edge} -->\n"));
    let (before, rest) = page.split_once(&begin).with_context(|| format!("the line {} is missing", begin.trim()))?;
    let (_, after) = rest.split_once(&end).with_context(|| format!("the line {} is missing", end.trim()))?;
    Ok(format!("{before}{begin}{lines}\n{end}{after}"))
}

fn show(figure: &Figure, field: &str) -> Result<String> {
    let number = |number: Option<f64>| number.filter(|number| *number > 0.0).context("the figure has no positive number");
    let unit = figure.unit.as_str();
    Ok(match field {
        "ratio" if unit.ends_with("/s") => ratio(number(figure.ratio)?.recip()),
        "ratio" => ratio(number(figure.ratio)?),
        "value" => amount(number(figure.value)?, unit),
        "reference" => amount(number(figure.reference)?, unit),
        "more" => amount(number(Some(number(figure.value)? - number(figure.reference)?))?, unit),
        "detail" => figure.detail.clone().context("the figure has no details")?,
        _ => bail!("a figure has no field {field}"),
    })
}

fn ratio(ratio: f64) -> String {
    if ratio < 2.0 { format!("{ratio:.2} ×") } else { format!("{} ×", rounded(ratio)) }
}

fn amount(number: f64, unit: &str) -> String {
    match unit {
        "µs" if number >= 1000.0 => format!("{} ms", rounded(number / 1000.0)),
        "1/s" => format!("{}/s", rounded(number)),
        _ if COUNTS.contains(&unit) => rounded(number).trim_end_matches(".0").to_owned(),
        _ => format!("{} {unit}", rounded(number)),
    }
}

/// At least two significant digits, and commas between thousands.
fn rounded(number: f64) -> String {
    let decimals = usize::from(number < 9.95) + usize::from(number < 0.995);
    let mut text = format!("{number:.decimals$}");
    if decimals == 0 {
        (1..text.len()).rev().skip(2).step_by(3).for_each(|at| text.insert(at, ','));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: &str = r#"{"case":"hit","unit":"µs","value":1250,"reference":62.4,"ratio":20.03,"detail":"p50"}
        {"case":"rate","unit":"1/s","value":1283.2,"reference":1924800,"ratio":0.8}
        {"case":"trips","unit":"trips","value":3.02,"reference":0.25,"ratio":2.46}
        {"case":"broken","unit":"µs","value":0,"reference":0,"ratio":null}"#;

    #[test]
    fn template_shows_each_field_with_its_unit() -> Result<()> {
        let figures = figure::parse(RECORD)?;
        for (template, expected) in [
            ("a {hit}, {hit:value}; {hit:reference} ({hit:detail})", "a 20 ×, 1.2 ms; 62 µs (p50)"),
            ("{rate} {rate:value} {rate:reference}", "1.25 × 1,283/s 1,924,800/s"),
            ("{trips} {trips:value} {trips:reference} {trips:more}", "2.5 × 3 0.25 2.8"),
        ] {
            assert_eq!(fill(template, &figures)?, expected);
        }
        assert!(cases("a {hit} | {rate:value}").eq(["hit", "rate"]));
        Ok(())
    }

    #[test]
    fn template_fails_for_a_missing_case_or_number() -> Result<()> {
        let figures = figure::parse(RECORD)?;
        for template in ["{miss}", "{broken}", "{broken:value}", "{rate:more}", "{rate:detail}", "{hit:size}", "{hit"] {
            let name = template.trim_matches(['{', '}']);
            assert!(fill(template, &figures).is_err_and(|why| why.to_string().contains(name)), "{template}");
        }
        Ok(())
    }

    #[test]
    fn region_is_replaced_only_between_its_marks() -> Result<()> {
        let page = |lines| format!("a\n<!-- one: begin -->\n{lines}<!-- one: end -->\nb\n");
        assert_eq!(replace_region(&page("old\nolder\n"), "one", "new")?, page("new\n"));
        assert_eq!(replace_region(&page(""), "one", "new")?, page("new\n"));
        assert!(replace_region(&page(""), "two", "new").is_err());
        assert!(replace_region("<!-- one: end -->\n<!-- one: begin -->\n", "one", "new").is_err());
        Ok(())
    }
}
