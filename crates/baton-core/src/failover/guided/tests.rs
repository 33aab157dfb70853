//! Tests the plan of a guided recovery, and the decision about a request for one.

use super::*;
use crate::{
    failover::recovery::Phase,
    model::{
        observation::{FailureKind, Receiver, ThreadError},
        policy::PromotionRule,
        version::Version,
    },
    testing::{
        record::recovery,
        snapshot::{Cluster, addr, policy, transactions},
    },
};

fn planned(cluster: &mut Cluster, open: Option<&Recovery>, wanted: Option<&str>, gone: &[&str]) -> Plan {
    let gone: Vec<_> = gone.iter().map(|name| addr(name)).collect();
    plan(&Situation::new(&cluster.look(), &policy(), open), wanted.map(addr).as_ref(), &gone)
}

fn server<'a>(plan: &'a Plan, name: &str) -> &'a ServerPlan {
    plan.servers.iter().find(|it| it.server == addr(name)).unwrap()
}

fn fates(plan: &Plan) -> Vec<Fate> {
    plan.servers.iter().filter_map(|it| it.fate).collect()
}

fn objects(plan: &Plan, text: &str) -> bool {
    plan.objections.iter().any(|objection| objection.contains(text))
}

fn add(cluster: &mut Cluster, name: &str, set: &GtidSet) {
    let seen = &mut cluster.server(name).observation;
    seen.executed = seen.executed.union(set);
}

fn set_writable(cluster: &mut Cluster, name: &str, writable: bool) {
    let settings = &mut cluster.server(name).observation.settings;
    (settings.read_only, settings.super_read_only) = (!writable, !writable);
}

/// Returns the transactions of `p` after its first 100, up to `last`.
fn newest(last: u64) -> GtidSet {
    transactions(1, last).subtract(&transactions(1, 100))
}

/// Returns a cluster whose primary `p` is dead. Only `r1` received its last five transactions, and `r2` has written two
/// of its own.
fn diverged() -> Cluster {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.look();
    cluster.fail("p", FailureKind::Refused);
    ["r1", "r2", "r3"].into_iter().for_each(|name| cluster.lose_source(name));
    cluster.server("r1").observation.channels[0].received = transactions(1, 105);
    add(&mut cluster, "r2", &transactions(3, 2));
    cluster
}

#[test]
fn server_that_loses_the_least_is_proposed_unless_the_user_names_another() {
    let plan = planned(&mut diverged(), None, None, &["p"]);
    assert_eq!((&plan.primary, &plan.loss, &plan.objections), (&Some(addr("r1")), &transactions(3, 2), &Vec::new()));
    assert_eq!(fates(&plan), [Fate::Absent, Fate::Primary, Fate::Quarantined, Fate::Replica]);
    assert_eq!((&plan.shared, &server(&plan, "r1").unapplied), (&transactions(1, 100), &newest(105)));
    let losses: Vec<_> = plan.servers.iter().map(|it| it.loss_if_promoted).collect();
    assert_eq!(losses, [None, Some(2), Some(5), Some(7)]);
    assert_eq!(server(&plan, "r2").possibly_confirmed, transactions(3, 2));

    let plan = planned(&mut diverged(), None, Some("r2"), &["p"]);
    assert_eq!((plan.primary, plan.loss), (Some(addr("r2")), newest(105)));
    assert!(objects(&planned(&mut diverged(), None, Some("p"), &["p"]), "does not respond"));
}

