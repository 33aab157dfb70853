//! Tests of the engine's rules for instances: housekeeping, the first semi-sync membership, making the primary
//! writable, repairs and read routing.

use std::collections::BTreeSet;

use super::*;
use crate::{
    diagnose::{
        analysis::analyse,
        readers::{ReaderInputs, readers},
    },
    failover::{
        cooldown::Past,
        recovery::Phase,
        reopen::{self, Reopening},
    },
    maintain::{housekeeping, repair, semi_sync},
    model::{
        gtid::GtidSet,
        observation::{FailureKind, ThreadError},
        policy::{InstanceRole, ReadOnlyPrimary, SemiSync, ServerFacts},
        topology::Topology,
        version::Version,
    },
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, policy, transactions},
    },
};

/// A cluster of instances with the primary `p`, for which Baton manages semi-sync.
struct Fixture {
    cluster: Cluster,
    policy: Policy,
    last: Option<Recovery>,
}

type Change = fn(&mut Fixture);

impl Fixture {
    fn new(replicas: usize) -> Self {
        let cluster = Cluster::primary_and_replicas(replicas);
        let facts = ServerFacts { pod: true, instance: Some(InstanceRole::Member), ..ServerFacts::default() };
        let servers = cluster.names().iter().map(|name| (addr(name), facts.clone())).collect();
        let mut policy = Policy { servers, semi_sync: Some(SemiSync { acks: 1, zones: 1, lowers: false }), ..policy() };
        policy.failover.read_only = ReadOnlyPrimary::Automatic;
        Self { cluster, policy, last: None }
    }

    /// Returns a cluster whose servers have all just started.
    fn started(replicas: usize) -> Self {
        let mut fixture = Self::new(replicas);
        fixture.cluster.names().to_vec().iter().for_each(|name| fixture.restart(name));
        fixture
    }

    fn seen(&mut self, name: &str) -> &mut Observation {
        &mut self.cluster.server(name).observation
    }

    fn channel(&mut self, name: &str) -> &mut Channel {
        &mut self.seen(name).channels[0]
    }

    fn restart(&mut self, name: &str) {
        let seen = self.seen(name);
        (seen.settings.read_only, seen.settings.super_read_only) = (true, true);
        for channel in &mut seen.channels {
            (channel.receiver, channel.applier_running) = (Receiver::Stopped, false);
        }
    }

    fn lag(&mut self, name: &str) {
        (self.seen(name).executed, self.channel(name).received) = (transactions(1, 90), transactions(1, 90));
    }

    fn add_errant(&mut self, name: &str) {
        self.seen(name).executed = transactions(1, 100).union(&transactions(9, 1));
    }

    fn disown(&mut self, name: &str) {
        self.policy.servers.get_mut(&addr(name)).unwrap().instance = None;
    }

    /// Makes `r2` a second writable server, as a failover that this process does not know would.
    fn promote_unnoticed(&mut self) {
        let seen = self.seen("r2");
        (seen.settings.read_only, seen.settings.super_read_only, seen.channels) = (false, false, Vec::new());
    }

    fn failed_over_from(&mut self, old: &str) {
        self.last =
            Some(Recovery { phase: Phase::Succeeded, new_primary: Some(addr("p")), ..recovery(7, "a", &addr(old)) });
    }

    fn look(&mut self) -> Snapshot {
        self.cluster.snapshot.adopt(self.policy.servers.keys());
        self.cluster.look()
    }

    /// Returns the action that the rules for instances plan for a server.
    fn action(&mut self, name: &str) -> Option<Action> {
        let (snapshot, primary) = (self.look(), addr("p"));
        let due = due(&snapshot, &self.policy, self.last.as_ref(), (&primary, snapshot.last(&primary).unwrap()));
        due.into_iter().find(|planned| planned.server == addr(name)).map(|planned| planned.action)
    }

    fn repair(&mut self) -> Vec<Action> {
        let snapshot = self.look();
        let repairs = repair::find(&snapshot, &Topology::of(&snapshot), &self.policy, self.last.as_ref());
        repairs.due.into_iter().map(|planned| planned.action).collect()
    }

