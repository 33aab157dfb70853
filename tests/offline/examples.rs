//! Validates the examples in `tests/api` against the generated CRDs. Accepted examples must pass, and refused examples
//! must fail with their expected message. These tests evaluate the schema and CEL rules in-process;
//! `tests/operator/api` runs the same files against a real API server.

#[path = "../support/examples.rs"]
mod files;

use std::fs;

use crate::schema::{broken, schemas};
use files::{By, Example, accepted, refused};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::cel::apply_defaults;
use serde_json::Value;

fn check_refused(example: &Example) {
    let says = |errors: &[String]| errors.iter().any(|error| error.contains(&example.message));
    match example.by {
        // The API server words schema errors differently, so the message is not compared.
        By::Schema => {
            for object in &example.objects {
                assert!(!broken(object, None).is_empty(), "{}\n{object:#}", example.file);
            }
        }
        By::Rule => {
            for object in &example.objects {
                let errors = broken(object, None);
                assert!(says(&errors), "{}: {errors:?}\n{object:#}", example.file);
            }
        }
        By::Update => {
            let [old, new] = example.objects.as_slice() else { panic!("{}: needs two objects", example.file) };
            assert_eq!(broken(new, None), Vec::<String>::new(), "{}", example.file);
            assert_eq!(broken(old, Some(old)), Vec::<String>::new(), "{}", example.file);
            let errors = broken(new, Some(old));
            assert!(says(&errors), "{}: {errors:?}", example.file);
        }
    }
}

#[test]
fn refused_examples_are_refused_with_their_message() {
    refused().iter().for_each(check_refused);
}

#[test]
fn stored_cluster_with_init_sql_beside_servers_stays_editable() {
    let example = refused().into_iter().find(|example| example.file.contains("init-sql-beside-servers")).unwrap();
    for stored in &example.objects {
        let mut edited = stored.clone();
        edited["spec"]["instances"]["count"] = 5.into();
        assert_eq!(broken(&edited, Some(stored)), [""; 0]);
        let mut without = stored.clone();
        without["spec"]["instances"]["initSql"] = Value::Array(Vec::new());
        assert_eq!(broken(stored, Some(&without)).len(), 1, "an update must not add the scripts");
    }
}

#[test]
fn accepted_examples_are_accepted() {
    for example in accepted() {
        for object in &example.objects {
            assert_eq!(broken(object, None), Vec::<String>::new(), "{}", example.file);
        }
    }
}

