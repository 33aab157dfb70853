//! Parses one object of a list or watch, so that it cannot fail the response for all namespaces.
//!
//! `DeserializeGuard` isolates an object that does not fit its type. It does not isolate JSON that the parser rejects,
//! such as more than 128 levels of nesting, which the API server accepts in `metadata.managedFields`.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

/// The fields of a JSON object. The parser only scans their values, without a limit on the depth.
type Fields = BTreeMap<String, Box<RawValue>>;

/// The metadata that identifies an object. The API server validates all of these fields.
const IDENTITY: [&str; 6] = ["name", "namespace", "uid", "resourceVersion", "generation", "finalizers"];

/// Parses an object. If that fails, tries without `managedFields`, and then with nothing but its identity, which a
/// `DeserializeGuard` reports as an invalid object.
pub(super) fn parse<K: DeserializeOwned>(text: &str) -> serde_json::Result<K> {
    serde_json::from_str(text).or_else(|error| {
        parse_part(text, |_| true, |field| field != "managedFields")
            .or_else(|_| parse_part(text, |_| false, |field| IDENTITY.contains(&field)))
            .map_err(|_| error)
    })
}

/// Parses only the given top-level fields and fields of the metadata.
fn parse_part<K: DeserializeOwned>(
    text: &str,
    keep: impl Fn(&str) -> bool,
    keep_metadata: impl Fn(&str) -> bool,
) -> serde_json::Result<K> {
    let mut object: Fields = serde_json::from_str(text)?;
    let mut metadata: Fields = serde_json::from_str(object.get("metadata").map_or("{}", |raw| raw.get()))?;
    object.retain(|field, _| keep(field));
    metadata.retain(|field, _| keep_metadata(field));
    object.insert("metadata".to_owned(), to_raw_value(&metadata)?);
    serde_json::from_str(&serde_json::to_string(&object)?)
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

    fn object(name: &str, fields: &str, spec: &str) -> String {
        let metadata = format!(r#"{{"name":"{name}","managedFields":[{{"fieldsV1":{fields}}}]}}"#);
        format!(
            r#"{{"apiVersion":"mysql.baton.dev/v1alpha1","kind":"MysqlRegistration","metadata":{metadata},"spec":{spec}}}"#
        )
    }

    #[test]
    fn object_that_the_parser_rejects_fails_neither_a_list_nor_a_watch() {
        let deep = format!("{}{{}}{}", r#"{"f:a":"#.repeat(200), "}".repeat(200));
        for (fields, spec, usable) in [(deep.as_str(), "{}", true), ("1e999", "{}", true), ("{}", deep.as_str(), false)]
        {
            let (bad, good) = (object("bad", fields, spec), object("good", "{}", "{}"));
            let text = format!(r#"{{"apiVersion":"v1","items":[{bad},{good}],"kind":"List","metadata":{{}}}}"#);
            assert!(serde_json::from_str::<ObjectList<Guard>>(&text).is_err());
            let list: ObjectList<Trimmed<Guard>> = serde_json::from_str(&text).unwrap();
            let read: Vec<_> = list.items.iter().map(|Trimmed(item)| (item.name_any(), item.0.is_ok())).collect();
            assert_eq!(read, [("bad".to_owned(), usable), ("good".to_owned(), true)]);
            let event = format!(r#"{{"type":"ADDED","object":{bad}}}"#);
            assert!(matches!(serde_json::from_str::<WatchEvent<Trimmed<Guard>>>(&event), Ok(WatchEvent::Added(_))));
        }
    }
}