    /// Persists the planned semi-sync membership, and returns its replicas.
    fn persist(&mut self) -> Option<BTreeSet<ServerAddr>> {
        let plan = semi_sync::plan(&self.look(), &self.policy);
        assert_eq!(plan.duties, []);
        self.cluster.snapshot.ledger.written.clone_from(&plan.record);
        plan.record.map(|membership| membership.ackers)
    }

    /// Returns why the primary stays read-only, or `None` if it is made writable.
    fn held(&mut self, past: &[Past]) -> Option<String> {
        self.look();
        self.cluster.advance(4000);
        let snapshot = self.look();
        match reopen::find(&snapshot, &self.policy, &analyse(&snapshot, &self.policy), past, false).unwrap() {
            Reopening::Due(_) => None,
            Reopening::Held(_, reason) => Some(reason),
        }
    }
}

fn repoint(semi_sync: Option<bool>) -> Action {
    Action::Repoint { source: addr("p"), semi_sync }
}

#[test]
fn clone_is_attached_without_semi_sync_even_to_a_read_only_primary() {
    for mut fixture in [Fixture::new(1), Fixture::started(1)] {
        fixture.seen("r1").channels.clear();
        let due = housekeeping::due(&fixture.look(), &fixture.policy, None);
        let planned = due.into_iter().find(|planned| planned.server == addr("r1"));
        assert_eq!(planned.map(|planned| planned.action), Some(repoint(Some(false))));
    }
}

#[test]
fn clone_is_attached_although_its_probes_overlap_those_of_the_primary() {
    let mut fixture = Fixture::new(1);
    fixture.seen("r1").channels.clear();
    let (snapshot, primary) = (fixture.look(), addr("p"));
    let overlapping = Observation { took_ms: 5000, ..snapshot.last(&primary).unwrap().clone() };
    let due = due(&snapshot, &fixture.policy, None, (&primary, &overlapping));
    assert_eq!(Vec::from_iter(due.into_iter().map(|planned| planned.action)), [repoint(Some(false))]);
}

#[test]
fn server_that_may_be_a_primary_or_cannot_follow_is_not_attached() {
    let changes: [Change; 10] = [
        |it| it.add_errant("r1"),
        |it| it.seen("r1").executed = transactions(1, 101),
        |it| it.seen("r1").executed = GtidSet::default(),
        |it| it.seen("r1").settings.super_read_only = false,
        |it| it.seen("r1").settings.offline_mode = true,
        |it| it.seen("r1").identity.version = Version::mysql(8, 4, 2),
        |it| it.disown("r1"),
        |it| assert!(it.policy.maintenance.insert(addr("r1"))),
        |it| it.promote_unnoticed(),
        |it| {
            it.failed_over_from("r1");
            it.policy.failover.old_primary = OldPrimary::Fence;
        },
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut fixture = Fixture::new(2);
        fixture.seen("r1").channels.clear();
        change(&mut fixture);
        assert_eq!(fixture.action("r1"), None, "change {index}");
    }
}

#[test]
fn writable_server_that_the_last_failover_replaced_holds_nothing_up() {
    let mut fixture = Fixture::new(2);
    fixture.seen("r1").channels.clear();
    fixture.promote_unnoticed();
    fixture.failed_over_from("r2");
    assert_eq!(fixture.action("r1"), Some(repoint(Some(false))));
}

#[test]
fn restarted_replica_is_started_only_toward_the_writable_primary() {
    let after = |change: Change| {
        let mut fixture = Fixture::new(2);
        fixture.restart("r1");
        change(&mut fixture);
        fixture.action("r1")
    };
    assert_eq!(after(|_| {}), Some(Action::StartReplication));
    let changes: [Change; 7] = [
        |it| it.restart("p"),
        |it| it.promote_unnoticed(),
        // A failover stops only the receiver.
        |it| it.channel("r1").applier_running = true,
        |it| (it.channel("r1").source, it.channel("r1").source_uuid) = (Some(addr("r2")), None),
        |it| it.channel("r1").heartbeats = 1,
        |it| it.channel("r1").applier_error = Some(ThreadError { code: 1062, message: String::new() }),
        |it| it.add_errant("r1"),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        assert_eq!(after(change), None, "change {index}");
    }
}

