//! The fields and errors that Kubernetes operators and proxy scripts for orchestrator rely on.

use baton_core::{
    model::time::Mono,
    testing::snapshot::{addr, transactions},
};

use super::*;
use crate::orchestrator::timestamps::Timestamps;

/// Builds the cluster `shop` in which `p` has replaced `old` and left `lost` behind, then applies `change`.
fn after_failover(change: impl FnOnce(&mut snapshot::Cluster)) -> Cluster {
    let mut servers = snapshot::Cluster::primary_and_replicas(1);
    servers.add("old");
    servers.add("lost");
    servers.follow("lost", "old");
    servers.look();
    servers.lose_source("lost");
    change(&mut servers);
    let mut shop = cluster("shop", &mut servers);
    let status = Arc::make_mut(&mut shop.records)[0].status.as_mut().unwrap();
    status.lost_replicas = vec!["lost:3306".to_owned()];
    status.promoted_set = Some(transactions(1, 90).union(&transactions(3, 100)).to_string());
    shop
}

async fn downtimed(cluster: Cluster) -> Vec<String> {
    let mut servers = keys(&get_with(cluster, "/api/downtimed/shop").await.1);
    servers.sort();
    servers
}

#[tokio::test]
async fn replaced_primary_and_lost_replicas_are_downtimed() {
    let dead = after_failover(|servers| servers.fail("old", FailureKind::Refused));
    assert_eq!(downtimed(dead.clone()).await, ["lost:3306", "old:3306"]);
    let (_, old) = get_with(dead.clone(), "/api/instance/old/3306").await;
    let fields = ["IsDowntimed", "DowntimeReason", "DowntimeEndTimestamp"].map(|field| &old[field]);
    assert_eq!(fields, [&json!(true), &json!("lost-in-recovery"), &json!("2027-01-02T03:04:05Z")]);
    assert_eq!(get_with(dead.clone(), "/api/problems").await.1, json!([]));
    assert!(dead.picture.policy.exclusion_reason(&addr("old")).is_none(), "Baton still fences and rejoins it");

    let returned_writable = after_failover(|_| {});
    assert_eq!(downtimed(returned_writable).await, ["lost:3306", "old:3306"]);
}

#[tokio::test]
async fn downtime_survives_a_later_failover_but_not_a_refused_one() {
    let mut shop = after_failover(|servers| servers.fail("old", FailureKind::Refused));
    let mut later = shop.records[0].clone();
    later.status =
        serde_json::from_value(json!({ "phase": "Succeeded", "oldPrimary": "r1:3306", "newPrimary": "p:3306" }))
            .unwrap();
    Arc::make_mut(&mut shop.records).insert(0, later);
    assert_eq!(downtimed(shop.clone()).await, ["lost:3306", "old:3306"]);
    Arc::make_mut(&mut shop.records)[1].status.as_mut().unwrap().phase =
        serde_json::from_value(json!("Refused")).unwrap();
    assert_eq!(downtimed(shop).await, [""; 0]);
}

#[tokio::test]
async fn downtime_ends_for_good_when_the_server_replicates_again() {
    for fails_later in [false, true] {
        let shop = after_failover(|servers| {
            servers.follow("old", "p");
            servers.look();
            if fails_later {
                servers.fail("old", FailureKind::Refused);
            }
        });
        assert_eq!(downtimed(shop).await, ["lost:3306"], "fails later: {fails_later}");
    }
}

#[tokio::test]
async fn dead_passive_co_primary_is_downtimed_after_its_replicas_were_relocated() {
    for (analysis, began, expected) in [
        ("DeadCoPrimary", "2026-01-02T03:04:04Z", &["r1:3306"][..]),
        ("DeadIntermediatePrimary", "2026-01-02T03:04:04Z", &[]),
        // The server responded after that record, and has failed again.
        ("DeadCoPrimary", "2026-01-02T03:00:00Z", &[]),
    ] {
        let mut servers = snapshot::Cluster::primary_and_replicas(2);
        servers.look();
        servers.fail("r1", FailureKind::Refused);
        let mut shop = cluster("shop", &mut servers);
        let record = json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFailover", "metadata": { "creationTimestamp": began },
            "spec": { "clusterName": "shop", "role": "IntermediatePrimary", "cause": { "analysis": analysis, "server": "r1:3306" } },
        });
        shop.records = Arc::new(vec![serde_json::from_value(record).unwrap()]);
        assert_eq!(downtimed(shop).await, expected, "{analysis} at {began}");
    }
}

#[tokio::test]
async fn uptime_is_in_seconds_as_of_the_last_probe() {
    let mut servers = snapshot::Cluster::primary_and_replicas(1);
    servers.server("p").observation.setup.uptime = Some((12, Mono(servers.snapshot.at.0 - 5000)));
    assert_eq!(get_with(cluster("shop", &mut servers), "/api/master/shop").await.1["Uptime"], 17);
}

#[tokio::test]
async fn timestamps_have_the_configured_format() {
    let (mysql, rfc3339) = ("2026-01-01 00:00:00", "2026-01-01T00:00:00Z");
    for (format, start, period) in [
        (Timestamps::default(), rfc3339, mysql),
        (Timestamps::Mysql, mysql, mysql),
        (Timestamps::Rfc3339, rfc3339, rfc3339),
    ] {
        let request = Request::get("/api/audit-recovery/cluster/shop").body(Body::empty()).unwrap();
        let response = format.apply(router(FakeBackend::shop())).oneshot(request).await.unwrap();
        let body = axum::body::to_bytes(response.into_body(), 1 << 20).await.unwrap();
        let recovery = serde_json::from_slice::<Value>(&body).unwrap()[0].take();
        assert_eq!(recovery["RecoveryStartTimestamp"], start, "{format:?}");
        assert_eq!(recovery["AnalysisEntry"]["StartActivePeriod"], period, "{format:?}");
    }
}

#[tokio::test]
async fn calls_with_nothing_to_do_fail_where_they_do_in_orchestrator() {
    let mut servers = snapshot::Cluster::primary_and_replicas(1);
    servers.add("idle");
    servers.add("detached");
    let backend = FakeBackend::new(vec![cluster("shop", &mut servers)]);
    for (call, message) in [
        (
            "gtid-errant-reset-master",
            "gtid-errant-reset-master will not operate on idle:3306 because no errant GTID is found",
        ),
        (
            "gtid-errant-inject-empty",
            "gtid-errant-inject-empty will not operate on idle:3306 because no errant GTID is found",
        ),
        ("make-co-master", "instance idle:3306 is already co master of p:3306"),
        ("detach-replica", "instance is not a replica: idle:3306"),
        ("stop-slave", "instance is not a replica: idle:3306"),
        ("reattach-replica", "instance does not seem to be detached: idle:3306"),
        ("reattach-replica-master-host", "instance does not seem to be detached: idle:3306"),
    ] {
        let (status, response) = get_from(&backend, &format!("/api/{call}/idle/3306")).await;
        assert_eq!((status, &response["Message"]), (500, &json!(message)));
        assert_eq!(get_from(&backend, &format!("/api/{call}/detached/3306")).await.0, 200, "{call}");
    }
    for call in ["reset-replica", "set-read-only"] {
        assert_eq!(get_from(&backend, &format!("/api/{call}/idle/3306")).await.0, 200, "{call}");
    }
    backend.requests();
    assert_eq!((get_from(&backend, "/api/reattach-replica/r1/3306").await.0, backend.requests()), (500, Vec::new()));
}