#[test]
fn unreachable_server_that_may_confirm_writes_must_be_declared_gone() {
    let mut cluster = diverged();
    cluster.look();
    cluster.fail("r3", FailureKind::Silent);
    assert!(objects(&planned(&mut cluster, None, None, &[]), "p:3306 cannot be probed or fenced"));
    assert_eq!(planned(&mut cluster, None, None, &["p"]).objections, [""; 0], "r3 was a read-only replica");
    assert!(objects(&planned(&mut cluster, None, None, &["p", "r2"]), "r2:3306 still responds"));

    let open = Recovery { phase: Phase::Promoting, new_primary: Some(addr("r3")), ..recovery(7, "a", &addr("p")) };
    assert!(objects(&planned(&mut cluster, Some(&open), None, &["p"]), "r3:3306 cannot be probed or fenced"));
    let plan = planned(&mut cluster, Some(&open), None, &["p", "r3"]);
    assert_eq!((plan.objections, plan.supersedes), (Vec::new(), Some(open.record.clone())));

    // The pod of the chosen server was deleted, and only the record knows its transactions.
    cluster.snapshot.servers.remove(&addr("r3"));
    let open = Recovery { promoted_set: Some(transactions(1, 107)), ..open };
    assert!(objects(&planned(&mut cluster, Some(&open), None, &["p"]), "r3:3306 cannot be probed or fenced"));
    let plan = planned(&mut cluster, Some(&open), Some("r1"), &["p", "r3"]);
    assert_eq!((&plan.objections, server(&plan, "r3").discarded.count()), (&Vec::new(), 2));
}

#[test]
fn working_cluster_has_nothing_to_recover_until_its_primary_is_read_only() {
    let mut cluster = Cluster::primary_and_replicas(2);
    assert!(objects(&planned(&mut cluster, None, Some("r1"), &[]), "there is nothing to recover"));
    set_writable(&mut cluster, "p", false);
    let plan = planned(&mut cluster, None, None, &[]);
    assert_eq!((fates(&plan), plan.objections), (vec![Fate::Primary, Fate::Replica, Fate::Replica], Vec::new()));
}

#[test]
fn user_may_choose_the_fenced_side_of_a_split() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("r1").observation.channels[0].receiver = Receiver::Stopped;
    add(&mut cluster, "r1", &transactions(2, 3));
    add(&mut cluster, "p", &newest(102));
    assert!(objects(&planned(&mut cluster, None, None, &[]), "there is nothing to recover"));
    let plan = planned(&mut cluster, None, Some("r1"), &[]);
    assert_eq!((plan.primary, plan.loss, plan.objections), (Some(addr("r1")), newest(102), Vec::new()));
}

#[test]
fn co_primary_loses_only_what_it_cannot_receive() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.follow("p", "r1").received = GtidSet::default();
    ["p", "r1"].into_iter().for_each(|name| set_writable(&mut cluster, name, true));
    add(&mut cluster, "r1", &transactions(2, 3));
    assert!(planned(&mut cluster, None, Some("p"), &[]).loss.is_empty(), "p still replicates from r1");

    let channel = &mut cluster.server("p").observation.channels[0];
    (channel.received, channel.applier_running) = (transactions(2, 3), false);
    channel.applier_error = Some(ThreadError { code: 1062, message: String::new() });
    let plan = planned(&mut cluster, None, Some("p"), &[]);
    assert_eq!((&plan.loss, fates(&plan)), (&transactions(2, 3), vec![Fate::Primary, Fate::Quarantined]));
    assert!(plan.warnings.concat().contains(":4-9223372036854775806"), "{:?}", plan.warnings);

    cluster.fail("r1", FailureKind::Refused);
    assert!(objects(&planned(&mut cluster, None, Some("p"), &["r1"]), "the relay log has the only copy"));
}

