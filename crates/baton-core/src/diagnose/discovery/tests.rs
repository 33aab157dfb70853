//! Tests of which servers join and leave a cluster.

use super::*;
use crate::{
    model::{
        membership::Membership,
        observation::FailureKind,
        policy::{ServerFacts, patterns::Compiler},
    },
    testing::snapshot::{Cluster, addr, policy, transactions, uuid},
};

fn below(host: &str, port: Option<u16>, uuid: Option<&str>) -> Downstream {
    Downstream { host: host.to_owned(), port, server_id: None, uuid: uuid.map(ToOwned::to_owned) }
}

#[test]
fn sources_and_replicas_are_followed() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("r1").observation.channels[0].source = Some(addr("up"));
    cluster.server("r1").observation.channels[0].source_uuid = None;
    cluster.server("p").observation.downstream =
        vec![below("r1", None, None), below("r9", None, None), below("r9", Some(40000), None)];
    let snapshot = cluster.look();
    assert_eq!(found(&snapshot, &policy()), [addr("r9"), addr("up")]);
    let mut other = policy();
    other.discovery.from = DiscoverFrom::ReplicaHosts;
    assert_eq!(found(&snapshot, &other), ["r9:40000".parse().unwrap(), addr("up")]);
    other.discovery.ignore = vec![Compiler::default().compile("^r9:").unwrap()];
    assert_eq!(found(&snapshot, &other), [addr("up")]);
    other.discovery.follow = false;
    assert!(found(&snapshot, &other).is_empty());
}

#[test]
fn a_server_is_known_under_any_of_its_names() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let uuid = cluster.server("r1").observation.identity.uuid.clone();
    cluster.server("r2").observation.identity.reported = Some("outside:3306".parse().unwrap());
    cluster.server("p").observation.downstream =
        vec![below("10.9.9.9", None, Some(&uuid)), below("outside", None, None)];
    assert!(found(&cluster.look(), &policy()).is_empty());
}

#[test]
fn replicas_on_other_ports_of_a_host_are_not_found_again() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let mut snapshot = cluster.look();
    let mut state = snapshot.servers.remove(&addr("r1")).unwrap();
    state.last.as_mut().unwrap().identity.uuid = uuid(8);
    snapshot.servers.insert(ServerAddr::new("many", 3307).unwrap(), state);
    let mut found = |downstream: Vec<Downstream>| {
        snapshot.servers.get_mut(&addr("p")).unwrap().last.as_mut().unwrap().downstream = downstream;
        super::found(&snapshot, &policy())
    };
    assert!(found(vec![below("many", None, None)]).is_empty(), "the connection may be the known replica's");
    assert!(found(vec![below("many", None, Some(&uuid(8)))]).is_empty(), "the UUID is the known replica's");
    assert_eq!(found(vec![below("many", None, Some(&uuid(9)))]), [addr("many")], "the UUID is unknown");
}

#[test]
fn discovery_waits_until_all_known_servers_are_probed() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("r1").observation.channels[0].source = Some(addr("name-of-p"));
    cluster.look_at("r1");
    assert!(found(&cluster.snapshot, &policy()).is_empty(), "the address may be another name of p");
    cluster.look();
    assert!(found(&cluster.snapshot, &policy()).is_empty(), "the UUID shows that the address is p's");
}

#[test]
fn duplicate_address_of_a_server_is_removed() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let mut snapshot = cluster.look();
    let twin = snapshot.servers[&addr("p")].clone();
    snapshot.servers.insert(addr("a-name-of-p"), twin);
    let mut policy = policy();
    policy.servers.insert(addr("p"), ServerFacts::default());
    assert_eq!(forgotten(&snapshot, &policy), [addr("a-name-of-p")], "the address from the spec is kept");
    policy.servers.clear();
    assert_eq!(
        same_server(&snapshot, &policy, &addr("p")),
        Some(&addr("a-name-of-p")),
        "otherwise the lowest address is kept"
    );
    snapshot.servers.get_mut(&addr("p")).unwrap().last.as_mut().unwrap().identity.hostname = "other".to_owned();
    assert!(forgotten(&snapshot, &policy).is_empty(), "a copy with the same UUID is another server");
}

