//! Tests the list and the timeline that `kubectl baton history` prints.

use serde_json::json;

use super::*;
use crate::tests::{first_start, healthy, now, record, refused, session, succeeded, switched_over, with};

fn asked_and_refused() -> serde_json::Value {
    json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
        "metadata": { "name": "shop-switchover-x", "namespace": "prod", "creationTimestamp": "2026-12-19T10:00:00Z" },
        "spec": { "clusterName": "shop", "to": "db-3:3306", "reason": "try" },
        "status": { "phase": "Refused", "from": "db-1:3306", "message": "db-3:3306 is more than 3 s behind" } })
}

#[test]
fn history_is_listed_newest_first() {
    let switchover = |value| serde_json::from_value::<MysqlSwitchover>(value).unwrap();
    let mut carried_out = asked_and_refused();
    carried_out["status"]["record"] = json!("shop-6");
    let mut gone = asked_and_refused();
    gone["metadata"]["name"] = json!("shop-switchover-old");
    gone["metadata"]["creationTimestamp"] = json!("2026-11-19T10:00:00Z");
    gone["status"] =
        json!({ "phase": "Succeeded", "record": "shop-3", "from": "db-2:3306", "to": "db-3:3306", "writeBlockMs": 84 });
    let mut dry = asked_and_refused();
    dry["spec"]["dryRun"] = json!(true);
    let switchovers = [asked_and_refused(), carried_out, gone, dry].map(switchover);
    let mut acknowledged = succeeded();
    acknowledged["metadata"]["annotations"] =
        json!({ "mysql.baton.dev/acknowledged-by": "ada", "mysql.baton.dev/acknowledged-comment": "new disk" });
    let records = [switched_over(), acknowledged].map(record);
    insta::assert_snapshot!("list", list(&records, &switchovers, &PodNames::default(), now(), false));
    insta::assert_snapshot!("list_wide", list(&records, &switchovers, &PodNames::default(), now(), true));
    assert_eq!(list(&[], &[], &PodNames::default(), now(), false), "no failovers or switchovers found");
}

#[test]
fn timeline_of_a_record_is_chronological() {
    let mut acknowledged = succeeded();
    acknowledged["metadata"]["annotations"] = json!({ "mysql.baton.dev/acknowledged-by": "ada" });
    insta::assert_snapshot!("succeeded", timeline(&record(acknowledged), now()));
    insta::assert_snapshot!("refused", timeline(&record(refused()), now()));
    insta::assert_snapshot!("handed_over", timeline(&record(switched_over()), now()));
    let mut moved = succeeded();
    moved["spec"]["role"] = json!("IntermediatePrimary");
    moved["spec"]["cause"]["analysis"] = json!("DeadIntermediatePrimary");
    insta::assert_snapshot!("relocation", timeline(&record(moved), now()));
}

#[tokio::test]
async fn target_resolves_to_a_cluster_or_a_record() {
    let server = with(&healthy());
    server.put("mysqlfailovers", &succeeded());
    server.put("mysqlswitchovers", &asked_and_refused());
    let printed = async |target: &str| {
        let (mut session, screen) = session(&server);
        let ended = run(&mut session, target, Output::Text).await;
        ended.map(|_| screen.text()).unwrap_or_else(|error| error.to_string())
    };
    assert!(Box::pin(printed("shop")).await.starts_with("NAME"));
    assert!(Box::pin(printed("shop-7")).await.starts_with("MysqlFailover shop-7, "));
    assert_eq!(Box::pin(printed("shop-8")).await, "MysqlCluster or MysqlFailover shop-8 not found in namespace prod");
    let mut same = succeeded();
    same["metadata"]["name"] = json!("shop");
    server.put("mysqlfailovers", &same);
    assert_eq!(
        Box::pin(printed("shop")).await,
        "a MysqlCluster and a MysqlFailover are both named shop; use myc/shop or myf/shop"
    );
    assert!(
        Box::pin(printed("myf/shop")).await.starts_with("MysqlFailover shop, ")
            && Box::pin(printed("myc/shop")).await.starts_with("NAME")
    );
}

#[test]
fn former_primary_is_shown_by_the_pod_name_in_its_record() {
    let mut failover = succeeded();
    failover["metadata"]["name"] = json!("shop-epoch-7");
    failover["status"]["pods"] = json!({ "db-1:3306": "shop-1", "db-2:3306": "shop-2" });
    let text = list(&[record(failover)], &[], &PodNames::default(), now(), false);
    assert!(text.contains("\nshop-epoch-7 ") && text.contains("shop-1 (db-1:3306)   shop-2 (db-2:3306)"), "{text}");
}

#[test]
fn first_start_has_no_old_primary_and_no_downtime() {
    let text = list(&[record(first_start())], &[], &PodNames::default(), now(), false);
    let row: Vec<_> = text.lines().nth(1).unwrap().split_whitespace().collect();
    assert_eq!(row[2..6], ["FirstStart", "-", "db-2:3306", "-"], "{text}");
}
