//! Objects that differ from what the plugin's types would write: with newer fields, without defaults, or unreadable.

use baton_client::testing::ApiServer;
use serde_json::{Value, json};

use super::{every_field::write_report_from, healthy, session, status_text, succeeded, with};
use crate::{CommandOutcome, Output, doctor, status};

#[tokio::test]
async fn yaml_is_the_stored_spec_and_json_adds_the_defaults() {
    let mut cluster = healthy();
    cluster["spec"] =
        json!({ "instances": { "count": 1, "image": "mysql:8.4", "storage": { "size": "1Gi" } }, "future": "kept" });
    let server = with(&cluster);
    let yaml: Value = serde_saphyr::from_str(&status_text(&server, Output::Yaml).await).unwrap();
    assert_eq!(yaml["spec"], cluster["spec"]);
    let json: Value = serde_json::from_str(&status_text(&server, Output::Json).await).unwrap();
    assert_eq!([&json["spec"]["future"], &json["spec"]["durability"]["mode"]], ["kept", "AsFound"]);
}

/// Adds the cluster `name` and a record of it, of which neither can be parsed.
fn with_unreadable(name: &str) -> ApiServer {
    let server = with(&healthy());
    let (mut cluster, mut record) = (healthy(), succeeded());
    cluster["metadata"]["name"] = json!(name);
    cluster["spec"]["failover"]["mode"] = json!("Future");
    record["spec"] = json!({ "clusterName": name, "role": "Future" });
    server.put("mysqlclusters", &cluster);
    server.put("mysqlfailovers", &record);
    server
}

#[tokio::test]
async fn unreadable_cluster_is_named_and_hides_no_other() {
    let server = with_unreadable("odd");
    assert!(status_text(&server, Output::Text).await.starts_with("shop in prod"));
    let (mut session, screen) = session(&server);
    assert_eq!(status::run(&mut session, &Default::default()).await.unwrap(), CommandOutcome::Failed);
    assert_eq!(doctor::run(&mut session, None, Output::Text).await.unwrap(), CommandOutcome::Failed);
    let text = screen.text();
    assert_eq!(text.matches("MysqlCluster prod/odd: unknown variant `Future`").count(), 2, "{text}");
    assert!(text.contains("\nshop ") && text.contains("\nshop:"), "{text}");
}

#[tokio::test]
async fn unreadable_cluster_can_be_saved_and_reported() {
    let server = with_unreadable("shop");
    assert!(status_text(&server, Output::Yaml).await.contains("mode: Future"));
    let folder = tempfile::TempDir::new().unwrap();
    let to = folder.path().join("report");
    write_report_from(&server, &to, false).await;
    assert!(std::fs::read_to_string(to.join("clusters/shop.yaml")).unwrap().contains("mode: Future"));
    assert_eq!(to.join("failovers").read_dir().unwrap().count(), 1);
}
