//! The rules of `durability.mode: Auto`. Each check returns whether its rule is in effect, and `make mutations` also runs it
//! without that rule.

use baton_core::{
    diagnose::analysis::analyse,
    failover::{
        recovery::{
            Cause, SWITCHOVER, Switchover,
            machine::{Event, Gate, Machine},
        },
        reopen::{self, Reopening},
    },
    maintain::semi_sync::{Plan, plan},
    model::{
        action::Action,
        durability::Durability,
        id::Epoch,
        membership::Membership,
        observation::{FailureKind, SchemaGrant, SemiSyncSource},
        policy::{Policy, ReadOnlyPrimary, SemiSync},
        protection::{Found, Protection},
        version::Flavor,
    },
    report::readiness::assess,
    rules::Rule,
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, policy, transactions},
    },
};

macro_rules! cases {
    ($($rule:ident: $check:ident,)*) => {
        /// Each rule with the name of its check, and the check.
        pub const CASES: &[(Rule, &str, fn() -> bool)] =
            &[$((Rule::$rule, concat!("protection::", stringify!($check)), $check),)*];
    };
}

cases! {
    ProofFirst: primary_that_is_alone_is_not_replaced,
    AloneFirst: lowering_is_recorded_first,
    RaisedFirst: protection_waits_for_earlier_commits,
    RestartsClosed: protection_waits_for_the_persisted_setting,
    OffExpires: protection_waits_for_earlier_statements,
    ProbeDisproves: primary_without_semi_sync_is_alone,
    SetHasEpoch: membership_ends_with_its_epoch,
    SetDecides: recovery_needs_the_membership_that_it_saw,
    CopiedFirst: member_counts_until_it_is_copied,
    SilentCounts: silent_member_counts_while_the_primary_may_live,
    BootsWithAcks: member_that_may_boot_with_acks_stays,
    SwitchoverProof: switchover_does_not_replace_a_dead_primary_without_proof,
    UnseenShutdown: unseen_restart_may_have_confirmed_commits,
    KeepsLossless: lossless_settings_of_the_user_are_kept,
    UnsyncedIsLost: unsynced_replica_may_lose_writes_with_its_host,
    LossIsBounded: old_transactions_are_not_lost,
}

#[test]
fn every_rule_is_in_effect() {
    let broken: Vec<_> = CASES.iter().filter(|(_, _, holds)| !holds()).map(|(_, name, _)| name).collect();
    assert!(broken.is_empty(), "{broken:?}");
}

fn auto() -> Policy {
    Policy { auto: true, semi_sync: Some(SemiSync::AUTO), ..policy() }
}

fn membership(replicas: usize, protected: bool) -> Membership {
    Membership {
        source: addr("p"),
        acks: 1,
        ackers: (1..=replicas).map(|number| addr(&format!("r{number}"))).collect(),
        uuids: [].into(),
        protection: Some(Protection { epoch: Epoch(0), revision: 3, protected, found: Found::default() }),
        persisted_read_only: [].into(),
    }
}

/// Returns a probed cluster with lossless semi-sync, whose replicas are all members.
fn cluster(replicas: usize, protected: bool) -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(replicas);
    cluster.semi_sync(1);
    cluster.snapshot.ledger.written = Some(membership(replicas, protected));
    cluster.look();
    cluster
}

fn source(cluster: &mut Cluster) -> &mut SemiSyncSource {
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap()
}

fn probe(cluster: &mut Cluster, times: usize) -> Plan {
    (0..times).for_each(|_| drop(cluster.look()));
    plan(&cluster.snapshot, &auto())
}

fn records(plan: &Plan) -> Option<bool> {
    Some(plan.record.as_ref()?.protection.as_ref()?.protected)
}

fn lowers(plan: &Plan) -> bool {
    plan.duties.iter().any(|duty| duty.action == Action::LowerSemiSync)
}

fn primary_that_is_alone_is_not_replaced() -> bool {
    let is_ready = |protected| assess(&cluster(2, protected).look(), Some(&addr("p")), &auto(), None).ready;
    is_ready(true) && !is_ready(false)
}