#[test]
fn server_dropped_from_the_spec_is_removed_even_if_its_address_responds() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let mut snapshot = cluster.look();
    let state = snapshot.servers.get_mut(&addr("r1")).unwrap();
    state.named = true;
    let mut policy = policy();
    assert!(forgotten(&snapshot, &policy).is_empty(), "the server is still a replica");
    policy.discovery.follow = false;
    assert_eq!(forgotten(&snapshot, &policy), [addr("r1")], "without discovery the spec decides");
    policy.discovery.follow = true;
    let state = snapshot.servers.get_mut(&addr("r1")).unwrap();
    state.last.as_mut().unwrap().channels.clear();
    assert_eq!(forgotten(&snapshot, &policy), [addr("r1")], "another server has the address now");
}

#[test]
fn hostile_names_and_floods_are_bounded() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let flood = (0..5000).map(|index| below(&format!("h{index}"), None, None));
    let hostile = ["$(x)", "a'b", "a\nb", ""].map(|host| below(host, None, None));
    cluster.server("p").observation.downstream = flood.chain(hostile).collect();
    let snapshot = cluster.look();
    assert_eq!(found(&snapshot, &policy()).len(), SERVERS_MAX - snapshot.servers.len());
}

#[test]
fn servers_in_the_spec_are_always_added() {
    let snapshot = Cluster::primary_and_replicas(1).look();
    let mut policy = policy();
    policy.servers.insert(addr("new"), ServerFacts::default());
    assert_eq!(found(&snapshot, &policy), [addr("new")]);
}

#[test]
fn server_is_removed_only_if_neither_spec_nor_members_list_it() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.fail("r1", FailureKind::Silent);
    cluster.advance(1000);
    let mut snapshot = cluster.look();
    let mut policy = policy();
    assert!(forgotten(&snapshot, &policy).is_empty(), "a discovered server that was only briefly unresponsive stays");
    snapshot.servers.get_mut(&addr("r1")).unwrap().named = true;
    assert_eq!(forgotten(&snapshot, &policy), [addr("r1")], "the pod was deleted");
    policy.servers.insert(addr("r1"), ServerFacts::default());
    assert!(forgotten(&snapshot, &policy).is_empty(), "the spec still lists the server");
    policy.servers.clear();
    let primary = snapshot.servers.get_mut(&addr("p")).unwrap();
    primary.last.as_mut().unwrap().downstream = vec![below("r1", None, None)];
    assert!(forgotten(&snapshot, &policy).is_empty(), "the primary still lists the server");
}

#[test]
fn never_seen_server_is_removed_early_if_the_primary_does_not_list_it() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.fail("r2", FailureKind::Silent);
    cluster.look();
    cluster.advance(FORGET_UNSEEN_MS);
    assert_eq!(forgotten(&cluster.look(), &policy()), [addr("r2")]);
    cluster.fail("p", FailureKind::Silent);
    assert!(forgotten(&cluster.look(), &policy()).is_empty(), "an unresponsive primary cannot list its replicas");
}

/// `r2` is a persisted semi-sync replica, and was one of the cluster's pods before this process started.
#[test]
fn dropped_semi_sync_replica_is_removed_only_while_the_primary_responds() {
    let mut cluster = Cluster::primary_and_replicas(2);
    let ackers = ["r1", "r2"].map(addr).into();
    cluster.snapshot.ledger.read = Some(Membership {
        source: addr("p"),
        acks: 1,
        ackers,
        uuids: [].into(),
        persisted_read_only: Default::default(),
        protection: None,
    });
    cluster.snapshot.servers.get_mut(&addr("r2")).unwrap().named = true;
    assert!(forgotten(&cluster.snapshot, &policy()).is_empty(), "no server has been probed");
    ["p", "r2"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Silent));
    assert!(forgotten(&cluster.look(), &policy()).is_empty(), "the primary is unreachable");
    cluster.server("p").failure = None;
    cluster.server("p").observation.downstream = vec![below("r2", None, None)];
    assert!(forgotten(&cluster.look(), &policy()).is_empty(), "the primary lists the server");
    cluster.server("p").observation.downstream.clear();
    cluster.server("p").observation.executed = transactions(1, 101);
    assert!(
        forgotten(&cluster.look(), &policy()).is_empty(),
        "only this replica may have the transactions that it ACKed"
    );
    cluster.server("p").observation.executed = transactions(1, 100);
    assert_eq!(forgotten(&cluster.look(), &policy()), [addr("r2")]);
}

