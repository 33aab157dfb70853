//! Tests of which object owns a topology, and of the clusters that must not conflict.

use serde_json::{Value, json};

use super::*;
use crate::{
    core::model::{
        observation::{Downstream, FailureKind},
        snapshot::Snapshot,
        version::Flavor,
    },
    testing::snapshot::{Cluster, addr, policy},
};

/// The key of `namespace/name`, or of a name in the namespace `default`.
fn key(name: &str) -> ClusterKey {
    let (namespace, name) = name.split_once('/').unwrap_or(("default", name));
    ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() }
}

fn register(owners: &Owners, name: &str, second: u32, status: &Value) {
    let created = format!("2026-01-01T00:00:{second:02}Z");
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
        "metadata": { "name": name, "namespace": "default", "uid": name, "creationTimestamp": created },
        "spec": { "credentials": { "secretName": "s" } }, "status": status });
    owners.register(&key(name), &serde_json::from_value(object).unwrap());
}

/// The new objects `old` and `young`.
fn owners() -> Owners {
    let owners = Owners::default();
    register(&owners, "old", 1, &Value::Null);
    register(&owners, "young", 2, &Value::Null);
    owners
}

/// The primary `p` with the replica `r1`, which is connected from `replica_host`.
fn topology(replica_host: &str) -> Snapshot {
    let mut cluster = Cluster::primary_and_replicas(1);
    let connected = Downstream { host: replica_host.to_owned(), port: None, server_id: None, uuid: None };
    cluster.server("p").observation.downstream = vec![connected];
    cluster.look()
}

/// Returns the snapshot as if its servers were probed at other addresses.
fn readdressed(mut snapshot: Snapshot, port: u16) -> Snapshot {
    let moved = |addr: &ServerAddr| ServerAddr::new(&format!("{}.example", addr.host()), port).unwrap();
    snapshot.servers = snapshot.servers.iter().map(|(addr, state)| (moved(addr), state.clone())).collect();
    snapshot.primary = snapshot.primary.as_ref().map(moved);
    snapshot
}

fn observed(snapshot: &Snapshot) -> Observed {
    let mut policy = policy();
    policy.servers.clear();
    Observed { footprint: Footprint::of(snapshot, &policy), ..Observed::default() }
}

fn state(owners: &Owners, name: &str) -> String {
    match owners.subscribe(&key(name)).borrow().clone() {
        Ownership::Conflict(conflict) => format!("owned by {}", conflict.owner.name),
        other => format!("{other:?}"),
    }
}

fn report(owners: &Owners, name: &str, snapshot: &Snapshot) -> String {
    owners.report(&key(name), &observed(snapshot));
    state(owners, name)
}

/// The state of the younger object. The older one must remain the owner.
fn younger(old: &Snapshot, young: &Snapshot) -> String {
    let owners = owners();
    report(&owners, "old", old);
    let state = report(&owners, "young", young);
    assert_eq!(report(&owners, "old", old), "Owner");
    state
}

#[test]
fn same_servers_conflict_at_any_address() {
    let servers = topology("10.0.0.2");
    for young in [servers.clone(), readdressed(servers.clone(), 3306), readdressed(servers.clone(), 13306)] {
        assert_eq!(younger(&servers, &young), "owned by old");
    }
}

#[test]
fn equal_identities_with_other_replicas_do_not_conflict() {
    assert_eq!(younger(&topology("10.0.0.2"), &readdressed(topology("10.0.1.2"), 3306)), "Owner");
}

#[test]
fn equal_identities_on_other_ports_of_one_host_do_not_conflict() {
    let mut twin = readdressed(topology("localhost"), 3307);
    for channel in twin.servers.values_mut().filter_map(|state| state.last.as_mut()).flat_map(|it| &mut it.channels) {
        channel.source.clone_from(&twin.primary);
    }
    assert_eq!(younger(&topology("localhost"), &twin), "Owner");
}

