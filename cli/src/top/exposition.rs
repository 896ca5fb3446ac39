//! Reads the metrics of bellwether from the text format of Prometheus.

use std::collections::BTreeMap;

/// The start of the names of all our metrics.
const PREFIX: &str = "bellwether_";

/// A metric with one combination of labels.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series {
    /// Its name without `bellwether_`.
    pub(super) name: String,
    labels: BTreeMap<String, String>,
}

impl Series {
    /// The value of a label. As in Prometheus, a missing label is empty.
    pub(super) fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }

    /// Whether it only rises while its process lives.
    pub(super) fn is_counter(&self) -> bool {
        ["_total", "_bucket", "_count"].iter().any(|end| self.name.ends_with(end))
    }
}

/// A value for each series.
pub(super) type Values = BTreeMap<Series, f64>;

/// Our metrics in a page. All other lines are left out, because an embedding program has metrics of its own there.
pub(super) fn parse(page: &str) -> Values {
    page.lines().filter_map(sample).collect()
}

/// Parses `name{label="value",…} number [time]`.
fn sample(line: &str) -> Option<(Series, f64)> {
    let line = line.strip_prefix(PREFIX)?;
    let (name, mut rest) = line.split_at(line.find(['{', ' ', '\t'])?);
    let mut labels = BTreeMap::new();
    if let Some(mut list) = rest.strip_prefix('{') {
        rest = loop {
            list = list.trim_start_matches([',', ' ']);
            if let Some(rest) = list.strip_prefix('}') {
                break rest;
            }
            let (label, quoted) = list.split_once("=\"")?;
            let (value, after) = unquote(quoted)?;
            labels.insert(label.to_owned(), value);
            list = after;
        };
    }
    let value = rest.split_whitespace().next()?.parse().ok().filter(|value: &f64| value.is_finite())?;
    Some((Series { name: name.to_owned(), labels }, value))
}

/// The text before the closing quote, and the rest after it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut letters) = (String::new(), text.chars());
    loop {
        value.push(match letters.next()? {
            '"' => return Some((value, letters.as_str())),
            '\\' => letters.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?,
            letter => letter,
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn exposition_has_our_samples_with_their_labels() {
        let page = "# HELP bellwether_a_total x\r\nbellwether_a_total{t=\"a \\\"b\\\"},\\n\\\\\",u=\"\",} 2e3 17\r\n\
                    bellwether_b 0.5\nother_total 1\nbellwether_c NaN\nbellwether_d{t=\"open} 1\n<html>\n";
        let values = parse(page);
        let found: Vec<_> = values.iter().map(|(series, value)| (series.name.as_str(), series.label("t"), *value)).collect();
        assert_eq!(found, [("a_total", "a \"b\"},\n\\", 2000.0), ("b", "", 0.5)]);
    }

    proptest! {
        #[test]
        fn exposition_keeps_any_label_and_survives_a_cut(label in "(?s).{0,20}", kept in 0..60_usize) {
            let escaped = label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let page = format!("bellwether_a{{t=\"{escaped}\"}} 1");
            let values = parse(&page);
            prop_assert_eq!(values.keys().map(|series| series.label("t")).collect::<Vec<_>>(), [label.as_str()]);
            let cut: String = page.chars().take(kept).collect();
            prop_assert_eq!(parse(&cut).len(), usize::from(cut == page));
        }
    }
}
