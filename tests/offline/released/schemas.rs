//! Checks that the definitions accept whatever a release accepted, and give it the same defaults.

use std::{collections::BTreeSet, fs};

use baton::api::mysql_cluster::instances::defaults::DEPENDENT;
use proptest::{
    strategy::{Strategy, ValueTree},
    string::string_regex,
    test_runner::TestRunner,
};
use regex::Regex;
use serde_json::{Value, json};

use super::{LAST, current, items, path, read_lines};
use crate::schema::broken;

/// Checks that the pattern `now` matches a sample of the strings that the pattern `then` matches.
fn matches_as_much(then: &str, now: &str) -> bool {
    let Ok(strings) = string_regex(then.trim_start_matches('^').trim_end_matches('$')) else { return false };
    let (now, mut runner) = (Regex::new(now).unwrap(), TestRunner::deterministic());
    (0..500).all(|_| now.is_match(&strings.new_tree(&mut runner).unwrap().current()))
}

/// Returns the paths at which the schema `now` accepts less than the schema `then`, or has a different default. CEL
/// rules are tested by examples instead.
fn narrowed(at: &str, then: &Value, now: &Value) -> Vec<String> {
    let keys = [then, now].into_iter().filter_map(Value::as_object).flat_map(|schema| schema.keys());
    let any_type = now["type"].is_null() && now["x-kubernetes-preserve-unknown-fields"] == true;
    let mut found = Vec::new();
    for key in keys.collect::<BTreeSet<_>>() {
        let (old, new, at) = (&then[key], &now[key], format!("{at}.{key}"));
        let limits = old.as_f64().zip(new.as_f64());
        let kept = match key.as_str() {
            "description" | "x-kubernetes-validations" => true,
            _ if old == new => true,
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
            "required" => items(new).iter().all(|name| items(old).contains(name)),
            "type" | "anyOf" | "x-kubernetes-int-or-string" => new.is_null() && any_type,
            "x-kubernetes-preserve-unknown-fields" | "nullable" => *new == true,
            // Every number and every string fails these limits, so their negation accepts both.
            "not" => {
                let unmet = json!({ "minimum": 1.0, "maximum": 0.0, "minLength": 1, "maxLength": 0 });
                then["x-kubernetes-int-or-string"] == true && *new == unmet
            }
            "pattern" => new.is_null() || old.as_str().is_some_and(|old| matches_as_much(old, new.as_str().unwrap())),
            _ if key.starts_with("max") => new.is_null() || limits.is_some_and(|(old, new)| new >= old),
            _ if key.starts_with("min") => new.is_null() || limits.is_some_and(|(old, new)| new <= old),
            _ => false,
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
    let strict = json!({ "pattern": "^[a-z]+$", "maxLength": 8, "minLength": 2 });
    let lenient = json!({ "pattern": "^[a-z]+/?$", "maxLength": 9, "default": "a" });
    assert_eq!(narrowed("", &strict, &lenient), [".default"]);
    assert_eq!(narrowed("", &lenient, &strict), [".default", ".maxLength", ".minLength", ".pattern"]);
}

/// Removes the defaults that now depend on other fields from the released schema of a cluster's spec.
fn remove_dependent_defaults(schema: &mut Value) {
    for (section, field) in DEPENDENT {
        let section = &mut schema["properties"][section];
        section["default"].as_object_mut().map(|fields| fields.remove(field));
        section["properties"][field].as_object_mut().map(|keys| keys.remove("default"));
    }
}

#[test]
fn released_definitions_are_only_extended() {
    const SCHEMA: &str = "/versions/0/schema/openAPIV3Schema";
    let released = read_lines(LAST, "crds.jsonl");
    assert_eq!(released.len(), 10);
    for then in released {
        let name = then["names"]["plural"].as_str().unwrap();
        let now: Value = serde_saphyr::from_str(&current(&format!("crds/{name}.mysql.baton.dev.yaml"))).unwrap();
        for part in ["/group", "/names", "/scope", "/versions/0/name", "/versions/0/subresources/status"] {
            assert_eq!(now["spec"].pointer(part), then.pointer(part), "{name}");
        }
        let mut schema = then.pointer(SCHEMA).unwrap().clone();
        if name == "mysqlclusters" {
            remove_dependent_defaults(&mut schema["properties"]["spec"]);
        }
        assert_eq!(narrowed(name, &schema, now["spec"].pointer(SCHEMA).unwrap()), [""; 0]);
    }
}

#[test]
fn released_examples_are_accepted() {
    let files = fs::read_dir(path(LAST, "examples")).unwrap();
    let texts = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    let objects: Vec<Value> = texts.flat_map(|text| serde_saphyr::from_multiple(&text).unwrap()).collect();
    let ours: Vec<_> = objects.iter().filter(|object| object["apiVersion"] == "mysql.baton.dev/v1alpha1").collect();
    assert!(ours.len() > 10, "{}", ours.len());
    for object in ours {
        assert_eq!(broken(object, Some(object)), [""; 0], "{object}");
        // A new object needs only the lines that its refusal names, as the upgrade notes say.
        let mut new = object.clone();
        for section in ["/spec/backup", "/spec/failover/export"] {
            let advice = format!("add one line to {}:", section[1..].replace('/', "."));
            if broken(object, None).iter().any(|error| error.contains(&advice)) {
                new.pointer_mut(section).unwrap()["unencrypted"] = json!(true);
            }
        }
        assert_eq!(broken(&new, None), [""; 0], "{new}");
    }
}
