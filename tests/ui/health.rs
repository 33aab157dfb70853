//! Tests that the list, the page of a cluster and the list of problems agree about its health, and name things as users do.

use std::sync::{Arc, atomic::Ordering};

use baton::{
    api::{MysqlFailover, MysqlRegistrationSpec, mysql_registration::AuditEntry},
    core::model::{
        observation::FailureKind,
        policy::{InstanceRole, ServerFacts},
    },
    testing::snapshot,
};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::{
    instances::{manage, problem, rollout},
    pages, post, read, visible_text,
    world::{FakeCluster, World, failover, key},
};

const PAGE: &str = "clusters/prod/shop";

/// Returns a world whose only cluster is `shop`, with two replicas.
fn only(change: impl FnOnce(&mut FakeCluster)) -> Arc<World> {
    let (world, mut made) = (Arc::new(World::default()), FakeCluster::new("shop", 2));
    change(&mut made);
    world.made().insert(key("shop"), made);
    world
}

async fn text(world: &Arc<World>, path: &str) -> String {
    visible_text(&read(&pages(world), &format!("/web/{path}")).await)
}

fn set(made: &mut FakeCluster, kind: &str, status: &str, reason: &str) {
    let conditions = &mut made.object.status.get_or_insert_default().conditions;
    conditions.retain(|it| it.type_ != kind);
    let new = json!({ "type": kind, "status": status, "reason": reason, "message": "the cause",
        "lastTransitionTime": "2026-01-01T00:00:00Z" });
    conditions.push(serde_json::from_value(new).unwrap());
}

/// Checks that all three pages lead with the same level and risk.
async fn assert_everywhere(world: &Arc<World>, level: &str, risk: &str) {
    for (path, expected) in [
        ("", format!("{level} shop prod {risk}")),
        (PAGE, format!("{level} : {risk}")),
        ("analyses", format!("{level} shop prod {risk}")),
    ] {
        let text = text(world, path).await;
        assert!(text.contains(&expected), "/{path} lacks {expected}: {text}");
    }
}

fn edited(record: &MysqlFailover, change: impl FnOnce(&mut Value)) -> MysqlFailover {
    let mut value = json!(record);
    change(&mut value);
    serde_json::from_value(value).unwrap()
}

fn switchover(phase: &str, steps: &Value) -> MysqlFailover {
    edited(&failover("shop", phase, 5), |it| {
        (it["metadata"]["name"], it["spec"]["cause"]["analysis"]) = (json!("shop-5"), json!("Switchover"));
        (it["status"]["epoch"], it["status"]["steps"]) = (json!(5), steps.clone());
        it["status"]["message"] = json!("the target did not catch up");
    })
}

#[tokio::test]
async fn backup_problems_are_shown_on_all_pages() {
    for (kind, reason, risk) in [
        ("Archiving", "SecretMissing", "The newest transactions cannot be restored"),
        ("BackedUp", "BackupLate", "The repository has no current backup"),
    ] {
        assert_everywhere(&only(|made| set(made, kind, "False", reason)), "major", risk).await;
    }
    assert!(text(&only(|_| ()), "analyses").await.contains("No problems"));
}

#[tokio::test]
async fn cluster_without_its_secret_has_the_same_level_on_all_pages() {
    let world = only(|made| {
        (made.object.status, made.unseen) = (None, true);
        for (kind, status) in [("Ready", "False"), ("FailoverReady", "False"), ("Stalled", "True")] {
            set(made, kind, status, "SecretMissing");
        }
    });
    assert_everywhere(&world, "major", "Baton does not manage this cluster").await;
    assert_everywhere(&only(|made| made.object.status = None), "unknown", "Baton has not observed").await;
}

