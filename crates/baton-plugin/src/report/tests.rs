//! Tests the contents, redaction and anonymization of the bundle that `kubectl baton report` writes.

use std::{io::Read, path::Path};

use baton_client::testing::{self as api_server, ApiServer, Verb};
use flate2::read::GzDecoder;
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::{logs::tests::server_with_logs, tests::session};

fn args(to: &Path, anonymise: bool) -> ReportArgs {
    let operator = Operator { namespace: None, selector: "app=baton".to_owned() };
    let since = SignedDuration::from_hours(1);
    ReportArgs { cluster: "shop".to_owned(), operator, since, anonymise, to: Some(to.to_owned()) }
}

fn server() -> ApiServer {
    let server = server_with_logs();
    let mut cluster = server.object("mysqlclusters", "prod", "shop").unwrap();
    cluster["spec"]["hooks"] = json!([{ "name": "tell", "on": ["PostFailover"],
        "job": { "image": "tell:1", "env": [{ "name": "KEY", "value": "hunter2" }] } }]);
    cluster["metadata"]["annotations"] = json!({ "kubectl.kubernetes.io/last-applied-configuration": "hunter2" });
    server.put("mysqlclusters", &cluster);
    for (name, about) in [("a", "shop"), ("b", "crm")] {
        server.put("events", &json!({ "apiVersion": "events.k8s.io/v1", "kind": "Event",
            "metadata": { "name": name, "namespace": "prod" }, "eventTime": "2026-12-20T10:00:01.000000Z", "type": "Warning",
            "reason": "DeadPrimary", "note": format!("db-1:3306 of {about}: not responding"),
            "regarding": { "kind": "MysqlCluster", "name": about, "namespace": "prod" } }));
    }
    server
}

/// Returns the path and content of every file in an archive.
fn unpacked(path: &Path) -> Vec<(String, String)> {
    let mut archive = tar::Archive::new(GzDecoder::new(fs::File::open(path).unwrap()));
    let read = |entry: std::io::Result<tar::Entry<'_, GzDecoder<fs::File>>>| {
        let (mut entry, mut text) = (entry.unwrap(), String::new());
        entry.read_to_string(&mut text).unwrap();
        (entry.path().unwrap().display().to_string(), text)
    };
    archive.entries().unwrap().map(read).collect()
}

#[tokio::test]
async fn bundle_is_complete_and_contains_no_secrets() {
    let folder = TempDir::new().unwrap();
    let (mut session, screen) = session(&server());
    let to = folder.path().join("report.tar.gz");
    run(&mut session, &args(&to, false)).await.unwrap();
    insta::assert_snapshot!("said", screen.text().replace(&folder.path().display().to_string(), "FOLDER"));
    let files = unpacked(&to);
    let all: String = files.iter().map(|(path, text)| format!("=== {path}\n{text}\n")).collect();
    assert!(!all.contains("hunter2"), "{all}");
    insta::assert_snapshot!("bundle", all);
    let again = run(&mut session, &args(&to, false)).await.unwrap_err();
    assert!(again.to_string().starts_with("failed to write"), "an existing file must not be overwritten: {again}");
}

#[tokio::test]
async fn forbidden_reads_are_noted_and_the_rest_of_the_bundle_is_written() {
    let (folder, server) = (TempDir::new().unwrap(), server());
    server.set_faults(|call| {
        let forbidden = call.verb == Verb::List && ["pods", "events"].contains(&call.resource.as_str());
        forbidden.then_some(api_server::Fault::Refuse(403))
    });
    let (mut session, _) = session(&server);
    let to = folder.path().join("report");
    run(&mut session, &args(&to, false)).await.unwrap();
    for path in ["events.txt", "log.txt", "recording.json"] {
        let text = fs::read_to_string(to.join(path)).unwrap();
        assert!(text.starts_with("not collected: failed to list"), "{path}: {text}");
    }
    assert!(fs::read_to_string(to.join("failovers/shop-7.yaml")).unwrap().contains("db-2:3306"));
}

#[tokio::test]
async fn anonymise_replaces_hosts_consistently_across_files() {
    let folder = TempDir::new().unwrap();
    let (mut session, _) = session(&server());
    let to = folder.path().join("report");
    run(&mut session, &args(&to, true)).await.unwrap();
    let read = |path: &str| fs::read_to_string(to.join(path)).unwrap();
    let (cluster, record, events) = (read("clusters/shop.yaml"), read("failovers/shop-7.yaml"), read("events.txt"));
    for text in [&cluster, &record, &events] {
        assert!(!text.contains("db-") && !text.contains("example") && text.contains("host-"), "{text}");
    }
    let name = |text: &str, before: &str| {
        let rest = text.split_once(before).unwrap().1.trim_start_matches([' ', '"']);
        rest.split(':').next().unwrap().to_owned()
    };
    assert_eq!(name(&cluster, "\n  primary:"), name(&record, "oldPrimary:"), "a server must get one placeholder");
}
