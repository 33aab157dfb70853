//! Tests that the rendered status is complete, and that it changes only when the cluster's state does.

use super::*;
use crate::{
    controllers::model::probed_servers,
    core::{
        model::{id::ServerAddr, policy::PromotionRule, topology::Role},
        report::{readiness::Readiness, status::AnalysisView},
    },
};

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

fn server_view(text: &str, role: Role) -> ServerView {
    ServerView {
        addr: addr(text),
        discovered: false,
        role,
        source: (role == Role::Replica).then(|| addr("db-1:3306")),
        version: Some("9.7.4".to_owned()),
        promotion: PromotionRule::Neutral,
        alias: (role == Role::Replica).then(|| "blue".to_owned()),
        environment: (role == Role::Replica).then(|| "production".to_owned()),
        zone: Some("a".to_owned()),
        region: None,
        state: Reachability::Answering,
        writable: role == Role::Primary,
        not_replicating: false,
        maintenance: false,
        rebuilding: false,
        tls: false,
        problems: Vec::new(),
    }
}

pub(crate) fn view() -> ClusterView {
    let yes = |reason, message: &str| ConditionValue::new(Some(true), reason, message);
    ClusterView {
        expected_failover_s: None,
        name: None,
        domain: None,
        primary: Some(addr("db-1:3306")),
        epoch: Epoch(3),
        binlog_readers: std::collections::BTreeSet::new(),
        workload: None,
        tls_verified: yes("Verified", "certificates are checked"),
        servers: vec![server_view("db-1:3306", Role::Primary), server_view("db-2:3306", Role::Replica)],
        quarantined: Vec::new(),
        unjudged: std::collections::BTreeSet::new(),
        analyses: vec![AnalysisView {
            code: "ReplicaLags".to_owned(),
            server: addr("db-2:3306"),
            message: "it lags".to_owned(),
        }],
        held_back: None,
        readiness: Readiness {
            ready: true,
            reason: Reason::Ready,
            message: "db-2:3306 would be promoted".to_owned(),
            would_promote: Some(addr("db-2:3306")),
            lost: None,
            candidates: Vec::new(),
        },
        writable: yes("Writable", "db-1:3306 accepts writes"),
        replicating: yes("Replicating", ""),
        durable: ConditionValue::new(Some(false), "Asynchronous", "a write is acknowledged before a replica has it"),
        ready: yes("Ready", ""),
        paused: ConditionValue::new(Some(false), "Active", ""),
        recovering: None,
        warnings: Vec::new(),
        writer: None,
        readers: None,
    }
}

pub(crate) fn shown() -> StatusInput {
    StatusInput {
        generation: Some(2),
        cluster_name: "shop".to_owned(),
        domain: None,
        view: Some(view()),
        instructions: BTreeMap::new(),
        exports: BTreeMap::new(),
        last_failover: None,
        last_switchover: None,
        problem: None,
        routing: None,
        routes: None,
    }
}

fn condition<'a>(status: &'a MysqlClusterStatus, type_: &str) -> (&'a str, &'a str) {
    let found = status.conditions.iter().find(|condition| condition.type_ == type_).unwrap();
    (&found.status, &found.reason)
}

#[test]
fn rendered_status_matches_the_snapshot() {
    insta::assert_yaml_snapshot!(render(&shown(), &MysqlClusterStatus::default(), at(0)));
}

#[test]
fn queried_name_and_domain_are_rendered_and_the_spec_domain_takes_precedence() {
    let queried = ClusterView { name: Some("told".to_owned()), domain: Some("told.example".to_owned()), ..view() };
    let queried = StatusInput { view: Some(queried), ..shown() };
    let status = render(&queried, &MysqlClusterStatus::default(), at(0));
    assert_eq!((status.cluster_name.as_deref(), status.domain.as_deref()), (Some("told"), Some("told.example")));
    let given = StatusInput { domain: Some("given.example".to_owned()), ..queried.clone() };
    assert_eq!(render(&given, &status, at(1)).domain.as_deref(), Some("given.example"));
    let without_view = StatusInput { view: None, ..queried };
    assert_eq!(
        render(&without_view, &status, at(1)).domain.as_deref(),
        Some("told.example"),
        "the stored domain is kept"
    );
}

#[test]
fn server_that_is_down_after_a_restart_keeps_its_version() {
    let before = render(&shown(), &MysqlClusterStatus::default(), at(0));
    let mut restarted = view();
    restarted.servers.iter_mut().for_each(|server| server.version = None);
    let after = render(&StatusInput { view: Some(restarted), ..shown() }, &before, at(1));
    assert!(!probed_servers(&before).is_empty());
    assert_eq!(probed_servers(&after), probed_servers(&before));
}

#[test]
fn unchanged_state_renders_an_equal_status() {
    let first = render(&shown(), &MysqlClusterStatus::default(), at(1));
    let later = render(&shown(), &first, at(1000));
    assert_eq!(first, later);
}

#[test]
fn problem_after_a_pause_does_not_have_the_age_of_the_pause() {
    let (mut input, mut status) = (shown(), MysqlClusterStatus::default());
    for (second, reason, since) in
        [(1, Reason::Paused, 1), (2, Reason::Paused, 1), (3, Reason::NoCandidate, 3), (4, Reason::CannotFence, 3)]
    {
        let readiness = &mut input.view.as_mut().unwrap().readiness;
        (readiness.ready, readiness.reason) = (false, reason);
        status = render(&input, &status, at(second));
        let found = status.conditions.iter().find(|it| it.type_ == "FailoverReady").unwrap();
        assert_eq!(found.last_transition_time.0, at(since), "{reason:?}");
    }
}

