//! Tests of the topology picture, and of the pages of clusters whose servers Baton runs.

use std::sync::Arc;

use baton::{core::model::observation::FailureKind, testing::snapshot};
use jiff::Timestamp;
use regex::Regex;
use serde_json::{Value, json};

use crate::{
    pages, read, visible_text,
    world::{FakeCluster, World, key},
};

pub fn problem(reason: &str, message: &str) -> Value {
    json!({ "reason": reason, "message": message, "since": Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string() })
}

/// Sets `spec.instances` and merges `fields` into the status.
pub fn manage(made: &mut FakeCluster, fields: &Value) {
    let mut object = json!(made.object);
    object["spec"] = json!({ "instances": { "image": "mysql:8.4", "storage": { "size": "1Gi" } } });
    for (name, value) in fields.as_object().unwrap() {
        object["status"][name] = value.clone();
    }
    made.object = serde_json::from_value(object).unwrap();
}

pub fn rollout(ready: &str, progress: Option<&str>) -> Value {
    json!({ "count": 3, "ready": ready, "updated": 3, "selector": "", "lastNumber": 6, "progress": progress })
}

/// Builds a cluster with semi-sync, a lagging replica, an unreachable one, a running clone and a retained claim.
fn scaling() -> FakeCluster {
    let mut made = FakeCluster::new("orders", 3);
    let mut template = snapshot::Cluster::primary_and_replicas(1);
    template.semi_sync(1);
    for (from, to) in [("p", "orders-db-1"), ("r1", "orders-db-2")] {
        made.seen.server(to).observation.semi_sync = template.server(from).observation.semi_sync.clone();
    }
    made.seen.server("orders-db-3").observation.channels[0].seconds_behind = Some(7);
    made.seen.fail("orders-db-4", FailureKind::Refused);
    made.probe(4);
    made.update_status(Timestamp::now());
    let member = |number: u32| {
        json!({ "name": format!("orders-{number}"), "membership": "Member", "state": "Running", "version": "8.4.6",
            "role": if number == 1 { "Primary" } else { "Replica" }, "address": format!("orders-db-{number}:3306"),
            "volumeUsedPercent": 100 - 15 * number })
    };
    let mut instances: Vec<_> = (1..=4).map(member).collect();
    instances[3]["problem"] = problem("Unreachable", "the <pod> does not respond");
    instances.push(json!({ "name": "orders-6", "membership": "Pending", "state": "Cloning", "clonePercent": 40 }));
    let mut rollout = rollout("3/5", Some("cloning orders-6: 40%"));
    rollout["retainedClaims"] = json!([{ "name": "orders-5", "reason": "has errant transactions" }]);
    manage(&mut made, &json!({ "instances": instances, "rollout": rollout }));
    made
}

/// Builds a cluster without an engine, whose `Ready` condition has this reason.
fn inactive(name: &str, reason: &str, rollout: &Value) -> FakeCluster {
    let mut made = FakeCluster::new(name, 0);
    (made.unseen, made.object.status) = (true, None);
    let state = if reason == "Stopped" { "Stopped" } else { "Initializing" };
    let instance = |number| json!({ "name": format!("{name}-{number}"), "membership": "Pending", "state": state });
    let ready = json!({ "type": "Ready", "status": "False", "reason": reason, "message": "no server is running",
        "lastTransitionTime": "2026-01-01T00:00:00Z" });
    manage(&mut made, &json!({ "instances": ([1, 2, 3].map(instance)), "rollout": rollout, "conditions": [ready] }));
    made
}

/// Adds clusters with instances in several states, and clusters of several sizes.
pub fn extended(world: Arc<World>) -> Arc<World> {
    let mut blocked = rollout("0/3", None);
    blocked["problem"] = problem("ImagePullFailed", "failed to pull mysql:8.44");
    let all = [
        scaling(),
        inactive("fresh", "Creating", &rollout("0/3", Some("initializing fresh-1"))),
        inactive("typo", "Creating", &blocked),
        inactive("parked", "Stopped", &rollout("0/3", None)),
        FakeCluster::new("single", 0),
        FakeCluster::new("large-cluster-with-a-long-name", 29),
        FakeCluster::new("huge", 40),
    ];
    world.made().extend(all.map(|made| (key(&made.policy.cluster_name), made)));
    world
}

async fn page(path: &str) -> String {
    read(&pages(&extended(World::of(5))), &format!("/web/{path}")).await
}