fn lowering_is_recorded_first() -> bool {
    let mut cluster = cluster(1, true);
    cluster.fail("r1", FailureKind::Refused);
    source(&mut cluster).clients = 0;
    let first = probe(&mut cluster, 2);
    cluster.snapshot.ledger.written.clone_from(&first.record);
    records(&first) == Some(false) && !lowers(&first) && lowers(&probe(&mut cluster, 1))
}

#[test]
fn replica_that_fails_after_the_last_probe_of_the_primary_lowers_nothing() {
    let mut cluster = cluster(1, true);
    source(&mut cluster).clients = 0;
    cluster.look();
    cluster.lose_source("r1");
    cluster.advance(10);
    cluster.look_at("r1");
    assert_eq!(records(&plan(&cluster.snapshot, &auto())), None);
    assert_eq!(records(&probe(&mut cluster, 1)), Some(false));
}

#[test]
fn silent_replica_lowers_the_protection_of_an_idle_primary_but_not_of_one_that_gets_acks() {
    for is_idle in [true, false] {
        let mut cluster = cluster(1, true);
        cluster.fail("r1", FailureKind::Silent);
        assert_eq!(records(&probe(&mut cluster, 2)).filter(|protected| !protected), None);
        for second in 1..=6 {
            cluster.server("p").observation.executed = transactions(1, if is_idle { 100 } else { 100 + second });
            cluster.advance(1000);
            cluster.look();
        }
        assert_eq!(records(&probe(&mut cluster, 1)) == Some(false), is_idle);
    }
}

#[test]
fn pause_does_not_stop_the_lowering() {
    let mut cluster = cluster(1, false);
    cluster.fail("r1", FailureKind::Refused);
    source(&mut cluster).clients = 0;
    probe(&mut cluster, 2);
    assert!(lowers(&plan(&cluster.snapshot, &Policy { paused: true, ..auto() })));
}

fn protection_waits_for_earlier_commits() -> bool {
    let mut cluster = cluster(1, false);
    cluster.server("p").observation.executed = transactions(1, 110);
    let early = records(&probe(&mut cluster, 3));
    cluster.server("r1").observation.channels[0].received = transactions(1, 110);
    early != Some(true) && records(&probe(&mut cluster, 1)) == Some(true)
}

fn protection_waits_for_the_persisted_setting() -> bool {
    let mut cluster = cluster(1, false);
    cluster.server("p").observation.setup.may_persist_read_only = true;
    let early = records(&probe(&mut cluster, 3));
    let uuid = cluster.server("p").observation.identity.uuid.clone();
    cluster.snapshot.ledger.progress.persisted.insert(uuid, true);
    early != Some(true) && records(&probe(&mut cluster, 1)) == Some(true)
}

fn protection_waits_for_earlier_statements() -> bool {
    let mut cluster = cluster(1, false);
    cluster.snapshot.ledger.progress.may_lower_until(cluster.snapshot.at.plus_ms(3000));
    let early = records(&probe(&mut cluster, 3));
    cluster.advance(3000);
    early != Some(true) && records(&probe(&mut cluster, 3)) == Some(true)
}

fn primary_without_semi_sync_is_alone() -> bool {
    let mut cluster = cluster(1, true);
    source(&mut cluster).enabled = false;
    cluster.look();
    source(&mut cluster).enabled = true;
    cluster.look().protects(&addr("p")).is_none()
}

fn membership_ends_with_its_epoch() -> bool {
    let known = membership(1, true);
    let applies = |epoch| known.protects(&addr("p"), epoch).is_some() || known.may_be_stored_in(epoch);
    applies(Epoch(0)) && !applies(Epoch(1))
}

fn recovery_needs_the_membership_that_it_saw() -> bool {
    let starts = |revision| {
        let mut record = recovery(1, "a", &addr("p"));
        record.revision = Some(revision);
        record.carry_protection(Some(&mut membership(1, true)), Epoch(0)).is_ok()
    };
    starts(3) && !starts(2)
}

