//! `bellwether check` finds planted faults from one ordinary value.

use serde_json::Value;

use crate::shared::component;
use crate::support::{on, redis, run};

const ORDER: &str = r#"--value={"id": 7, "item": "tea", "status": "Paid", "payment": "Cash", "price": 2.5, "change": 3, "gift": true,
    "coupon": "spring", "notes": ["fragile"], "labels": ["a", "b"], "count": 1, "stock": 1}"#;

const PARCEL: &str = r#"--value={"id": h'00ff', "status": "PAID"}"#;

fn report(fault: &str, args: &[&str]) -> Value {
    let (stage, setting) = (component("test-planted"), format!("--setting=fault={fault}"));
    let checked = run(&[&["check", stage.to_str().unwrap(), "--deadline=2m", "--may-refuse", "--json", &setting], args].concat());
    serde_json::from_str(&checked.stdout).unwrap_or_else(|_| panic!("{checked:?}"))
}

fn against(new: &str, old: &str, value: &str) -> Value {
    let stage = format!("--against={}", component("test-planted").display());
    report(new, &[value, &stage, &format!("--against-setting=fault={old}")])
}

#[test]
fn check_finds_what_a_serializer_does_to_other_values() {
    let without_gift = ORDER.replace("true", "false");
    for (fault, expected) in [
        ("cut-number", "`.id` is changed"),
        ("rounded-float", "`.price` is changed"),
        ("lost-sign", "`.change` is changed"),
        ("lost-boolean", "`.gift` is changed"),
        ("empty-as-null", "`.coupon` is changed"),
        ("null-as-empty", "`.coupon` is changed"),
        ("cut-text", "`.item` is changed"),
        ("only-ascii", "`.item` is changed"),
        ("cut-list", "`.notes[100]` is lost"),
        ("merged-variants", "`.status` is changed"),
        ("swapped-in-a-read", "`.count` is changed"),
    ] {
        let report = report(fault, &[&without_gift]);
        assert!(report["problems"][0]["result"].as_str().is_some_and(|result| result.starts_with(expected)), "{fault}: {report}");
    }
}

#[test]
fn check_finds_where_two_builds_of_a_schema_disagree() {
    for (new, old, value, expected) in [
        ("moved-variant", "", ORDER, r#""Shipped" is read as "Refunded""#),
        ("moved-variant-with-data", "", ORDER, "`.payment.Voucher` is lost"),
        ("moved-inner-variant", "", ORDER, r#""Blue" is read as "Green""#),
        ("swapped-fields", "", ORDER, "`.count` is changed: 0 is read as 1"),
        ("moved-variant", "panics", ORDER, r#""Shipped" is read as "Refunded""#),
        ("swapped-in-a-variant", "transfer", ORDER, "`.payment.Bank."),
        ("narrower-number", "", ORDER, "BadVarint"),
        ("prost-renumbered", "prost", PARCEL, r#""SHIPPED" is read as "LOST""#),
    ] {
        let report = against(new, old, value);
        let [problem, ..] = report["problems"].as_array().unwrap().as_slice() else { panic!("{new}: {report}") };
        assert_eq!(problem["what"], "cannot read what the old build wrote", "{new}: {report}");
        assert!(problem["result"].as_str().unwrap().contains(expected), "{new}: {report}");
    }
}

#[test]
fn check_finds_the_faults_of_a_compressor() {
    for (fault, expected) in [
        ("deflate-cut-off", "accepts damaged input"),
        ("deflate-without-limit", "ignores `max-size`"),
        ("deflate-ignored-bytes", "ignores bytes after the end of its stream"),
    ] {
        let report = report(fault, &[ORDER]);
        assert!(report.to_string().contains(expected), "{fault}: {report}");
        // Further bytes harm only a cache without an envelope.
        assert_eq!(report["good"], fault.ends_with("bytes"), "{fault}: {report}");
    }
}

#[test]
fn check_reports_nothing_for_correct_builds_and_says_what_it_has_tried() {
    for (version, value) in [("moved-variant", ORDER), ("swapped-fields", ORDER), ("prost", PARCEL)] {
        assert_eq!(report(version, &[value])["good"], true, "{version}");
    }
    let report = against("deflate", "deflate", ORDER);
    assert!(report["good"] == true && !report.to_string().contains("warning"), "{report}");
    assert!(report["accepted"].as_u64() > Some(100) && report["refused"].as_u64() > Some(1_000), "{report}");
    let basis = report["remarks"][0]["text"].as_str().unwrap();
    assert!(["yes", "1 given", "derived", "found by changing bytes"].iter().all(|part| basis.contains(part)), "{report}");
}

#[test]
fn check_warns_of_a_float_that_is_rounded() {
    let report = report("short-float", &[r#"--value={"kilos": 1.5}"#, "--may-drop"]);
    assert!(report["good"] == true && report["remarks"].to_string().contains("it rounds `.kilos`"), "{report}");
}

#[test]
fn check_names_an_enum_whose_variants_it_has_not_found() {
    let report = against("deflate-names", "deflate-names", ORDER);
    assert!(report["good"] == true && report.to_string().contains("any other text in `payment`, `status`"), "{report}");
    let report = against("deflate", "deflate", ORDER);
    assert!(report["good"] == true && !report.to_string().contains("any other text"), "{report}");
}

#[test]
fn format_that_only_needs_a_map_agrees_with_itself() {
    assert_eq!(against("deflate-any-map", "deflate-any-map", r#"--value={"id": 1, "note": null}"#)["good"], true);
}

#[test]
fn check_takes_its_values_from_a_cache() {
    let (redis, stage) = (redis(), component("example-orders"));
    let check = |more: &[&str]| {
        let args = ["check", stage.to_str().unwrap(), "--deadline=2m", "--may-refuse", "--values-from=orders"];
        on(&redis.url(), &[&args, more].concat())
    };
    assert!(check(&[]).failed(2).contains("has no entries"));
    on(&redis.url(), &["set", "orders", "1", r#"{"id": 1, "item": "tea", "coupon": "spring"}"#]).ok();
    let compared = check(&["--against", stage.to_str().unwrap()]).ok();
    assert!(compared.contains("1 given") && compared.contains("µs for 28 bytes"), "{compared}");
    on(&redis.url(), &["set", "orders", "2", r#"{"id": 2, "item": "tea", "paid": true}"#]).ok();
    let checked = check(&[]);
    assert!(checked.status == 1 && checked.stdout.contains("`.paid` is lost"), "{checked:?}");
}