fn captured(html: &str, pattern: &str) -> Vec<String> {
    Regex::new(pattern).unwrap().captures_iter(html).map(|found| found[1].to_owned()).collect()
}

#[tokio::test]
async fn picture_shows_each_server_and_the_kind_of_each_edge() {
    let html = page("clusters/prod/orders").await;
    let summary =
        "orders-1: primary; orders-2: lag 0 s; orders-3: lag 7 s; orders-4: ✖ unreachable; orders-6: cloning 40%";
    assert_eq!(captured(&html, r#"role="img" aria-label="([^"]*)""#), [summary]);
    assert_eq!(captured(&html, r#"\n<g class="edge ([a-z-]+)""#), ["semi-sync", "async", "broken", "planned"]);
    assert_eq!(captured(&html, r#"data-lag="(\d+)""#), ["0", "7"]);
    assert!(html.contains(r#"class="done" width="40%""#) && !html.contains("<pod>"), "{html}");
}

#[tokio::test]
async fn quarantined_server_is_marked_in_the_picture() {
    let world = World::of(5);
    let entry = json!([{ "address": "crm-db-2:3306", "acknowledged": "Possible", "reason": "local writes" }]);
    world.made().get_mut(&key("crm")).unwrap().object.status.as_mut().unwrap().quarantined =
        serde_json::from_value(entry).unwrap();
    let html = read(&pages(&world), "/web/clusters/prod/crm").await;
    assert!(html.contains("crm-db-2:3306: ⊘ quarantined; crm-db-3:3306: ▲ not replicating"), "{html}");
}

#[tokio::test]
async fn too_many_servers_are_shown_only_in_the_table() {
    let names = captured(&page("clusters/prod/large-cluster-with-a-long-name").await, r#"class="name"[^>]*>([^<]*)"#);
    assert_eq!((names.len(), names[0].as_str()), (30, "large-clust…-name-db-1"));
    let html = page("clusters/prod/huge").await;
    assert!(html.contains("41 servers are too many to draw") && !html.contains("class=\"node"), "{html}");
    assert_eq!(html.matches("<tr data-server").count(), 41);
}

#[tokio::test]
async fn cluster_page_lists_instances_progress_and_retained_claims() {
    let text = visible_text(&page("clusters/prod/orders").await);
    for expected in [
        "Instances 3/5 ready, 3 up to date In progress: cloning orders-6: 40%",
        "orders-1 Primary Running 8.4.6 85%",
        "orders-6 Cloning 40%",
        "Services: orders (writes), orders-replicas (reads)",
        "orders-5 : has errant transactions",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
}

#[tokio::test]
async fn new_or_stopped_cluster_is_a_problem_only_if_it_is_blocked() {
    let text = visible_text(&page("").await);
    for expected in [
        "creating fresh prod The cluster is still being set up.",
        "In progress: initializing fresh-1",
        "stopped parked prod",
        "major typo prod Baton cannot create or start the servers. ImagePullFailed",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    let html = page("clusters/prod/fresh").await;
    assert!(visible_text(&html).contains("fresh-3 Initializing") && !html.contains("data-act"), "{html}");
    // A live update can only replace parts, so the page must already have those of a running cluster.
    let parts = |html: &str| captured(html, r#"<section id="(\w+)""#);
    assert_eq!(parts(&html), parts(&page("clusters/prod/shop").await));
}

#[tokio::test]
async fn standby_shows_its_lag_and_is_not_healthy_while_it_does_not_follow() {
    let (world, mut made) = (World::of(0), FakeCluster::new("west", 2));
    let mut conditions = json!(made.object)["status"]["conditions"].take();
    conditions.as_array_mut().unwrap().push(json!({ "type": "StandbyReady", "status": "False", "reason": "FellBehind",
        "message": "the source has purged binary logs", "lastTransitionTime": "2026-01-01T00:00:00Z" }));
    let standby =
        json!({ "phase": "Standby", "term": 3, "id": "w", "holder": "e", "head": "west-1", "lagSeconds": 60 });
    manage(&mut made, &json!({ "rollout": rollout("3/3", None), "standby": standby, "conditions": conditions }));
    world.made().insert(key("west"), made);
    let text = async |path| visible_text(&read(&pages(&world), path).await);
    assert!(text("/web/").await.contains("major west prod The standby or import is not in step"));
    let page = text("/web/clusters/prod/west").await;
    assert!(page.contains("Side: Standby in term 3 head: west-1 lag: under 60 s"), "{page}");
}