fn counts(cluster: &Cluster, name: &str) -> bool {
    Durability::found(&cluster.snapshot, &addr("p")).ackers.contains(&addr(name))
}

/// Returns a cluster whose primary no longer lists the failed member `r2`.
fn without_r2(kind: FailureKind, written: u64) -> Cluster {
    let mut cluster = cluster(2, true);
    cluster.fail("r2", kind);
    source(&mut cluster).clients = 1;
    cluster.server("p").observation.executed = transactions(1, written);
    probe(&mut cluster, 3);
    cluster
}

fn member_counts_until_it_is_copied() -> bool {
    counts(&without_r2(FailureKind::Refused, 110), "r2") && !counts(&without_r2(FailureKind::Refused, 100), "r2")
}

fn silent_member_counts_while_the_primary_may_live() -> bool {
    let counts_after = |kind| {
        let mut cluster = without_r2(FailureKind::Silent, 100);
        cluster.fail("p", kind);
        probe(&mut cluster, 2);
        counts(&cluster, "r2")
    };
    counts_after(FailureKind::Silent) && !counts_after(FailureKind::Refused)
}

/// Otherwise it could boot behind a partition, and send ACKs to a primary that was replaced without it.
fn member_that_may_boot_with_acks_stays() -> bool {
    let counts_when_silent = |had_acks: bool| {
        let mut cluster = without_r2(FailureKind::Refused, 100);
        let protection = cluster.snapshot.ledger.written.as_mut().unwrap().protection.as_mut().unwrap();
        protection.found.ackers.extend(had_acks.then(|| addr("r2")));
        if let Some(planned) = probe(&mut cluster, 1).record {
            cluster.snapshot.ledger.written = Some(planned);
        }
        cluster.fail("p", FailureKind::Silent);
        probe(&mut cluster, 2);
        assert!(!counts(&cluster, "r2"), "it blocks no failover while its host refuses connections");
        cluster.fail("r2", FailureKind::Silent);
        probe(&mut cluster, 2);
        counts(&cluster, "r2")
    };
    counts_when_silent(true) && !counts_when_silent(false)
}

fn switchover_does_not_replace_a_dead_primary_without_proof() -> bool {
    let goes_on = |protected| {
        let snapshot = cluster(2, protected).look();
        let cause = Cause { analysis: SWITCHOVER.to_owned(), server: addr("p"), reason: String::new() };
        let mut machine = Machine::new(&snapshot, &auto(), cause, Epoch(1), "a", snapshot.at);
        let (name, uid, requested_by) = Default::default();
        let switchover = Switchover { name, uid, max_block_ms: 1000, requested_by };
        (machine.record_mut().candidate, machine.record_mut().switchover) = (Some(addr("r1")), Some(switchover));
        let gate = Gate { now: snapshot.at, leader_until: snapshot.at.plus_ms(3000) };
        machine.step(gate, Event::Start);
        machine.note_primary_dead();
        machine.step(gate, Event::Begun(Ok(())));
        !machine.record().message.contains("may have confirmed commits")
    };
    goes_on(true) && !goes_on(false)
}

/// A clean shutdown confirms the commits that wait (M1). The manager of an instance prevents that.
fn unseen_restart_may_have_confirmed_commits() -> bool {
    let is_doubted = |kind, is_instance: bool| {
        let mut cluster = cluster(2, true);
        cluster.snapshot.scope.instances.extend(is_instance.then(|| addr("p")));
        cluster.fail("p", kind);
        probe(&mut cluster, 5);
        cluster.snapshot.follow(Some(addr("r1")));
        let old = cluster.server("p");
        (old.failure, old.observation.settings.read_only) = (None, true);
        cluster.look_at("p");
        cluster.snapshot.servers[&addr("p")].loose
    };
    is_doubted(FailureKind::Silent, false)
        && !is_doubted(FailureKind::Silent, true)
        && !is_doubted(FailureKind::Refused, false)
}

