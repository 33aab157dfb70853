//! Checks that the released resources, flags, chart values, routes and metrics still exist, with the same defaults.

use std::fs;

use baton::{api::MysqlClusterSpec, cli::Cli, http::openapi};
use clap::CommandFactory;
use serde_json::{Value, json};

use super::{path, read};
use crate::schema::broken;

fn current(file: &str) -> String {
    fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

/// Returns the paths at which the schema `now` accepts less than the schema `then`, or has a different default. CEL
/// rules are tested by examples instead.
fn narrowed(at: &str, then: &Value, now: &Value) -> Vec<String> {
    let keys = [then, now].into_iter().filter_map(Value::as_object).flat_map(|schema| schema.keys());
    let mut found = Vec::new();
    for key in keys.collect::<std::collections::BTreeSet<_>>() {
        let (old, new, at) = (&then[key], &now[key], format!("{at}.{key}"));
        let kept = match key.as_str() {
            "description" | "x-kubernetes-validations" => true,
            "properties" => {
                let fields = old.as_object().into_iter().flatten();
                found.extend(fields.flat_map(|(name, field)| narrowed(&format!("{at}.{name}"), field, &new[name])));
                true
            }
            "items" | "additionalProperties" => {
                found.extend(narrowed(&at, old, new));
                true
            }
            "enum" => !old.is_null() && items(old).iter().all(|value| items(new).contains(value)),
            // A pattern may be removed, or get further alternatives before it.
            "pattern" => new
                .as_str()
                .is_none_or(|new| old.as_str().is_some_and(|old| new == old || new.ends_with(&format!("|{old}")))),
            "nullable" => old != true || new == true,
            // A quantity may lose its type, so that it can be a fraction. Its `not` refuses neither numbers nor strings.
            "x-kubernetes-int-or-string" | "x-kubernetes-preserve-unknown-fields" | "not" if old != new => {
                then["x-kubernetes-int-or-string"] == true && now["x-kubernetes-preserve-unknown-fields"] == true
            }
            "required" => items(new).iter().all(|name| items(old).contains(name)),
            _ => old == new,
        };
        found.extend((!kept).then_some(at));
    }
    found
}

#[test]
fn a_narrowed_schema_is_detected() {
    let then = json!({ "properties": { "a": { "type": "string", "enum": ["x", "y"] }, "b": { "type": "integer" } } });
    let now = json!({ "properties": { "a": { "type": "string", "enum": ["x"], "maxLength": 1 } }, "required": ["a"] });
    let found = [".properties.a.enum", ".properties.a.maxLength", ".properties.b.type", ".required"];
    assert_eq!(narrowed("", &then, &now), found);
}

/// Defaults that differ for instances, so that the operator applies them instead of the API server.
const DEFAULTS_IN_CODE: [(&str, &str); 5] = [
    ("durability", "mode"),
    ("detection", "tier"),
    ("detection", "replicationSettings"),
    ("failover", "readOnlyPrimary"),
    ("failover", "rebuild"),
];

/// Removes [`DEFAULTS_IN_CODE`] from the released schema of `MysqlCluster.spec`, after checking that a released manifest
/// still gets each of them.
fn check_defaults_in_code(schema: &mut Value) {
    let manifest = json!({ "servers": [{ "host": "db" }], "credentials": { "secretName": "accounts" } });
    let spec = json!(serde_json::from_value::<MysqlClusterSpec>(manifest).unwrap());
    for (section, field) in DEFAULTS_IN_CODE {
        let section_schema = &mut schema["properties"][section];
        let released = section_schema["properties"][field].as_object_mut().unwrap().remove("default").unwrap();
        assert_eq!(spec[section][field], released, "{section}.{field}");
        section_schema["default"].as_object_mut().unwrap().remove(field);
    }
}

#[test]
fn released_definitions_are_only_extended() {
    let released: Vec<Value> = read("crds.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(released.len(), 6);
    for mut then in released {
        if then["names"]["kind"] == "MysqlCluster" {
            check_defaults_in_code(&mut then["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]);
        }
        let name = then["names"]["plural"].as_str().unwrap();
        let now: Value = serde_saphyr::from_str(&current(&format!("crds/{name}.mysql.baton.dev.yaml"))).unwrap();
        for part in ["/group", "/names", "/scope", "/versions/0/name"] {
            assert_eq!(now["spec"].pointer(part), then.pointer(part), "{name}");
        }
        let [then, now] = [&then, &now["spec"]].map(|spec| &spec["versions"][0]["schema"]["openAPIV3Schema"]);
        assert_eq!(narrowed(name, then, now), [""; 0]);
    }
}

#[test]
fn released_examples_are_accepted() {
    let texts = fs::read_dir(path("examples")).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let objects: Vec<Value> = texts.flat_map(|text| serde_saphyr::from_multiple(&text).unwrap()).collect();
    let ours: Vec<_> = objects.iter().filter(|object| object["apiVersion"] == "mysql.baton.dev/v1alpha1").collect();
    assert!(ours.len() > 10, "{}", ours.len());
    for object in ours {
        assert_eq!(broken(object, None), [""; 0], "{object}");
    }
}

/// Each line of the file is an option as `--help` printed it.
#[test]
fn released_flags_keep_their_variables_defaults_and_values() {
    let mut program = Cli::command();
    program.build();
    let options: Vec<Value> = read("flags.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(options.len() > 100, "{}", options.len());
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
    let [then, now] = [read("values.yaml"), current("charts/baton/values.yaml")];
    assert_defaults("", &serde_saphyr::from_str(&then).unwrap(), &serde_saphyr::from_str(&now).unwrap());
}

#[test]
fn released_routes_are_served() {
    let now: Value = serde_saphyr::from_str(&openapi::render().unwrap()).unwrap();
    let routes = read("routes.txt");
    assert_eq!(routes.lines().count(), 231);
    for (method, route) in routes.lines().map(|line| line.split_once(' ').unwrap()) {
        assert!(now["paths"][route][method].is_object(), "{method} {route}");
    }
}

#[test]
fn released_metrics_are_exported() {
    let files = ["src/telemetry/metrics.rs", "src/telemetry/metrics/leadership.rs"];
    let source = files.map(|file| current(file).split("#[cfg(test)]").next().unwrap().to_owned()).concat();
    let names = read("metrics.txt");
    assert_eq!(names.lines().filter(|name| !source.contains(&format!("\"{name}\""))).collect::<Vec<_>>(), [""; 0]);
}
