//! Checks the documentation against the product: user-visible names are documented, example commands parse, links
//! resolve, and tables match the code, the chart and the tests.

mod commands;
mod links;
mod rights;
mod versions;

use std::{collections::BTreeSet, fs, path::Path};

use regex::Regex;

fn read(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap()
}

/// Returns the first capture group of every match of `pattern` in the files, ignoring their test modules.
fn captures(pattern: &str, files: &[&str]) -> BTreeSet<String> {
    let pattern = Regex::new(pattern).unwrap();
    let texts = files.iter().map(|file| read(file).split("#[cfg(test)]").next().unwrap().to_owned());
    texts.flat_map(|text| pattern.captures_iter(&text).map(|found| found[1].to_owned()).collect::<Vec<_>>()).collect()
}

fn missing(words: &BTreeSet<String>, page: &str) -> Vec<String> {
    let page = read(page);
    words.iter().filter(|word| !page.contains(&format!("`{word}`"))).cloned().collect()
}

#[test]
fn every_metric_is_explained() {
    let names = captures(r#""(baton_[a-z_]+)""#, &["crates/baton-telemetry/src/metrics.rs"]);
    assert!(names.len() > 10, "{names:?}");
    assert_eq!(missing(&names, "docs/metrics.md"), Vec::<String>::new());
}

#[test]
fn every_reason_of_a_condition_is_explained() {
    let conditions = captures(r#"(?s)ConditionValue::new\([^"]*"([A-Z]\w+)""#, &["crates/baton-engine/src/view.rs"]);
    let failures = captures(r#"=> "([A-Z]\w+)","#, &["crates/baton-core/src/model/observation/failure.rs"]);
    let categories = captures(
        r#"=> "([A-Z]\w+)""#,
        &[
            "src/controllers/cluster/validation.rs",
            "src/controllers/cluster/claims.rs",
            "src/k8s/secrets.rs",
            "src/controllers/routing/services.rs",
        ],
    );
    let typed = baton::core::report::reason::Reason::ALL.iter().map(|reason| reason.name().to_owned()).collect();
    for words in [&conditions, &failures, &categories, &typed] {
        assert!(words.len() > 2, "{words:?}");
        assert_eq!(missing(words, "docs/conditions.md"), Vec::<String>::new());
    }
}

#[test]
fn every_hook_variable_is_explained() {
    let names = baton::core::failover::hook::variables::NAMES.map(str::to_owned).into();
    assert_eq!(missing(&names, "docs/hook-variables.md"), Vec::<String>::new());
}