#[test]
fn restarted_replica_never_connects_to_the_former_address_of_the_primary() {
    let mut fixture = Fixture::new(1);
    fixture.restart("r1");
    fixture.channel("r1").source = Some(addr("10.0.0.9"));
    fixture.seen("r1").executed = transactions(1, 90);
    assert_eq!(fixture.action("r1"), Some(Action::StartApplier));
    fixture.channel("r1").applier_running = true;
    assert!(matches!(fixture.action("r1"), Some(Action::WaitApplied { .. })));
    assert!(!fixture.repair().contains(&Action::StartReceiver));
    fixture.seen("r1").executed = transactions(1, 100);
    assert_eq!(fixture.action("r1"), Some(repoint(Some(false))));
}

#[test]
fn replicas_change_their_account_one_at_a_time() {
    let mut fixture = Fixture::new(2);
    fixture.policy.instances.replication_user = Some("new".to_owned());
    ["r1", "r2"].into_iter().for_each(|name| fixture.channel(name).setup.user = Some("old".to_owned()));
    assert_eq!((fixture.action("r1"), fixture.action("r2")), (Some(repoint(None)), None));
    (fixture.channel("r1").setup.user, fixture.channel("r1").receiver) = (Some("new".to_owned()), Receiver::Connecting);
    assert_eq!(fixture.action("r2"), None);
    fixture.channel("r1").receiver_error =
        Some(crate::model::observation::ThreadError { code: 1045, message: String::new() });
    assert_eq!(fixture.action("r2"), None, "the primary rejects the new account");
    (fixture.channel("r1").receiver, fixture.channel("r1").receiver_error) = (Receiver::Running, None);
    assert_eq!(fixture.action("r2"), Some(repoint(None)));
    fixture.channel("r2").receiver = Receiver::Stopped;
    assert_eq!(fixture.action("r2"), None, "a stopped receiver stays stopped");
}

#[test]
fn semi_sync_is_disabled_only_on_request_and_not_on_a_primary_that_may_be_replaced() {
    let mut fixture = Fixture::new(2);
    fixture.cluster.semi_sync(1);
    assert_eq!(fixture.action("p"), None);
    fixture.policy.instances.asynchronous = true;
    assert_eq!(fixture.action("p"), Some(Action::SemiSyncSource { on: false, wait_count: 0 }));
    fixture.promote_unnoticed();
    assert_eq!(fixture.action("p"), None);
}

#[test]
fn new_cluster_becomes_writable_only_after_its_semi_sync_replicas_are_persisted() {
    let mut fixture = Fixture::started(2);
    assert!(fixture.held(&[]).unwrap().contains("waiting for semi-sync replicas"));
    assert_eq!(fixture.persist(), Some([addr("r1"), addr("r2")].into()));
    assert_eq!(fixture.held(&[]), None);
}

#[test]
fn first_membership_needs_all_servers_and_a_primary_that_has_everything() {
    let changes: [Change; 5] = [
        |it| it.cluster.fail("r2", FailureKind::Refused),
        |it| it.add_errant("r2"),
        |it| it.channel("r2").received = transactions(1, 101),
        |it| ["r1", "r2"].into_iter().for_each(|name| it.seen(name).channels.clear()),
        |it| it.disown("p"),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut fixture = Fixture::started(2);
        change(&mut fixture);
        assert_eq!(fixture.persist(), None, "change {index}");
    }
}

#[test]
fn first_membership_includes_the_replica_that_alone_has_the_last_commits() {
    for ahead in ["r1", "r2", "r3", "r4"] {
        let mut fixture = Fixture::started(4);
        ["r1", "r2", "r3", "r4"].into_iter().filter(|name| *name != ahead).for_each(|name| fixture.lag(name));
        assert!(fixture.persist().unwrap().contains(&addr(ahead)), "{ahead}");
    }
}