#[test]
fn commits_that_got_no_ack_were_seen_by_no_client() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.semi_sync(1);
    ["r1", "r2"].into_iter().for_each(|name| cluster.server(name).observation.channels[0].receiver = Receiver::Stopped);
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().waiting = 2;
    let plan = planned(&mut cluster, None, Some("r1"), &[]);
    assert_eq!((&plan.loss, server(&plan, "p").possibly_confirmed.count()), (&newest(102), 0));

    // Crash recovery commits them.
    cluster.server("p").observation.semi_sync.source = None;
    set_writable(&mut cluster, "p", false);
    add(&mut cluster, "p", &newest(102));
    let mut open = recovery(7, "a", &addr("p"));
    (open.phase, open.old_primary_set) = (Phase::Fencing, Some(transactions(1, 100)));
    (open.ackers, open.wait_count, open.lossless) = (vec![addr("r1"), addr("r2")], 1, true);
    let confirmed =
        |cluster: &mut Cluster| server(&planned(cluster, Some(&open), Some("r1"), &[]), "p").possibly_confirmed.clone();
    assert!(confirmed(&mut cluster).is_empty());
    cluster.fail("r2", FailureKind::Silent);
    assert_eq!(confirmed(&mut cluster), newest(102), "r2 may have sent the ACKs");
}

#[test]
fn semi_sync_is_kept_only_if_enough_replicas_can_follow() {
    let mut cluster = diverged();
    cluster.semi_sync(1);
    let source = cluster.server("p").observation.semi_sync.source.clone();
    cluster.server("r1").observation.semi_sync.source = source;
    let plan = planned(&mut cluster, None, None, &["p"]);
    assert_eq!((plan.wait_count, plan.semi_sync_replicas), (1, [addr("r3")].into()));
    cluster.fail("r3", FailureKind::Refused);
    let plan = planned(&mut cluster, None, None, &["p"]);
    assert!(plan.wait_count == 0 && plan.warnings.concat().contains("too few replicas"), "{plan:?}");
}

#[test]
fn unfit_server_is_neither_proposed_nor_accepted() {
    let mut cluster = diverged();
    let mut policy = policy();
    policy.servers.entry(addr("r1")).or_default().promotion = Some(PromotionRule::MustNot);
    let snapshot = cluster.look();
    let situation = Situation::new(&snapshot, &policy, None);
    assert_eq!(plan(&situation, None, &[addr("p")]).primary, Some(addr("r2")));
    assert!(objects(&plan(&situation, Some(&addr("r1")), &[addr("p")]), "MustNot"));

    // The primary was restored from a backup.
    let restored = cluster.server("p");
    (restored.failure, restored.observation.executed) = (None, transactions(1, 90));
    assert!(objects(&planned(&mut cluster, None, Some("p"), &[]), "would reuse their GTIDs"));

    cluster.server("r1").observation.identity.version = Version::mariadb(10, 11, 0);
    assert!(objects(&planned(&mut cluster, None, Some("r1"), &[]), "MariaDB"));
}

#[test]
fn request_begins_on_fresh_probes_and_only_within_the_accepted_loss() {
    let (snapshot, policy) = (diverged().look(), policy());
    let situation = Situation::new(&snapshot, &policy, None);
    let request = Request {
        record: "recover".to_owned(),
        uid: "1".to_owned(),
        server: None,
        candidate: Some(addr("r1")),
        reason: "split brain".to_owned(),
        requested_by: String::new(),
        skip_hooks: false,
        seen: Default::default(),
        gone: vec![addr("p")],
        problem: None,
        switchover: None,
    };
    let refusal = |request: &Request, last| match decide(&situation, request, &transactions(3, last), 6000) {
        Decision::Refuse(reason) => reason,
        other => format!("{other:?}"),
    };
    assert_eq!(decide(&situation, &request, &transactions(3, 2), 5), Decision::Wait);
    assert!(matches!(decide(&situation, &request, &transactions(3, 2), 500), Decision::Begin(_)));
    assert!(refusal(&request, 1).starts_with("r1:3306 lacks 1 transaction beyond the accepted loss"));
    assert!(refusal(&Request { gone: Vec::new(), ..request.clone() }, 2).contains("may still confirm writes"));
    assert!(refusal(&Request { candidate: None, ..request.clone() }, 2).contains("spec.candidate"));
    assert!(refusal(&Request { server: Some(addr("r2")), ..request }, 2).starts_with("r2:3306 is not the primary"));
}