#[test]
fn replicas_that_cannot_send_acks_leave_room_for_one_that_can() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.semi_sync(1);
    for name in ["r1", "r2", "r3"] {
        let replica = &mut cluster.server(name).observation.semi_sync;
        (replica.replica_enabled, replica.replica_active) = (Some(false), false);
    }
    let r1 = &mut cluster.server("r1").observation;
    (r1.semi_sync.replica_enabled, r1.setup.missing_schemas) = (None, [SchemaGrant::Plugins].into());
    cluster.server("r2").observation.setup.restart_risk = Some("the channel stores no password".to_owned());
    assert!(probe(&mut cluster, 2).record.unwrap().ackers.contains(&addr("r3")));
}

/// Restarts the primary of a pair read-only, after `prepare` and before `change`. Checks whether Baton makes it writable.
fn reopens(prepare: fn(&mut Cluster), change: fn(&mut Cluster)) -> bool {
    let mut policy = auto();
    policy.failover.read_only = ReadOnlyPrimary::AfterRestart;
    let mut cluster = cluster(1, false);
    prepare(&mut cluster);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    probe(&mut cluster, 2);
    let primary = cluster.server("p");
    let settings = &mut primary.observation.settings;
    (primary.failure, settings.offline_mode, settings.read_only, settings.super_read_only) = (None, false, true, true);
    change(&mut cluster);
    for _ in 0..5 {
        cluster.advance(1000);
        cluster.look();
    }
    let found = reopen::find(&cluster.snapshot, &policy, &analyse(&cluster.snapshot, &policy), &[], false);
    matches!(found, Some(Reopening::Due(_)))
}

#[test]
fn primary_is_reopened_after_a_shutdown_behind_offline_mode_but_not_after_read_only() {
    assert!(reopens(|cluster| cluster.server("p").observation.settings.offline_mode = true, |_| {}));
    assert!(!reopens(|cluster| cluster.server("p").observation.settings.read_only = true, |_| {}));
}

#[test]
fn unsynced_mariadb_is_reopened_once_all_replicas_show_that_it_has_lost_nothing() {
    let mariadb = |cluster: &mut Cluster| {
        for name in ["p", "r1"] {
            let seen = &mut cluster.server(name).observation;
            (seen.identity.version.flavor, seen.settings.durable_commits) = (Flavor::MariaDb, false);
        }
    };
    assert!(reopens(mariadb, |_| {}));
    assert!(!reopens(mariadb, |cluster| cluster.fail("r1", FailureKind::Refused)));
    assert!(!reopens(mariadb, |cluster| cluster.server("r1").observation.channels[0].received = transactions(1, 110)));
}

fn lossless_settings_of_the_user_are_kept() -> bool {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.semi_sync(2);
    let mut policy = auto();
    policy.adapt_to(&cluster.look());
    policy.semi_sync == Some(SemiSync { acks: 2, zones: 1, lowers: false })
}

fn unsynced_replica_may_lose_writes_with_its_host() -> bool {
    let has_lost = |kind| {
        let mut cluster = cluster(2, true);
        cluster.server("r1").observation.setup.loses_writes_with_host = true;
        cluster.look();
        cluster.fail("r1", kind);
        probe(&mut cluster, 5);
        cluster.server("r1").failure = None;
        cluster.server("r1").observation.channels[0].received = transactions(1, 0);
        cluster.look_at("r1");
        cluster.snapshot.servers[&addr("r1")].forgot.is_some()
    };
    has_lost(FailureKind::Silent) && !has_lost(FailureKind::Refused)
}

fn old_transactions_are_not_lost() -> bool {
    let begins_after = |ms| {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.server("r2").observation.settings.log_bin = false;
        cluster.lose_source("r1");
        cluster.look();
        cluster.server("p").observation.executed = transactions(1, 110);
        cluster.advance(2000);
        cluster.look();
        cluster.advance(ms);
        assess(&cluster.look(), Some(&addr("p")), &policy(), None).begins()
    };
    begins_after(5000) && !begins_after(11_000)
}
