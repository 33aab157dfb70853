//! Checks the OpenAPI description against the actual responses.

use std::collections::BTreeSet;

use super::*;
use crate::orchestrator::tests::{FakeBackend, get_from};

/// Returns the first way in which `value` violates `schema`. Supports only the JSON Schema keywords that the
/// description uses.
fn violation(all: &Value, schema: &Value, value: &Value) -> Option<String> {
    if let Some(name) = schema["$ref"].as_str() {
        return violation(all, all.pointer(&name[1..]).unwrap_or_else(|| panic!("unresolved reference {name}")), value);
    }
    let mut parts = schema["allOf"].as_array().into_iter().flatten();
    if let Some(found) = parts.find_map(|part| violation(all, part, value)) {
        return Some(found);
    }
    if let Some(choices) = schema["anyOf"].as_array() {
        return choices
            .iter()
            .all(|one| violation(all, one, value).is_some())
            .then(|| format!("{value} matches no alternative"));
    }
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let kinds = &schema["type"];
    if !kinds.is_null() && kinds != kind && !kinds.as_array().is_some_and(|kinds| kinds.contains(&json!(kind))) {
        return Some(format!("{value} is not of type {kinds}"));
    }
    if schema.get("const").is_some_and(|only| only != value) {
        return Some(format!("{value} is not {}", schema["const"]));
    }
    let mut wanted = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(missing) = wanted.find(|name| value.get(name).is_none()) {
        return Some(format!("{missing} is missing"));
    }
    let fields = value.as_object().into_iter().flatten();
    let fields =
        fields.map(|(name, field)| (schema["properties"].get(name).unwrap_or(&schema["additionalProperties"]), field));
    let items = value.as_array().into_iter().flatten().map(|item| (&schema["items"], item));
    fields.chain(items).filter(|(schema, _)| schema.is_object()).find_map(|(schema, part)| violation(all, schema, part))
}

#[tokio::test]
async fn every_response_matches_its_openapi_schema() {
    let all = serde_json::to_value(document()).unwrap();
    let mut succeeded = 0;
    for (path, url) in FakeBackend::paths() {
        let operation = &all["paths"][&path]["get"];
        assert!(operation["summary"].is_string(), "{path} is not described");
        let (status, response) = get_from(&FakeBackend::shop(), &url).await;
        let schema = |status: &str| &operation["responses"][status]["content"]["application/json"]["schema"];
        if status == 200 {
            succeeded += 1;
            assert_eq!(violation(&all, schema("200"), &response), None, "{url}: {response}");
        } else if !path.starts_with("/leader-check") {
            let error = &all["components"]["schemas"]["Error"];
            assert_eq!(violation(&all, error, &response), None, "{url}: {response}");
        }
    }
    assert!(succeeded > 120, "only {succeeded} calls succeeded");
}

#[test]
fn every_parameter_is_explained_and_used() {
    let described: BTreeSet<_> = PARAMETERS.iter().map(|(name, ..)| (*name).to_owned()).collect();
    let mut used = BTreeSet::new();
    for call in orchestrator::calls().iter().filter(|call| !call.path.contains('*')) {
        used.extend(call.asked.iter().cloned());
        used.extend(
            call.path.split('/').filter_map(|word| Some(word.strip_prefix('{')?.strip_suffix('}')?.to_owned())),
        );
    }
    assert_eq!(described, used);
}

#[test]
fn operation_ids_are_unique() {
    let all = document().paths;
    let names: BTreeSet<_> = all.values().map(|path| path["get"]["operationId"].to_string()).collect();
    assert_eq!(names.len(), all.len());
}