#[test]
fn multi_source_replica_is_shared() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.add("q");
    cluster.follow("r1", "q");
    let [first, second] = [("p", "q"), ("q", "p")].map(|(primary, outside)| {
        let mut snapshot = cluster.look();
        snapshot.servers.remove(&addr(outside));
        Snapshot { primary: Some(addr(primary)), ..snapshot }
    });
    assert_eq!(younger(&first, &second), "Owner");
}

#[test]
fn replicas_identify_a_primary_that_never_answered() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.fail("p", FailureKind::Refused);
    let snapshot = cluster.look();
    assert_eq!(younger(&snapshot, &snapshot), "owned by old");
}

#[test]
fn conflict_lasts_while_replicas_are_disconnected_and_ends_with_the_owner() {
    let (owners, servers) = (owners(), topology("10.0.0.2"));
    report(&owners, "old", &servers);
    assert_eq!(report(&owners, "young", &readdressed(servers, 3306)), "owned by old");
    let disconnected = readdressed(Cluster::primary_and_replicas(1).look(), 3306);
    assert_eq!(report(&owners, "young", &disconnected), "owned by old");
    let old = owners.subscribe(&key("old"));
    owners.remove(&key("old"));
    assert_eq!(*old.borrow(), Ownership::Pending);
    assert_eq!(report(&owners, "young", &disconnected), "Owner");
}

#[tokio::test(start_paused = true)]
async fn younger_object_waits_for_an_older_one_and_yields_when_it_reports() {
    let (owners, servers) = (owners(), topology("10.0.0.2"));
    assert_eq!(report(&owners, "young", &servers), "Pending");
    tokio::time::advance(FIRST_PROBES).await;
    assert_eq!(report(&owners, "young", &servers), "Owner");
    assert_eq!(report(&owners, "old", &servers), "Owner");
    assert_eq!(state(&owners, "young"), "owned by old");
}

#[tokio::test(start_paused = true)]
async fn older_object_does_not_interrupt_a_running_recovery() {
    let (owners, servers) = (owners(), topology("10.0.0.2"));
    tokio::time::advance(FIRST_PROBES).await;
    owners.report(&key("young"), &Observed { recovering: true, ..observed(&servers) });
    assert_eq!(report(&owners, "old", &servers), "owned by young");
    report(&owners, "young", &servers);
    assert_eq!(report(&owners, "old", &servers), "Owner");
    assert_eq!(state(&owners, "young"), "owned by old");
}

#[test]
fn working_object_wins_a_tie_and_acts_at_once_after_a_restart() {
    let (owners, servers) = (Owners::default(), topology("10.0.0.2"));
    register(&owners, "a", 1, &Value::Null);
    register(&owners, "b", 1, &json!({ "primary": "p:3306" }));
    assert_eq!(state(&owners, "b"), "Owner");
    assert_eq!(report(&owners, "a", &servers), "Pending");
    assert_eq!(report(&owners, "b", &servers), "Owner");
    assert_eq!(state(&owners, "a"), "owned by b");
}

#[test]
fn former_owner_with_a_recorded_conflict_does_not_act_after_a_restart() {
    let stalled = json!({ "type": "Stalled", "status": "True", "reason": DUPLICATE_SERVER, "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z" });
    let owners = Owners::default();
    register(&owners, "young", 2, &json!({ "primary": "p:3306", "conditions": [stalled] }));
    assert_eq!(state(&owners, "young"), "Pending");
}

/// The status of an object that has probed the primary `p`.
fn working() -> Value {
    let server = json!({ "address": "p:3306", "role": "Primary", "state": "Answering", "writable": true,
        "version": "8.4.0" });
    json!({ "primary": "p:3306", "servers": [server] })
}