/// Otherwise commits that only this replica had acknowledged could be lost without notice.
#[test]
fn deleted_semi_sync_pod_stays_until_other_replicas_have_its_transactions() {
    for answers in [false, true] {
        let mut cluster = Cluster::primary_and_replicas(3);
        // `r3` has the newest transaction, but that does not count: it is no semi-sync replica, so a failover need not
        // wait for it.
        cluster.server("r3").observation.executed = transactions(1, 101);
        let ackers = ["r1", "r2"].map(addr).into();
        cluster.snapshot.ledger.read = Some(Membership {
            source: addr("p"),
            acks: 1,
            ackers,
            uuids: [].into(),
            persisted_read_only: Default::default(),
            protection: None,
        });
        cluster.snapshot.servers.get_mut(&addr("r2")).unwrap().named = true;
        cluster.server("r2").observation.executed = transactions(1, 101);
        cluster.look();
        cluster.fail("r2", FailureKind::Silent);
        cluster.look_at("r2");
        assert!(forgotten(&cluster.snapshot, &policy()).is_empty(), "the primary has not been probed since");
        if answers {
            // The address responds again, but the server there has no channel to the primary.
            let there = cluster.server("r2");
            (there.failure, there.observation.channels) = (None, Vec::new());
        }
        cluster.server("p").observation.executed = transactions(1, 101);
        assert!(forgotten(&cluster.look(), &policy()).is_empty(), "{answers}");
        cluster.server("r1").observation.channels[0].received = transactions(1, 101);
        assert_eq!(forgotten(&cluster.look(), &policy()), [addr("r2")], "{answers}");
    }
}

/// Baton does not manage semi-sync in this test, so no semi-sync membership is persisted.
#[test]
fn deleted_pod_stays_while_the_primary_is_down_under_unmanaged_semi_sync() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    cluster.look();
    cluster.snapshot.servers.get_mut(&addr("r2")).unwrap().named = true;
    ["p", "r2"].into_iter().for_each(|name| cluster.fail(name, FailureKind::Silent));
    assert!(forgotten(&cluster.look(), &policy()).is_empty(), "the replica failed together with the primary");
    // A user has promoted another server.
    let mut replaced = cluster.clone();
    replaced.add("r3");
    replaced.follow("r3", "r1");
    let settings = &mut replaced.server("r1").observation.settings;
    (settings.read_only, settings.super_read_only) = (false, false);
    replaced.server("r1").observation.channels.clear();
    assert_eq!(forgotten(&replaced.look(), &policy()), [addr("r2")]);
    cluster.server("p").failure = None;
    assert_eq!(forgotten(&cluster.look(), &policy()), [addr("r2")]);
}

#[test]
fn dead_primary_is_never_removed() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    cluster.advance(2 * FORGET_MS);
    let mut snapshot = cluster.look();
    snapshot.servers.get_mut(&addr("p")).unwrap().named = true;
    assert!(forgotten(&snapshot, &policy()).is_empty());
}