#[test]
fn single_instance_is_made_writable() {
    let mut fixture = Fixture::started(0);
    fixture.policy.semi_sync = None;
    assert_eq!(fixture.held(&[]), None);
    fixture.disown("p");
    assert_eq!(analyse(&fixture.look(), &fixture.policy), []);
}

#[test]
fn instance_is_made_writable_after_every_restart_but_never_without_the_proof() {
    let past = |phase| {
        [Past { name: "shop-3".into(), phase, age_ms: 10, acknowledged: false, made: None, old: None, reopened: true }]
    };
    let mut fixture = Fixture::started(2);
    fixture.persist().unwrap();
    assert_eq!(fixture.held(&past(Phase::Succeeded)), None);
    assert!(fixture.held(&past(Phase::Failed)).unwrap().contains("has just failed"));
    fixture.channel("r1").received = transactions(1, 101);
    assert!(fixture.held(&[]).unwrap().contains("transactions that the primary lacks"));
    fixture.policy.maintenance.insert(addr("p"));
    assert!(fixture.held(&[]).unwrap().contains("under maintenance"));
}

#[test]
fn instances_are_repaired_without_the_spec_asking_unless_the_primary_may_be_replaced() {
    let after = |change: Change| {
        let mut fixture = Fixture::new(2);
        fixture.channel("r1").receiver = Receiver::Stopped;
        change(&mut fixture);
        fixture.repair()
    };
    assert_eq!(after(|_| {}), [Action::StartReceiver]);
    assert_eq!(after(|it| it.disown("r1")), []);
    assert_eq!(after(Fixture::promote_unnoticed), []);
}

#[test]
fn instance_that_replicates_from_another_replica_is_moved_to_the_primary() {
    let mut fixture = Fixture::new(2);
    fixture.seen("r2").channels.clear();
    fixture.cluster.follow("r2", "r1");
    assert_eq!(fixture.repair(), [repoint(None)]);
}

#[test]
fn joining_or_leaving_instance_serves_no_reads() {
    let mut fixture = Fixture::new(2);
    fixture.policy.servers.get_mut(&addr("r2")).unwrap().instance = Some(InstanceRole::JoiningOrLeaving);
    let (snapshot, policy) = (&fixture.look(), &fixture.policy);
    let inputs = ReaderInputs { snapshot, topology: &Topology::of(snapshot), policy, quarantined: &[], moving: false };
    assert_eq!(readers(&inputs, Some(&[addr("r1"), addr("r2")].into())), Some([addr("r1")].into()));
}

#[test]
fn relay_log_is_discarded_after_a_power_loss_only_if_the_primary_has_all_of_it() {
    let action = |in_doubt: bool, received: u64| {
        let mut fixture = Fixture::started(1);
        fixture.seen("r1").setup.relay_log_in_doubt = in_doubt;
        let channel = fixture.channel("r1");
        (channel.heartbeats, channel.received) = (0, transactions(1, received));
        fixture.action("r1")
    };
    assert_eq!([action(true, 100), action(true, 101), action(false, 100)], [Some(Action::DiscardRelayLog), None, None]);
}

#[test]
fn restarted_primary_relies_on_its_own_volume_after_thirty_seconds() {
    let silent: Change = |fixture| fixture.cluster.fail("r2", FailureKind::Refused);
    let errant: Change = |fixture| fixture.add_errant("r2");
    let ahead: Change = |fixture| {
        fixture.seen("r2").executed = transactions(1, 101);
        fixture.look();
        fixture.cluster.fail("r2", FailureKind::Refused);
    };
    let other_volume: Change = |fixture| {
        fixture.cluster.snapshot.ledger.written.as_mut().unwrap().uuids.insert(addr("p"), "other".to_owned());
        fixture.cluster.fail("r2", FailureKind::Refused);
    };
    for (change, opens) in [(silent, true), (errant, true), (ahead, false), (other_volume, false)] {
        let mut fixture = Fixture::started(2);
        fixture.seen("p").settings.durable_commits = true;
        fixture.persist().unwrap();
        change(&mut fixture);
        assert!(fixture.held(&[]).is_some());
        fixture.cluster.advance(30_000);
        assert_eq!(fixture.held(&[]).is_none(), opens);
    }
}
