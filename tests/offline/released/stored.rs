//! Checks that this version can read the files and resources that an earlier release wrote.

use std::{process::Command, time::Duration};

use baton::{
    api,
    backup::export::{ExportRequest, Manifest, save},
    mysql::{
        binlog,
        options::{Account, Tls, TlsMode},
    },
    testing::process::run,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{RELEASES, items, path, read, read_lines};

#[test]
fn released_recordings_replay_with_the_same_decision() {
    for (release, promoted) in [("6b150e1", "198.18.1.4:3306"), ("dc66a1c", "198.18.1.16:3306")] {
        let output =
            Command::new(env!("CARGO_BIN_EXE_baton")).arg("replay").arg(path(release, "recording.json")).output();
        let output = output.unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
        assert!(text.contains(&format!("{promoted} would be promoted")), "{text}");
    }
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

fn stored_objects(release: &str, file: &str) -> Vec<Value> {
    let list: Value = serde_saphyr::from_str(&read(release, file)).unwrap();
    items(&list["items"]).iter().filter(|object| object["apiVersion"] == "mysql.baton.dev/v1alpha1").cloned().collect()
}

#[test]
fn released_resources_are_read_whole() {
    let of_each = RELEASES.map(|release| stored_objects(release, "objects.yaml")).concat();
    let with_source = ["import.yaml", "standby.yaml"].map(|file| stored_objects("fe3853c", file)).concat();
    let objects = [of_each, with_source, read_lines("6b150e1", "more-objects.jsonl")].concat();
    assert_eq!(objects.len(), 55);
    for object in &objects {
        assert_eq!(crate::schema::broken(object, None), [""; 0], "{object}");
        let kind = object["kind"].as_str().unwrap();
        let read = match kind {
            "MysqlBackup" => rewritten::<api::MysqlBackup>(object),
            "MysqlBackupSchedule" => rewritten::<api::MysqlBackupSchedule>(object),
            "MysqlCluster" => rewritten::<api::MysqlCluster>(object),
            "MysqlDatabase" => rewritten::<api::MysqlDatabase>(object),
            "MysqlFailover" => rewritten::<api::MysqlFailover>(object),
            "MysqlFleet" => rewritten::<api::MysqlFleet>(object),
            "MysqlOperation" => rewritten::<api::MysqlOperation>(object),
            "MysqlRegistration" => rewritten::<api::MysqlRegistration>(object),
            "MysqlUser" => rewritten::<api::MysqlUser>(object),
            _ => rewritten::<api::MysqlSwitchover>(object),
        };
        assert_kept(kind, object, &read);
    }
}

#[test]
fn released_repositories_without_encryption_are_listed_and_searched() {
    for (release, backup, drop) in [
        ("fe3853c", "20270101T183636Z-923e3c43", "830c1329-0611-11f2-97f1-a632e1594a75:7967 "),
        ("dc66a1c", "20270105T114739Z-6521ba1a", "711788aa-08fd-11f2-bc0f-020be8e4eec9:6060 "),
    ] {
        let folder = path(release, "repository");
        let printed = |command| {
            run(env!("CARGO_BIN_EXE_baton"), &["repository", command, "--url", folder.to_str().unwrap()]).unwrap()
        };
        let (list, drops) = (printed("list"), printed("find-drop"));
        assert!(list.contains(backup), "{list}");
        assert!(drops.starts_with(drop), "{drops}");
    }
}

#[test]
fn released_repository_is_listed_and_its_archive_is_decrypted() {
    let (folder, key) = (path("0b8b100", "repository"), path("0b8b100", "repository/key.txt"));
    let printed = |command| {
        let (folder, key) = (folder.to_str().unwrap(), key.to_str().unwrap());
        run(env!("CARGO_BIN_EXE_baton"), &["repository", command, "--url", folder, "--key-file", key]).unwrap()
    };
    let (list, drops) = (printed("list"), printed("find-drop"));
    assert!(list.contains("2026-12-28T08:24:15Z to 2026-12-28T08:25:02Z"), "{list}");
    assert!(list.contains("20261228T082402Z-90c9cdc5"), "{list}");
    assert!(drops.starts_with("eee3d305-0297-11f2-a8d8-fe72b72eec70:14 "), "{drops}");
}

#[tokio::test]
async fn a_released_export_is_verified_and_read_whole() {
    let folder = baton::testing::folder::Folder::new().unwrap();
    for name in ["errant.json", "errant.binlog"] {
        std::fs::copy(path("6b150e1", "export").join(name), folder.path().join(name)).unwrap();
    }
    let stored: Value = serde_json::from_str(&read("6b150e1", "export/errant.json")).unwrap();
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
        key: None,
        // A finished export is recognized by its checksum, without a connection.
        deadline: Duration::ZERO,
    };
    assert_eq!(save(&order, &order.server).await.unwrap(), manifest);
    let file = std::fs::read(path("6b150e1", "export/errant.binlog")).unwrap();
    assert_eq!(binlog::file::select(&file, &order.extra).unwrap().1, order.extra);
}
