//! Parses one object of a list or watch, so that it cannot fail the response for all namespaces.
//!
//! `DeserializeGuard` isolates an object that does not fit its type, but only if the JSON and the metadata can be parsed.
//! The API server accepts `metadata.managedFields` that break both: more than 128 levels of nesting, or a time that is out
//! of range.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::core::{DeserializeGuard, ObjectMeta, error_boundary::InvalidObject};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error},
};
use serde_json::Value;

use super::shape::{self, Shape};

/// Builds an object from its JSON.
pub(super) type Parser<K> = fn(Value) -> serde_json::Result<K>;

/// Parses the parts of an object that `shape` keeps.
pub(super) fn object<'de, K, D: Deserializer<'de>>(
    shape: Shape,
    parse: Parser<K>,
    deserializer: D,
) -> Result<K, D::Error> {
    let mut object = shape.read(deserializer)?;
    object.get_mut("metadata").into_iter().for_each(clear_invalid_times);
    parse(object).map_err(D::Error::custom)
}

/// Replaces the deserializer of `DeserializeGuard`, which copies the object twice and compiles that of `K` once more.
pub(super) fn guard<K: DeserializeOwned>(object: Value) -> serde_json::Result<DeserializeGuard<K>> {
    let metadata = object["metadata"].clone();
    Ok(DeserializeGuard(match serde_json::from_value(object) {
        Ok(object) => Ok(object),
        Err(error) => Err(InvalidObject { error: error.to_string(), metadata: serde_json::from_value(metadata)? }),
    }))
}

/// Parses `metadata` as in a [`super::Lean`] object, for `#[serde(deserialize_with)]`.
pub(crate) fn lean_metadata<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ObjectMeta, D::Error> {
    let mut metadata = shape::METADATA.read(deserializer)?;
    clear_invalid_times(&mut metadata);
    ObjectMeta::deserialize(metadata).map_err(D::Error::custom)
}

/// Parses `spec` as in a [`super::Lean`] object, for `#[serde(deserialize_with)]`.
pub(crate) fn lean_spec<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Value, D::Error> {
    shape::SPEC.read(deserializer)
}

fn clear_invalid_times(metadata: &mut Value) {
    let managers = metadata.get_mut("managedFields").and_then(Value::as_array_mut);
    for time in managers.into_iter().flatten().filter_map(|manager| manager.get_mut("time")) {
        if Time::deserialize(&*time).is_err() {
            *time = Value::Null;
        }
    }
}

#[cfg(test)]
mod tests {
    use kube::{
        ResourceExt,
        core::{DeserializeGuard, ObjectList, WatchEvent},
    };

    use super::super::Trimmed;
    use crate::v1alpha1::MysqlRegistration;

    type Guard = DeserializeGuard<MysqlRegistration>;

    fn object(name: &str, manager: &str) -> String {
        let metadata = format!(r#"{{"name":"{name}","managedFields":[{manager}]}}"#);
        let kind = r#""apiVersion":"mysql.baton.dev/v1alpha1","kind":"MysqlRegistration""#;
        format!(r#"{{{kind},"metadata":{metadata},"spec":{{}}}}"#)
    }

    #[test]
    fn managed_fields_of_one_object_fail_neither_a_list_nor_a_watch() {
        let deep = format!(r#"{{"fieldsV1":{}{{}}{}}}"#, r#"{"f:a":"#.repeat(200), "}".repeat(200));
        for manager in [deep.as_str(), r#"{"time":"10000-01-01T00:00:00Z"}"#] {
            let (bad, good) = (object("bad", manager), object("good", "{}"));
            let text = format!(r#"{{"apiVersion":"v1","items":[{bad},{good}],"kind":"List","metadata":{{}}}}"#);
            assert!(serde_json::from_str::<ObjectList<Guard>>(&text).is_err());
            let list: ObjectList<Trimmed<Guard>> = serde_json::from_str(&text).unwrap();
            let read: Vec<_> = list.items.iter().map(|item| (item.name_any(), item.0.0.is_ok())).collect();
            assert_eq!(read, [("bad".to_owned(), true), ("good".to_owned(), true)]);
            for event in
                [format!(r#"{{"type":"ADDED","object":{bad}}}"#), format!(r#"{{"object":{good},"type":"ADDED"}}"#)]
            {
                assert!(matches!(serde_json::from_str::<WatchEvent<Trimmed<Guard>>>(&event), Ok(WatchEvent::Added(_))));
            }
        }
    }
}
