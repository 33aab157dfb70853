//! Tests that the API reports the same recovery cooldowns that the engine enforces.

use baton_core::{
    failover::{cooldown::Past, recovery::Phase},
    maintain::relocation::cooldown::Earlier,
    model::id::Epoch,
    report::server_death,
    testing::snapshot::addr,
};
use baton_engine::what_if;

use super::*;

const MINUTES_10: u64 = 600_000;

/// Builds the cluster `shop` in which `server` has just died: either the primary `p`, or the intermediate primary `m`,
/// which has two replicas. Ten minutes ago, a relocation recovered from a failure of `m` and, if `made` is set, a
/// failover promoted that server. Neither recovery has been acknowledged.
fn dead(server: &str, made: Option<&str>) -> Cluster {
    let mut fixture = snapshot::Cluster::primary_and_replicas(2);
    for (replica, source) in [("m", "p"), ("m1", "m"), ("m2", "m")].into_iter().filter(|_| server == "m") {
        fixture.add(replica);
        fixture.follow(replica, source);
    }
    let mut shop = cluster("shop", &mut fixture);
    let relocation = Earlier {
        record: "shop-relocation-1".to_owned(),
        lost: addr("m"),
        phase: Phase::Succeeded,
        age_ms: MINUTES_10,
        acknowledged: false,
        left: Vec::new(),
    };
    let past = made.map(|made| Past {
        name: "shop-7".to_owned(),
        phase: Phase::Succeeded,
        age_ms: MINUTES_10,
        acknowledged: false,
        made: Some(addr(made)),
        old: Some(addr("old")),
        reopened: false,
    });
    let mut of_relocation = shop.records[0].clone();
    of_relocation.metadata.name = Some(relocation.record.clone());
    of_relocation.metadata.creation_timestamp = serde_json::from_value(json!("2026-01-02T02:54:05Z")).unwrap();
    Arc::make_mut(&mut shop.records).insert(0, of_relocation);
    let history = History { past: past.into_iter().collect(), relocations: vec![relocation], ..History::default() };
    let ClusterState { snapshot, policy, .. } = Arc::unwrap_or_clone(shop.picture);
    let after = server_death::after(&snapshot, &addr(server));
    let (snapshot, decided) = what_if::decide_without_requests(&policy, &history, (Epoch(7), None), after);
    shop.picture = Arc::new(ClusterState::new(snapshot, policy, history, Some(decided.view)));
    shop
}

#[tokio::test]
async fn blocked_failover_names_the_recovery_in_cooldown() {
    let all = get("/api/audit-recovery/uid/shop-7").await.1;
    // The process of `p` is gone. If the last failover promoted `p`, Baton replaces it despite the cooldown.
    for (made, blocks) in [(None, false), (Some("r1"), true), (Some("p"), false)] {
        let response = get_with(dead("p", made), "/api/blocked-recoveries").await.1;
        let response: Vec<_> = response.as_array().unwrap().iter().collect();
        assert_eq!(response.len(), usize::from(blocks), "{made:?}: {response:?}");
        for one in response {
            assert_eq!((&one["FailedInstanceKey"]["Hostname"], &one["Analysis"]), (&json!("p"), &json!("DeadMaster")));
            assert_eq!(one["BlockingRecoveryId"], all[0]["Id"]);
        }
    }
    let recent = get_with(dead("p", Some("r1")), "/api/recently-active-cluster-recovery/shop").await.1;
    let recent: Vec<_> = recent.as_array().unwrap().iter().map(|one| one["UID"].as_str().unwrap().to_owned()).collect();
    assert_eq!(recent, ["shop-relocation-1", "shop-7"], "each kind of recovery has its own cooldown");
}

#[tokio::test]
async fn blocked_relocation_names_the_recovery_in_cooldown() {
    let backend = FakeBackend::new(vec![dead("m", None)]);
    let response = get_from(&backend, "/api/blocked-recoveries/cluster/shop").await.1;
    let before = get_from(&backend, "/api/audit-recovery/uid/shop-relocation-1").await.1;
    let [one] = &response.as_array().unwrap()[..] else { panic!("{response}") };
    let lost = (&one["FailedInstanceKey"]["Hostname"], &one["Analysis"]);
    assert_eq!(lost, (&json!("m"), &json!("DeadIntermediateMaster")));
    assert_eq!(one["BlockingRecoveryId"], before[0]["Id"]);
    Arc::make_mut(&mut backend.0.lock().unwrap()[0].picture).history.relocations[0].acknowledged = true;
    assert_eq!(get_from(&backend, "/api/blocked-recoveries").await.1, json!([]));
}
