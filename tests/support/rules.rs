//! Validates objects against the CRDs without an API server. Covers the CEL rules and the subset of OpenAPI that the
//! CRDs use.

use std::{collections::BTreeMap, sync::LazyLock};

use baton::api::crds;
use kube::core::cel::{Validator, apply_defaults};
use regex::Regex;
use serde_json::Value;

/// Returns the CRD schemas by kind.
pub fn schemas() -> &'static BTreeMap<String, Value> {
    static SCHEMAS: LazyLock<BTreeMap<String, Value>> = LazyLock::new(generated);
    &SCHEMAS
}

fn generated() -> BTreeMap<String, Value> {
    let definitions = crds::definitions().unwrap();
    // With `optionalOldSelf`, the API server binds an optional value. This validator binds the value itself, or null.
    let schema = |crd: &serde_json::Value| {
        let text = crd.pointer("/spec/versions/0/schema/openAPIV3Schema").unwrap().to_string();
        let text = text.replace("oldSelf.hasValue()", "oldSelf != null").replace("oldSelf.value()", "oldSelf");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    let of = |crd| {
        serde_json::to_value(crd).map(|crd| (crd["spec"]["names"]["kind"].as_str().unwrap().to_owned(), schema(&crd)))
    };
    definitions.iter().map(|crd| of(crd).unwrap()).collect()
}

/// Fields that every object has and that the schemas do not declare.
const COMMON: [&str; 3] = ["apiVersion", "kind", "metadata"];

/// Returns the schema violations of `object` and the messages of the CEL rules that it breaks. Pass `old` to validate
/// an update from that object.
pub fn broken(object: &Value, old: Option<&Value>) -> Vec<String> {
    let schema = &schemas()[object["kind"].as_str().unwrap()];
    let (object, old) = (apply_defaults(schema, object), old.map(|old| apply_defaults(schema, old)));
    let mut found = Vec::new();
    misfits(schema, &object, "", &mut found);
    let errors = Validator::new().validate(schema, &object, old.as_ref()).err();
    found.extend(errors.iter().flat_map(|errors| errors.as_slice().iter().map(ToString::to_string)));
    found
}

fn misfits(schema: &Value, value: &Value, path: &str, found: &mut Vec<String>) {
    let limit = |name: &str| schema.get(name).and_then(Value::as_f64);
    let within = |size: f64, least: &str, most: &str| {
        limit(least).is_none_or(|least| size >= least) && limit(most).is_none_or(|most| size <= most)
    };
    #[expect(clippy::cast_precision_loss, reason = "lengths are far below 2^53")]
    let length = |length: usize| length as f64;
    let int_or_string = schema["x-kubernetes-int-or-string"] == true;
    let untyped = schema["type"].is_null() && schema["x-kubernetes-preserve-unknown-fields"] == true;
    let fits = match value {
        Value::Null => schema["nullable"] == true,
        _ if untyped && schema["not"].is_null() => true,
        // The only `not` in the CRDs refuses everything but numbers and strings.
        Value::Number(_) if untyped => true,
        Value::Bool(_) => schema["type"] == "boolean",
        Value::Number(number) => {
            (schema["type"] == "number" || (schema["type"] == "integer" || int_or_string) && !number.is_f64())
                && within(number.as_f64().unwrap(), "minimum", "maximum")
        }
        Value::String(text) => {
            let pattern = schema.get("pattern").and_then(Value::as_str).map(|pattern| Regex::new(pattern).unwrap());
            (schema["type"] == "string" || int_or_string || untyped)
                && within(length(text.chars().count()), "minLength", "maxLength")
                && pattern.is_none_or(|pattern| pattern.is_match(text))
                && (schema["format"] != "date-time" || text.parse::<jiff::Timestamp>().is_ok())
                && schema.get("enum").and_then(Value::as_array).is_none_or(|known| known.contains(value))
        }
        Value::Array(items) => {
            let each = items.iter().enumerate();
            each.for_each(|(index, item)| misfits(&schema["items"], item, &format!("{path}[{index}]"), found));
            let keys = schema.get("x-kubernetes-list-map-keys").and_then(Value::as_array);
            let key =
                |item: &Value| keys.map(|keys| keys.iter().map(|key| item[key.as_str().unwrap()].clone()).collect());
            let keys: Vec<Vec<Value>> = items.iter().filter_map(key).collect();
            let twice =
                keys.iter().enumerate().any(|(index, key)| keys.iter().skip(index + 1).any(|other| other == key));
            schema["type"] == "array" && within(length(items.len()), "minItems", "maxItems") && !twice
        }
        Value::Object(fields) => {
            let known = schema.get("properties").and_then(Value::as_object);
            let open = known.is_none() || schema.get("x-kubernetes-preserve-unknown-fields").is_some();
            for (name, field) in fields {
                let path = format!("{path}.{name}");
                match known.and_then(|known| known.get(name)).or(schema.get("additionalProperties")) {
                    Some(schema) => misfits(schema, field, &path, found),
                    None if open || COMMON.iter().any(|common| path == format!(".{common}")) => {}
                    None => found.push(format!("{path} is an unknown field")),
                }
            }
            let required = schema.get("required").and_then(Value::as_array).into_iter().flatten();
            found.extend(
                required
                    .filter(|name| !fields.contains_key(name.as_str().unwrap()))
                    .map(|name| format!("{path} lacks {name}")),
            );
            schema["type"] == "object" && within(length(fields.len()), "minProperties", "maxProperties")
        }
    };
    if !fits {
        found.push(format!("{path} cannot be {value}"));
    }
}
