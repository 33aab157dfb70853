//! Parses one object of a list or watch, so that it cannot fail the response for all namespaces.
//!
//! `DeserializeGuard` isolates an object that does not fit its type, but only if the JSON and the metadata can be parsed.
//! The API server accepts `metadata.managedFields` that break both: more than 128 levels of nesting, or a time that is out
//! of range.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value};

/// Levels of nesting that are kept. No field that the operator reads is nearly as deep.
const DEPTH_MAX: usize = 64;

/// Parses an object. Values nested deeper than [`DEPTH_MAX`] and invalid times in `managedFields` become null.
pub(super) fn parse<'de, K: DeserializeOwned, D: Deserializer<'de>>(deserializer: D) -> Result<K, D::Error> {
    let mut object = Shallow(DEPTH_MAX).deserialize(deserializer)?;
    let managers = object.pointer_mut("/metadata/managedFields").and_then(Value::as_array_mut);
    for time in managers.into_iter().flatten().filter_map(|manager| manager.get_mut("time")) {
        if Time::deserialize(&*time).is_err() {
            *time = Value::Null;
        }
    }
    K::deserialize(object).map_err(D::Error::custom)
}

/// Reads a JSON value down to this many levels. The parser skips the rest without recursion.
#[derive(Clone, Copy)]
struct Shallow(usize);

impl<'de> DeserializeSeed<'de> for Shallow {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.0.checked_sub(1) {
            Some(below) => deserializer.deserialize_any(Self(below)),
            None => IgnoredAny::deserialize(deserializer).map(|_| Value::Null),
        }
    }
}

impl<'de> Visitor<'de> for Shallow {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = seq.next_element_seed(self)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut fields = Map::new();
        while let Some(name) = map.next_key::<String>()? {
            fields.insert(name, map.next_value_seed(self)?);
        }
        Ok(Value::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use kube::{
        ResourceExt,
        core::{DeserializeGuard, ObjectList, WatchEvent},
    };

    use super::super::Trimmed;
    use crate::api::MysqlRegistration;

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
            let read: Vec<_> = list.items.iter().map(|Trimmed(item)| (item.name_any(), item.0.is_ok())).collect();
            assert_eq!(read, [("bad".to_owned(), true), ("good".to_owned(), true)]);
            for event in
                [format!(r#"{{"type":"ADDED","object":{bad}}}"#), format!(r#"{{"object":{good},"type":"ADDED"}}"#)]
            {
                assert!(matches!(serde_json::from_str::<WatchEvent<Trimmed<Guard>>>(&event), Ok(WatchEvent::Added(_))));
            }
        }
    }
}
