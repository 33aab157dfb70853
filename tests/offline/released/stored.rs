//! Checks that this version can read the files and resources that an earlier release wrote.

use std::{process::Command, time::Duration};

use baton::{
    api::{MysqlCluster, MysqlFailover, MysqlFleet, MysqlOperation, MysqlRegistration, MysqlSwitchover},
    jobs::export::{ExportRequest, Manifest, save},
    mysql::{
        binlog,
        options::{Account, Tls, TlsMode},
    },
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{path, read};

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
    let list: Value = serde_saphyr::from_str(&read("objects.yaml")).unwrap();
    let mut objects = list["items"].as_array().unwrap().clone();
    objects.retain(|object| object["kind"] != "Lease");
    objects.extend(read("more-objects.jsonl").lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    assert_eq!(objects.len(), 10);
    for object in &objects {
        assert_eq!(crate::schema::broken(object, None), [""; 0], "{object}");
        let kind = object["kind"].as_str().unwrap();
        let read = match kind {
            "MysqlCluster" => rewritten::<MysqlCluster>(object),
            "MysqlFailover" => rewritten::<MysqlFailover>(object),
            "MysqlFleet" => rewritten::<MysqlFleet>(object),
            "MysqlOperation" => rewritten::<MysqlOperation>(object),
            "MysqlRegistration" => rewritten::<MysqlRegistration>(object),
            _ => rewritten::<MysqlSwitchover>(object),
        };
        assert_kept(kind, object, &read);
    }
}

#[tokio::test]
async fn a_released_export_is_verified_and_read_whole() {
    let folder = baton::testing::folder::Folder::new().unwrap();
    for name in ["errant.json", "errant.binlog"] {
        std::fs::copy(path("export").join(name), folder.path().join(name)).unwrap();
    }
    let stored: Value = serde_json::from_str(&read("export/errant.json")).unwrap();
    let manifest: Manifest = serde_json::from_value(stored.clone()).unwrap();
    assert_eq!(serde_json::to_value(&manifest).unwrap(), stored);
    let order = ExportRequest {
        server: manifest.server.parse().unwrap(),
        account: Account { user: String::new(), password: "".into() },
        tls: Tls::new(TlsMode::Disabled, None, None, std::collections::BTreeMap::new()),
        extra: manifest.asked.parse().unwrap(),
        cluster: manifest.cluster.clone(),
        record: manifest.record.clone(),
        folder: folder.path().to_owned(),
        name: "errant".to_owned(),
        bucket: None,
        // A finished export is recognized by its checksum, without a connection.
        deadline: Duration::ZERO,
    };
    assert_eq!(save(&order).await.unwrap(), manifest);
    let file = std::fs::read(path("export/errant.binlog")).unwrap();
    assert_eq!(binlog::file::select(&file, &order.extra).unwrap().1, order.extra);
}