/// Returns a cluster of three instances, of which `shop-3` does not respond.
pub fn frozen() -> FakeCluster {
    let mut made = FakeCluster::new("shop", 2);
    let mut template = snapshot::Cluster::primary_and_replicas(2);
    template.semi_sync(1);
    for (from, to) in [("p", "shop-db-1"), ("r1", "shop-db-2"), ("r2", "shop-db-3")] {
        made.seen.server(to).observation.semi_sync = template.server(from).observation.semi_sync.clone();
    }
    let facts = ServerFacts { instance: Some(InstanceRole::Member), ..ServerFacts::default() };
    made.policy.servers.insert(snapshot::addr("shop-db-3"), facts);
    made.probe(2);
    made.seen.fail("shop-db-3", FailureKind::Silent);
    made.probe(4);
    made.update_status(Timestamp::now());
    let member = |number: u32| {
        json!({ "name": format!("shop-{number}"), "membership": "Member", "state": "Running",
            "address": format!("shop-db-{number}:3306") })
    };
    let (mut instances, mut rollout) = ([1, 2, 3].map(member), rollout("2/3", Some("blocked: Unreachable")));
    instances[2]["problem"] = problem("Unreachable", "mysqld does not respond");
    rollout["problem"] = instances[2]["problem"].clone();
    manage(&mut made, &json!({ "instances": instances, "rollout": rollout }));
    made
}

#[tokio::test]
async fn frozen_replica_leads_with_the_missing_failover_and_says_when_it_is_replaced() {
    let world = only(|made| *made = frozen());
    assert_everywhere(&world, "major", "No automatic failover is possible").await;
    let page = text(&world, PAGE).await;
    let replaced =
        regex::Regex::new(r"Unless shop-3 responds again, Baton replaces it with a new clone in \d+m").unwrap();
    assert!(replaced.is_match(&page) && !page.contains("blocked") && !page.contains("reverse DNS"), "{page}");
    assert_eq!(page.matches("hint: ").count(), 1, "{page}");
}

#[tokio::test]
async fn quarantined_server_is_shown_on_all_pages_with_its_commands() {
    let entry = json!([{ "address": "shop-db-2:3306", "acknowledged": "Possible", "reason": "it was alone",
        "extra": { "count": 3 }, "instructions": ["mysqlbinlog <file>"] }]);
    let world = only(|made| made.object.status.as_mut().unwrap().quarantined = serde_json::from_value(entry).unwrap());
    assert_everywhere(&world, "major", "A replica has or accepts writes that the primary lacks").await;
    let page = text(&world, PAGE).await;
    for expected in ["has 3 errant transactions; clients may have seen these writes succeed", "mysqlbinlog &#60;file"] {
        assert!(page.contains(expected), "{expected}: {page}");
    }
}

#[tokio::test]
async fn lossy_failover_shows_its_loss() {
    let lost = json!({ "known": "AtLeast", "count": 7 });
    let world =
        only(|made| made.records = vec![edited(&failover("shop", "Succeeded", 5), |it| it["status"]["lost"] = lost)]);
    for (path, expected) in [
        (PAGE, "740 ms 7 or more Succeeded"),
        ("history", "740 ms 7 or more Succeeded"),
        ("audit", "at least 7 transactions were lost"),
        ("clusters/prod/shop/recoveries/shop-4", "at least 7 transactions were lost"),
    ] {
        let text = text(&world, path).await;
        assert!(text.contains(expected), "{path}: {text}");
    }
}

#[tokio::test]
async fn rolled_back_switchover_shows_its_pause_and_the_primary_that_stayed() {
    let step = |step: &str, started: u64, took: u64, outcome: &str| json!({ "step": step, "server": "shop-db-1:3306", "startedMs": started, "tookMs": took, "outcome": outcome });
    for (steps, pause) in [
        (json!([step("BlockWrites", 100, 10, "Done"), step("Unfence", 3100, 50, "Done")]), "blocked for 3.05 s"),
        (json!([step("BlockWrites", 100, 1010, "Failed")]), "blocked for at most 1.01 s"),
        (json!([]), "not blocked"),
    ] {
        let world = only(|made| made.records = vec![switchover("Failed", &steps)]);
        let expected = format!("rolled back; shop-db-1:3306 stayed the writable primary, and writes were {pause}");
        for path in [PAGE, "history", "clusters/prod/shop/recoveries/shop-5"] {
            let text = text(&world, path).await;
            assert!(text.contains(&expected), "{path}: {text}");
        }
        assert!(text(&world, "history").await.contains(" RolledBack "));
    }
    let stuck = only(|made| made.records = vec![switchover("Failed", &json!([step("BlockWrites", 100, 10, "Done")]))]);
    assert!(text(&stuck, "history").await.contains(" Failed "), "the old primary is still read-only");
}

