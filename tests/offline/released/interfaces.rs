//! Checks that the released flags, chart values, routes, metrics, hook variables and reasons still exist, with the same defaults.

use std::{collections::BTreeSet, fs};

use baton::{cli::Cli, core::failover::hook::variables, http::openapi};
use clap::CommandFactory;
use serde_json::{Value, json};

use super::{LAST, current, items, read, read_lines};

/// Each line of the file is an option as `--help` printed it.
#[test]
fn released_flags_keep_their_variables_defaults_and_values() {
    let mut program = Cli::command();
    program.build();
    let options = read_lines(LAST, "flags.jsonl");
    assert!(options.len() > 100);
    for then in options {
        let names = items(&then["command"]).iter().map(|name| name.as_str().unwrap());
        let command = names.fold(&program, |parent, name| parent.find_subcommand(name).expect(name));
        let flag = command.get_arguments().find(|flag| flag.get_long() == then["long"].as_str());
        let flag = flag.unwrap_or_else(|| panic!("removed: {then}"));
        let defaults: Vec<_> = flag.get_default_values().iter().map(|value| value.to_str().unwrap()).collect();
        let now = json!({ "short": flag.get_short(), "env": flag.get_env().and_then(|name| name.to_str()), "default": defaults.join(" ") });
        for key in ["short", "env", "default"].into_iter().filter(|key| !then[key].is_null()) {
            assert_eq!(now[key], then[key], "{then}");
        }
        for value in items(&then["values"]) {
            assert!(flag.get_possible_values().iter().any(|now| now.matches(value.as_str().unwrap(), false)), "{then}");
        }
    }
}

fn assert_defaults(at: &str, then: &Value, now: &Value) {
    match then.as_object().filter(|keys| !keys.is_empty()) {
        Some(keys) => keys.iter().for_each(|(key, value)| assert_defaults(&format!("{at}.{key}"), value, &now[key])),
        None => assert_eq!(now, then, "{at}"),
    }
}

#[test]
fn released_chart_values_keep_their_defaults() {
    let now = serde_saphyr::from_str(&current("charts/baton/values.yaml")).unwrap();
    assert_defaults("", &serde_saphyr::from_str(&read(LAST, "values.yaml")).unwrap(), &now);
}

#[test]
fn released_routes_are_served() {
    let now: Value = serde_saphyr::from_str(&openapi::render().unwrap()).unwrap();
    let routes = read(LAST, "routes.txt");
    assert!(routes.lines().count() >= 231);
    for (method, route) in routes.lines().map(|line| line.split_once(' ').unwrap()) {
        assert!(now["paths"][route][method].is_object(), "{method} {route}");
    }
}

#[test]
fn released_metrics_are_exported() {
    let parts = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/crates/baton-telemetry/src/metrics")).unwrap();
    let parts = parts.map(|file| format!("metrics/{}", file.unwrap().file_name().display()));
    let files =
        parts.filter(|file| file.ends_with(".rs") && file != "metrics/tests.rs").chain(["metrics.rs".to_owned()]);
    let code =
        |file| current(&format!("crates/baton-telemetry/src/{file}")).split("#[cfg(test)]").next().unwrap().to_owned();
    let source: String = files.map(code).collect();
    let names = read(LAST, "metrics.txt");
    assert!(names.lines().count() >= 20);
    let missing: Vec<_> = names.lines().filter(|name| !source.contains(&format!("\"{name}\""))).collect();
    assert_eq!(missing, [""; 0]);
}

#[test]
fn released_hook_variables_are_set() {
    let names = read(LAST, "hook-variables.txt");
    assert_eq!(names.lines().count(), 47);
    assert_eq!(Vec::from_iter(names.lines().filter(|name| !variables::built_in().any(|now| now == *name))), [""; 0]);
}

/// A reason is a string in the code, or the name of an enum's variant.
#[test]
fn released_reasons_are_in_the_code() {
    let (code, reasons) = (crate::architecture::product(), read(LAST, "reasons.txt"));
    let word = regex::Regex::new(r#"(?m)"([A-Z][[:word:]]+)"|^ +([A-Z][[:word:]]+)(?:[,(:]| [{=])"#).unwrap();
    let found: BTreeSet<_> =
        code.iter().flat_map(|(_, text)| word.captures_iter(text)).map(|it| it.extract::<1>().1[0]).collect();
    assert!(reasons.lines().count() > 150);
    assert_eq!(Vec::from_iter(reasons.lines().filter(|reason| !found.contains(reason))), [""; 0]);
}