/// Parses a starter manifest from `manifests/examples`.
fn manifest(file: &str) -> Vec<Value> {
    let text = fs::read_to_string(format!("{}/manifests/examples/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    text.split("---\n").map(|text| serde_saphyr::from_str(text).unwrap()).collect()
}

#[test]
fn starter_manifests_are_accepted() {
    for file in ["instances.yaml", "existing-servers.yaml", "pods.yaml"] {
        let objects = manifest(file);
        let cluster = objects.iter().find(|object| object["kind"] == "MysqlCluster").unwrap();
        assert_eq!(broken(cluster, None), Vec::<String>::new(), "{file}");
    }
    let pods = manifest("pods.yaml");
    let [cluster, budget] = &pods[..] else { panic!("a cluster and a budget") };
    assert_eq!(cluster["spec"]["podSelector"], budget["spec"]["selector"], "both must select the same pods");
    let read: PodDisruptionBudget = serde_json::from_value(budget.clone()).unwrap();
    assert_eq!(serde_json::to_value(read).unwrap(), *budget, "the PodDisruptionBudget has an unknown field");
}

/// Collects the field names and enum values that YAML 1.1 reads as a boolean or as null.
fn yaml_keywords(schema: &Value, found: &mut Vec<String>) {
    let fields = schema["properties"].as_object().into_iter().flatten();
    let values = schema["enum"].as_array().into_iter().flatten().filter_map(Value::as_str);
    let words = fields.clone().map(|(name, _)| name.as_str()).chain(values);
    let keywords = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    found.extend(words.filter(|word| keywords.contains(&word.to_lowercase().as_str())).map(str::to_owned));
    let parts = ["items", "additionalProperties"].into_iter().filter_map(|key| schema.get(key));
    fields.map(|(_, field)| field).chain(parts).for_each(|part| yaml_keywords(part, found));
}

#[test]
fn specs_use_no_new_yaml_1_1_keywords() {
    let mut found = Vec::new();
    schemas().values().for_each(|schema| yaml_keywords(&schema["properties"]["spec"], &mut found));
    found.sort();
    assert_eq!(found, ["Off", "On", "on"]);
}

/// Collects the messages of all CEL rules in a schema.
fn messages(schema: &Value, found: &mut Vec<String>) {
    match schema {
        Value::Object(object) => {
            let own = object.get("x-kubernetes-validations").and_then(Value::as_array);
            found.extend(own.into_iter().flatten().map(|rule| rule["message"].as_str().expect("a message").to_owned()));
            object.values().for_each(|value| messages(value, found));
        }
        Value::Array(items) => items.iter().for_each(|item| messages(item, found)),
        _ => {}
    }
}

#[test]
fn every_rule_has_a_message_and_a_refused_example() {
    let mut found = Vec::new();
    schemas().values().for_each(|schema| messages(schema, &mut found));
    assert!(found.len() > 20, "{found:?}");
    let examples = refused();
    let shown = |message: &str| examples.iter().any(|example| message.contains(&example.message));
    let missing: Vec<_> = found.iter().filter(|message| !shown(message)).collect();
    assert!(missing.is_empty(), "{missing:#?}");
}

/// Collects the patterns whose refusal would quote only a regular expression.
fn unexplained(schema: &Value, found: &mut Vec<String>) {
    let pattern = schema["pattern"].as_str().filter(|pattern| !pattern.starts_with("a quantity such as"));
    found.extend(pattern.filter(|_| schema["x-kubernetes-validations"].is_null()).map(str::to_owned));
    schema.as_object().into_iter().flatten().for_each(|(_, part)| unexplained(part, found));
}

#[test]
fn every_pattern_has_a_message_that_says_what_to_write() {
    let mut found = Vec::new();
    schemas().values().for_each(|schema| unexplained(schema, &mut found));
    assert_eq!(found, [""; 0], "add these to crates/baton-api/src/v1alpha1/patterns.rs");
}

/// Collects the messages of the CEL rules that are evaluated for `object`, which are the rules of the fields that it
/// contains.
fn evaluated(schema: &Value, object: &Value, found: &mut Vec<String>) {
    let own = schema.get("x-kubernetes-validations").and_then(Value::as_array);
    found.extend(own.into_iter().flatten().map(|rule| rule["message"].as_str().expect("a message").to_owned()));
    match object {
        Value::Object(fields) => {
            for (name, value) in fields {
                let of_field = schema.pointer(&format!("/properties/{name}"));
                of_field
                    .or(schema.get("additionalProperties"))
                    .into_iter()
                    .for_each(|part| evaluated(part, value, found));
            }
        }
        Value::Array(items) => {
            let of_item = schema.get("items");
            items.iter().for_each(|item| of_item.into_iter().for_each(|part| evaluated(part, item, found)));
        }
        _ => {}
    }
}

#[test]
fn every_rule_is_exercised_by_an_accepted_example() {
    let schemas = schemas();
    let (mut all, mut passed) = (Vec::new(), Vec::new());
    schemas.values().for_each(|schema| messages(schema, &mut all));
    for object in accepted().iter().flat_map(|example| &example.objects) {
        let schema = &schemas[object["kind"].as_str().unwrap()];
        evaluated(schema, &apply_defaults(schema, object), &mut passed);
    }
    // Rules whose message starts with "a hook must" need no accepted example.
    let unserved = |message: &&String| message.starts_with("a hook must");
    let missing: Vec<_> = all.iter().filter(|rule| !passed.contains(rule)).filter(|rule| !unserved(rule)).collect();
    assert!(missing.is_empty(), "{missing:#?}");
}