#[tokio::test]
async fn last_failover_is_not_a_switchover() {
    let world = only(|made| {
        made.records = vec![failover("shop", "Succeeded", 60 * 30), switchover("Succeeded", &json!([]))];
        made.update_status(Timestamp::now());
    });
    assert!(text(&world, "").await.ends_with("yes 30h"), "{}", text(&world, "").await);
}

#[tokio::test]
async fn search_finds_a_qualified_name_and_a_server_that_was_never_probed() {
    let world = only(|made| (made.object.status, made.unseen) = (None, true));
    for query in ["prod/shop", "shop-db-1:3306", "shop.db.example"] {
        let text = text(&world, &format!("?q={query}")).await;
        assert!(text.contains("1 of 1 cluster matches"), "{query}: {text}");
    }
    assert!(text(&world, "").await.contains("1 cluster ?"));
}

#[tokio::test]
async fn audit_finds_a_pod_that_has_had_other_addresses() {
    let world = only(|made| {
        *made = frozen();
        let entry = |what, server, pod: Option<&str>| AuditEntry {
            pod: pod.map(str::to_owned),
            ..AuditEntry::new(Timestamp::now(), what, Some(server), "ann", "")
        };
        let changes = vec![
            entry("begin-downtime", "10.0.0.9:3306", Some("shop-3")),
            entry("end-downtime", "shop-db-3:3306", None),
            entry("register-candidate", "shop-db-3:3306", Some("shop-2")),
        ];
        made.registered = Arc::new(MysqlRegistrationSpec { changes, ..MysqlRegistrationSpec::default() });
        let pods = json!({ "shop-db-1:3306": "shop-3" });
        made.records = vec![edited(&failover("shop", "Succeeded", 5), |it| it["status"]["pods"] = pods)];
    });
    post(&pages(&world), "shop/do", json!({ "act": "move", "server": "shop-db-2:3306", "source": "shop-db-1:3306" }))
        .await;
    world.change("shop", |made| {
        made.operations[0].status.as_mut().unwrap().pods = [("shop-db-2:3306".to_owned(), "shop-3".to_owned())].into();
    });
    let found = text(&world, "audit?q=shop-3").await;
    for expected in ["shop-3 (10.0.0.9:3306)", "end-downtime", "DeadPrimary on shop-3", "Relocate"] {
        assert!(found.contains(expected), "{expected}: {found}");
    }
    assert!(!found.contains("register-candidate"), "another pod had the address then: {found}");
}

#[tokio::test]
async fn cluster_offers_no_pause_while_all_are_paused() {
    let world = only(|_| ());
    let offers = async || read(&pages(&world), "/web/clusters/prod/shop").await.contains(r#"data-act="pause""#);
    assert!(offers().await);
    world.change("shop", |made| made.policy.all_paused = Some("paused by ann".to_owned()));
    assert!(!offers().await && text(&world, PAGE).await.contains("All clusters are paused"));
}

#[tokio::test]
async fn pages_warn_that_no_leader_keeps_the_status_current() {
    let world = only(|_| ());
    for is_leaderless in [false, true] {
        world.leaderless.store(is_leaderless, Ordering::Relaxed);
        for path in ["", PAGE, "analyses"] {
            assert_eq!(text(&world, path).await.contains("knows of no leader"), is_leaderless, "{path}");
        }
    }
}