/// The addresses to probe and the binlog readers, when the primary has these connections and registrations.
fn with_registered(cluster: &mut Cluster, connected: &[&str], registered: &[(&str, u32)]) -> [Vec<String>; 2] {
    let replica = |(host, id): &(&str, u32)| Downstream { server_id: Some(*id), ..below(host, Some(3306), None) };
    let primary = &mut cluster.server("p").observation;
    primary.downstream = connected.iter().map(|host| below(host, None, None)).collect();
    primary.setup.registered = Some(registered.iter().map(replica).collect());
    let snapshot = cluster.look();
    let probed = found(&snapshot, &policy()).iter().map(|addr| addr.host().to_owned()).collect();
    [probed, readers::unregistered(&snapshot, snapshot.last(&addr("p")).unwrap()).into_iter().collect()]
}

#[test]
fn a_binlog_reader_that_does_not_register_is_not_probed() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let id = cluster.server("r1").observation.identity.server_id;
    for host in ["r1", "", "r1.example"] {
        assert_eq!(with_registered(&mut cluster, &["r1", "cdc"], &[(host, id)]), [vec![], vec!["cdc"]], "{host}");
    }
    let [probed, readers] = with_registered(&mut cluster, &["10.0.0.1", "cdc"], &[("", id)]);
    assert!(probed.is_empty() && readers.is_empty(), "either may be the known replica: {probed:?} {readers:?}");
}

#[test]
fn every_registered_replica_is_found() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let id = cluster.server("r1").observation.identity.server_id;
    let connected = ["r1", "cdc", "r9"];
    assert_eq!(with_registered(&mut cluster, &connected, &[("r1", id), ("r9", 99)]), [["r9"], ["cdc"]]);
    let without_report_host = with_registered(&mut cluster, &connected, &[("r1", id), ("", 99)]);
    assert_eq!(without_report_host, [vec!["cdc", "r9"], vec![]]);
    cluster.fail("r1", FailureKind::Refused);
    assert_eq!(with_registered(&mut cluster, &["r1", "cdc"], &[("", id)]), [vec![], vec!["cdc"]], "still connected");
    assert_eq!(with_registered(&mut cluster, &["moved"], &[("", id)]), [vec!["moved"], vec![]], "at a new address");
}

fn limited_to(network: &str) -> Policy {
    let mut policy = policy();
    policy.discovery.networks = vec![network.parse().unwrap()];
    policy
}

#[test]
fn discovery_stays_inside_its_networks() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let channel = &mut cluster.server("r1").observation.channels[0];
    (channel.source, channel.source_uuid) = (Some(addr("192.0.2.1")), None);
    cluster.server("p").observation.downstream =
        ["10.0.0.9", "192.0.2.9", "name"].map(|host| below(host, None, None)).into();
    let (snapshot, mut policy) = (cluster.look(), limited_to("10.0.0.0/24"));
    policy.servers.insert(addr("192.0.2.5"), ServerFacts::default());
    assert_eq!(found(&snapshot, &policy), ["10.0.0.9", "192.0.2.5", "name"].map(addr));
    assert_eq!(outside_networks(&snapshot, &policy, &addr("p")), [addr("192.0.2.9")].into());
    assert_eq!(outside_networks(&snapshot, &policy, &addr("r1")), [addr("192.0.2.1")].into());
    let known = ["10.0.0.9", "192.0.2.9"].map(addr);
    assert_eq!(remembered(&known, &policy).collect::<Vec<_>>(), [&known[0]]);
}

#[test]
fn an_address_that_never_answered_is_dropped_when_the_networks_exclude_it() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("p").observation.downstream = vec![below("192.0.2.9", None, None)];
    let mut snapshot = cluster.look();
    snapshot.servers.insert(addr("192.0.2.9"), ServerState::default());
    assert!(forgotten(&snapshot, &limited_to("192.0.2.0/24")).is_empty());
    assert_eq!(forgotten(&snapshot, &limited_to("10.0.0.0/8")), [addr("192.0.2.9")]);
    let ackers = [addr("192.0.2.9")].into();
    snapshot.ledger.read = Some(Membership {
        source: addr("p"),
        acks: 1,
        ackers,
        uuids: [].into(),
        persisted_read_only: Default::default(),
        protection: None,
    });
    assert!(forgotten(&snapshot, &limited_to("10.0.0.0/8")).is_empty(), "the server may have confirmed writes");
}

