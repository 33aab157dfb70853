//! Files that a release has written must open in every later one.

use std::process::Command;

use baton::api::{MysqlCluster, MysqlFailover, MysqlSwitchover};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

#[test]
fn a_released_recording_replays_with_the_same_decision() {
    let recording = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/6b150e1/recording.json");
    let output = Command::new(env!("CARGO_BIN_EXE_baton")).args(["replay", recording]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("198.18.1.4:3306 would be promoted"), "{text}");
}

fn rewritten<T: Serialize + DeserializeOwned>(object: &Value) -> Value {
    serde_json::to_value(serde_json::from_value::<T>(object.clone()).unwrap()).unwrap()
}

/// Asserts that every value of `stored` is in `read`. New fields may have been added.
fn assert_kept(path: &str, stored: &Value, read: &Value) {
    match stored {
        Value::Object(fields) => {
            fields.iter().for_each(|(name, value)| assert_kept(&format!("{path}.{name}"), value, &read[name]));
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(at, item)| assert_kept(&format!("{path}[{at}]"), item, &read[at]));
        }
        // A field with its type's default value may be left out.
        Value::Bool(false) if read.is_null() => {}
        _ => assert_eq!(stored, read, "{path}"),
    }
}

#[test]
fn released_resources_are_read_whole() {
    let list: Value = serde_saphyr::from_str(include_str!("../../released/6b150e1/objects.yaml")).unwrap();
    let objects: Vec<_> = list["items"].as_array().unwrap().iter().filter(|it| it["kind"] != "Lease").collect();
    assert_eq!(objects.len(), 5);
    for object in objects {
        let kind = object["kind"].as_str().unwrap();
        let read = match kind {
            "MysqlCluster" => rewritten::<MysqlCluster>(object),
            "MysqlFailover" => rewritten::<MysqlFailover>(object),
            _ => rewritten::<MysqlSwitchover>(object),
        };
        assert_kept(kind, object, &read);
    }
}