#[test]
fn status_keeps_the_time_at_which_durability_was_lost() {
    let (mut input, mut status) = (shown(), MysqlClusterStatus::default());
    let steps = [(1, false, None), (2, true, None), (3, false, Some(3)), (4, false, Some(3)), (5, true, None)];
    for (second, is_durable, until) in steps {
        input.view.as_mut().unwrap().durable.value = Some(is_durable);
        status = render(&input, &status, at(second));
        assert_eq!(status.durable_until, until.map(at).map(Time), "{second}");
    }
}

#[test]
fn last_failover_time_counts_only_failovers_that_promoted_a_server() {
    let mut status = MysqlClusterStatus::default();
    for (second, phase, is_switchover, expected) in [
        (1, "Succeeded", true, None),
        (2, "Refused", true, None),
        (3, "Writable", false, Some(3)),
        (4, "Succeeded", true, Some(3)),
        (5, "Failed", false, Some(3)),
        (6, "Succeeded", false, Some(6)),
    ] {
        let (record, time) = (format!("shop-{second}"), Time(at(second)));
        let last = FailoverSummary { record, time, phase: phase.to_owned(), from: None, to: None };
        let last_switchover = is_switchover.then(|| last.clone());
        status = render(&StatusInput { last_failover: Some(last), last_switchover, ..shown() }, &status, at(second));
        assert_eq!(status.last_failover_time, expected.map(at).map(Time), "{second}");
    }
}

#[test]
fn epoch_never_decreases() {
    let mut previous = render(&shown(), &MysqlClusterStatus::default(), at(1));
    previous.epoch = Some(9);
    assert_eq!(render(&shown(), &previous, at(2)).epoch, Some(9));
}

#[test]
fn analysis_keeps_its_start_time_while_it_lasts() {
    let first = render(&shown(), &MysqlClusterStatus::default(), at(1));
    let mut reworded = shown();
    reworded.view.as_mut().unwrap().analyses[0].message = "it lags more".to_owned();
    let second = render(&reworded, &first, at(2));
    assert_eq!(second.analyses[0].since.0, at(1));
    let mut gone = shown();
    gone.view.as_mut().unwrap().analyses.clear();
    let third = render(&gone, &second, at(3));
    assert_eq!(render(&shown(), &third, at(4)).analyses[0].since.0, at(4));
}

#[test]
fn spec_problem_sets_stalled_and_keeps_the_observed_conditions() {
    let first = render(&shown(), &MysqlClusterStatus::default(), at(1));
    let problem = Problem { category: "SecretMissing".to_owned(), message: "secret s is missing".to_owned() };
    let stalled = render(&StatusInput { problem: Some(problem.clone()), ..shown() }, &first, at(2));
    assert_eq!(condition(&stalled, "Stalled"), ("True", "SecretMissing"));
    assert_eq!(condition(&stalled, "Ready"), ("False", "SecretMissing"));
    assert_eq!(condition(&stalled, "Writable"), ("True", "Writable"));
    let never_served = StatusInput { view: None, problem: Some(problem), ..shown() };
    let refused = render(&never_served, &MysqlClusterStatus::default(), at(3));
    assert_eq!(condition(&refused, "FailoverReady"), ("False", "SecretMissing"));
    assert_eq!(condition(&refused, "Writable"), ("Unknown", "NotServed"));
    assert_eq!(condition(&refused, "Reconciling"), ("False", "NotServed"));
}

#[test]
fn a_warning_is_a_condition_until_its_cause_is_gone() {
    let warnings = vec![ConditionValue::new(Some(true), "PortNotApplied", "spec.port is 3307")];
    let warned = StatusInput { view: Some(ClusterView { warnings, ..view() }), ..shown() };
    let first = render(&warned, &MysqlClusterStatus::default(), at(1));
    assert_eq!(condition(&first, "SpecWarning"), ("True", "PortNotApplied"));
    assert_eq!(condition(&first, "Stalled"), ("False", "Served"));
    assert_eq!(render(&warned, &first, at(2)), first);
    assert_eq!(render(&shown(), &first, at(3)), render(&shown(), &MysqlClusterStatus::default(), at(1)));
}

#[test]
fn running_recovery_sets_the_reconciling_condition() {
    let mut shown = shown();
    shown.view.as_mut().unwrap().recovering = Some(Epoch(4));
    let status = render(&shown, &MysqlClusterStatus::default(), at(1));
    assert_eq!(condition(&status, "Reconciling"), ("True", "Recovering"));
}

#[test]
fn stale_summary_does_not_replace_a_newer_last_failover() {
    let summary = |record: &str, second| FailoverSummary {
        record: record.to_owned(),
        time: Time(at(second)),
        phase: "Fencing".to_owned(),
        from: None,
        to: None,
    };
    let previous = MysqlClusterStatus { last_failover: Some(summary("shop-4", 10)), ..MysqlClusterStatus::default() };
    let stale = StatusInput { last_failover: Some(summary("shop-3", 5)), ..shown() };
    assert_eq!(render(&stale, &previous, at(11)).last_failover.unwrap().record, "shop-4");
    let newer = StatusInput { last_failover: Some(summary("shop-5", 20)), ..shown() };
    assert_eq!(render(&newer, &previous, at(21)).last_failover.unwrap().record, "shop-5");
}