#[test]
fn older_object_that_cannot_log_in_does_not_block_another_namespace() {
    let (owners, servers) = (Owners::default(), topology("10.0.0.2"));
    register(&owners, "a/old", 1, &Value::Null);
    register(&owners, "b/young", 2, &Value::Null);
    let mut denied = Cluster::primary_and_replicas(1);
    for name in ["p", "r1"] {
        denied.fail(name, FailureKind::Refused);
    }
    report(&owners, "a/old", &Snapshot { primary: None, ..denied.look() });
    assert_eq!(report(&owners, "b/young", &servers), "Owner");
    assert_eq!(report(&owners, "a/old", &servers), "owned by young", "also after its Secret is corrected");
    assert_eq!(report(&owners, "b/young", &servers), "Owner");
}

#[test]
fn older_owner_that_is_pointed_at_the_servers_of_another_namespace_loses() {
    // After a restart, either object can be the first to report.
    for order in [["a/old", "b/young"], ["b/young", "a/old"]] {
        let (owners, servers) = (Owners::default(), topology("10.0.0.2"));
        register(&owners, "a/old", 1, &json!({ "primary": "elsewhere:3306" }));
        register(&owners, "b/young", 2, &working());
        for name in order {
            report(&owners, name, &servers);
        }
        assert_eq!([state(&owners, "a/old"), state(&owners, "b/young")], ["owned by young", "Owner"], "{order:?}");
    }
}

#[test]
fn imitated_mariadb_identity_does_not_stop_an_owner_in_another_namespace() {
    let (owners, mut servers) = (Owners::default(), topology("10.0.0.2"));
    for seen in servers.servers.values_mut().filter_map(|state| state.last.as_mut()) {
        seen.identity.version.flavor = Flavor::MariaDb;
    }
    register(&owners, "a/old", 1, &working());
    register(&owners, "b/young", 2, &working());
    report(&owners, "a/old", &servers);
    assert_eq!(report(&owners, "b/young", &readdressed(servers, 3306)), "Owner");
}

#[test]
fn older_object_with_a_recorded_conflict_waits_for_the_owner_after_a_restart() {
    let stalled = json!({ "type": "Stalled", "status": "True", "reason": DUPLICATE_SERVER, "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z" });
    let owners = Owners::default();
    register(&owners, "a/old", 1, &json!({ "conditions": [stalled] }));
    register(&owners, "b/young", 2, &working());
    assert_eq!(report(&owners, "a/old", &topology("10.0.0.2")), "Pending");
}

/// The status of an owner whose primary `p` is in this state.
fn owning(state: &str) -> Value {
    let primary = addr("p").to_string();
    json!({"primary": primary, "servers": [{"address": primary, "role": "Primary", "state": state, "version": "8.4.0"}]})
}

#[test]
fn older_object_in_another_shard_owns_the_servers_that_its_status_names() {
    let (owners, servers) = (owners(), topology("10.0.0.2"));
    owners.leave(&key("old"));
    register(&owners, "old", 1, &owning("Unreachable"));
    assert_eq!(report(&owners, "young", &servers), "Owner", "the address may have been reused");
    register(&owners, "old", 1, &owning("Answering"));
    assert_eq!(report(&owners, "young", &servers), "owned by old");
    register(&owners, "old", 1, &owning("Unreachable"));
    assert_eq!(report(&owners, "young", &servers), "owned by old", "the conflict outlasts a failover");
    owners.remove(&key("old"));
    assert_eq!(report(&owners, "young", &servers), "Owner");
}

#[test]
fn ownership_follows_the_latest_status_when_a_shard_returns() {
    let owners = owners();
    for name in ["old", "young"] {
        owners.leave(&key(name));
    }
    register(&owners, "old", 1, &owning("Answering"));
    for name in ["old", "young"] {
        owners.resume(&key(name));
    }
    assert_eq!(state(&owners, "old"), "Owner");
    assert_eq!(report(&owners, "young", &topology("10.0.0.2")), "Pending", "it waits for the probes of the older one");
}