/// `r1` and `r2` listen on two ports of the host `many`, and their first probes fail.
#[test]
fn listed_replicas_on_other_ports_add_no_server_at_the_default_port() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("p").observation.downstream = [2, 3].map(|number| below("many", None, Some(&uuid(number)))).into();
    let (mut snapshot, mut policy) = (cluster.look(), policy());
    let failure =
        crate::model::observation::Failure { at: snapshot.at, kind: FailureKind::Silent, message: String::new() };
    let mut silent = ServerState::default();
    silent.apply(Err(failure));
    let mut probed = Vec::new();
    for (name, port) in [("r1", 3307), ("r2", 3308)] {
        let listed = ServerAddr::new("many", port).unwrap();
        probed.push((listed.clone(), snapshot.servers.remove(&addr(name)).unwrap()));
        policy.servers.insert(listed, ServerFacts::default());
    }
    assert!(!found(&snapshot, &policy).contains(&addr("many")), "the replicas have just been listed");
    snapshot.servers.extend(policy.servers.keys().map(|listed| (listed.clone(), silent.clone())));
    assert_eq!(found(&snapshot, &policy), []);

    // The spec may name the host differently, so that the address is added. It leaves once the replicas respond.
    snapshot.servers.insert(addr("many"), silent);
    assert_eq!(forgotten(&snapshot, &policy), []);
    snapshot.servers.extend(probed);
    assert_eq!(forgotten(&snapshot, &policy), [addr("many")]);
}

#[test]
fn after_the_first_contact_only_the_subnets_of_the_members_are_followed() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("r1").observation.setup.resolved = vec!["10.0.1.1".parse().unwrap()];
    cluster.server("p").observation.downstream = vec![below("10.0.2.1", None, None)];
    let (mut snapshot, mut policy) = (cluster.look(), policy());
    let first = found(&snapshot, &policy);
    assert_eq!(first, [addr("10.0.2.1")]);
    assert!(!first_contact_is_complete(&snapshot, &first));
    let failure =
        crate::model::observation::Failure { at: snapshot.at, kind: FailureKind::Refused, message: "".into() };
    snapshot.servers.entry(addr("10.0.2.1")).or_default().apply(Err(failure));
    assert!(first_contact_is_complete(&snapshot, &found(&snapshot, &policy)));
    snapshot.end_first_contact(&policy);
    snapshot.servers.get_mut(&addr("p")).unwrap().last.as_mut().unwrap().downstream =
        ["10.0.1.9", "10.0.2.9", "10.0.3.9"].map(|host| below(host, None, None)).into();
    snapshot.rescope(&policy);
    assert_eq!(found(&snapshot, &policy), ["10.0.1.9", "10.0.2.9"].map(addr));
    assert_eq!(outside_networks(&snapshot, &policy, &addr("p")), [addr("10.0.3.9")].into());
    assert_eq!(found(&snapshot, &limited_to("10.0.3.0/24")), [addr("10.0.3.9")]);
    policy.servers.insert(addr("10.0.3.1"), ServerFacts::default());
    snapshot.rescope(&policy);
    assert!(outside_networks(&snapshot, &policy, &addr("p")).is_empty());
}

#[test]
fn name_that_is_found_later_is_admitted_only_once_a_session_has_reached_it() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.server("p").observation.downstream = vec![below("late", None, None)];
    let (mut snapshot, policy, late) = (cluster.look(), policy(), addr("late"));
    snapshot.end_first_contact(&policy);
    for (kind, is_admitted) in [(FailureKind::Address, false), (FailureKind::Credentials, true)] {
        let failure = crate::model::observation::Failure { at: snapshot.at, kind, message: String::new() };
        snapshot.servers.entry(late.clone()).or_default().apply(Err(failure));
        snapshot.rescope(&policy);
        assert_eq!(snapshot.is_unadmitted_name(&late), !is_admitted);
        assert_eq!(outside_networks(&snapshot, &policy, &addr("p")).contains(&late), !is_admitted);
    }
}
