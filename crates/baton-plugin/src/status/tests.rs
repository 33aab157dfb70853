//! Tests the output of `kubectl baton status` for each cluster state.

use serde_json::{Value, json};

use super::*;
use crate::tests::{
    after_failover, cluster, degraded, failing_over, first_start, healthy, now, paused, quarantined, record, session,
    succeeded, switched_over, with,
};

fn shown(value: Value, records: &[Value]) -> String {
    let records: Vec<_> = records.iter().cloned().map(record).collect();
    detail(&cluster(value), &records, &PodNames::default(), now())
}

#[test]
fn cluster_details_are_printed_with_advice() {
    let fresh = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "metadata": { "name": "new", "namespace": "prod" },
        "spec": { "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] } });
    insta::assert_snapshot!("fresh", shown(fresh, &[]));
    insta::assert_snapshot!("healthy", shown(healthy(), &[switched_over()]));
    insta::assert_snapshot!("degraded", shown(degraded(), &[]));
    insta::assert_snapshot!("failing_over", shown(failing_over(), &[]));
    insta::assert_snapshot!("after_failover", shown(after_failover(), &[succeeded(), switched_over()]));
    insta::assert_snapshot!("quarantined", shown(quarantined(), &[succeeded()]));
    insta::assert_snapshot!("paused", shown(paused(), &[]));
}

#[test]
fn last_failover_names_its_pods_and_is_never_the_first_start() {
    let mut failover = succeeded();
    failover["status"]["pods"] = json!({ "db-1:3306": "shop-1" });
    let text = shown(healthy(), &[failover]);
    assert!(text.contains("Last failover: MysqlFailover shop-7") && text.contains("DeadPrimary on shop-1;"), "{text}");
    assert_eq!(shown(healthy(), &[first_start()]), shown(healthy(), &[]));
}

#[test]
fn stopped_archiving_is_a_problem_in_the_list_and_in_the_details() {
    let mut value = healthy();
    value["status"]["conditions"].as_array_mut().unwrap().push(json!({ "type": "Archiving", "status": "False",
        "reason": "SecretMissing", "message": "Secret key not found", "lastTransitionTime": "2026-12-20T10:12:00Z" }));
    let text = shown(value.clone(), &[]);
    assert!(text.contains("Health: major\n  The newest transactions cannot be restored"), "{text}");
    assert!(text.contains("Problems:\n  SecretMissing, for 6m: Secret key not found"), "{text}");
    let text = list(&[cluster(value)], &[PodNames::default()], &StatusArgs::default(), now());
    assert!(text.contains(" SecretMissing ") && text.trim_end().ends_with("major"), "{text}");
}

#[test]
fn settings_in_effect_are_printed() {
    let mut value = healthy();
    value["status"]["effective"] = json!({ "durabilityMode": "SemiSync", "detectionTier": "Fast",
        "replicationSettings": "Enforce", "readOnlyPrimary": "Automatic", "rebuild": "Clone" });
    let words = shown(value, &[]).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(words.contains("SETTING IN EFFECT durability.mode SemiSync detection.tier Fast"), "{words}");
}

#[test]
fn list_has_one_row_per_cluster() {
    let named = |mut value: Value, name: &str| {
        value["metadata"]["name"] = json!(name);
        cluster(value)
    };
    let mut billing = after_failover();
    billing["status"]["lastFailoverTime"] = json!("2026-12-20T10:00:00Z");
    // A later switchover does not show in the column LAST-FAILOVER.
    billing["status"]["lastFailover"]["time"] = json!("2026-12-20T10:12:00Z");
    let all = [named(healthy(), "shop"), named(degraded(), "crm"), named(billing, "billing")];
    let pods = vec![PodNames::default(); all.len()];
    let args = |everywhere, output| StatusArgs { cluster: None, everywhere, output };
    insta::assert_snapshot!("list", list(&all, &pods, &args(false, Output::Text), now()));
    insta::assert_snapshot!("list_everywhere_wide", list(&all, &pods, &args(true, Output::Wide), now()));
}

#[tokio::test]
async fn machine_readable_formats_print_the_resource() {
    let server = with(&healthy());
    let printed = async |cluster: Option<&str>, output| {
        let (mut session, screen) = session(&server);
        let args = StatusArgs { cluster: cluster.map(str::to_owned), everywhere: false, output };
        assert_eq!(run(&mut session, &args).await.unwrap(), CommandOutcome::Done);
        screen.text()
    };
    for cluster in [Some("shop"), None] {
        assert_eq!(printed(cluster, Output::Name).await, "mysqlcluster.mysql.baton.dev/shop\n");
    }
    let yaml = printed(Some("shop"), Output::Yaml).await;
    assert!(yaml.starts_with("apiVersion: mysql.baton.dev/v1alpha1\nkind: MysqlCluster\n"), "{yaml}");
    let (mut session, screen) = session(&server);
    let args = StatusArgs { cluster: None, everywhere: true, output: Output::Json };
    run(&mut session, &args).await.unwrap();
    let list: Value = serde_json::from_str(&screen.text()).unwrap();
    assert_eq!((&list["kind"], &list["items"][0]["status"]["epoch"]), (&json!("List"), &json!(6)));
}

#[tokio::test]
async fn missing_cluster_and_empty_namespace_are_reported() {
    let server = with(&healthy());
    let (mut session, screen) = session(&server);
    let args = StatusArgs { cluster: Some("shpo".to_owned()), ..StatusArgs::default() };
    let error = run(&mut session, &args).await.unwrap_err();
    assert_eq!(error.to_string(), "MysqlCluster shpo not found in namespace prod");
    session.access.namespace = "other".to_owned();
    assert_eq!(run(&mut session, &StatusArgs::default()).await.unwrap(), CommandOutcome::Done);
    assert_eq!(screen.text(), "no MysqlCluster found in namespace other; use -A for all namespaces\n");
}
