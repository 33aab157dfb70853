//! Tests of the status that is rendered for example clusters.

use super::*;
use crate::facts::{Desired, History};
use baton_core::{
    diagnose::analysis::analyse,
    model::{
        id::Epoch,
        observation::{FailureKind, Receiver},
    },
    report::readiness,
    testing::snapshot::{Cluster, addr, policy, transactions},
};

fn status(snapshot: &Snapshot, policy: &Policy) -> ClusterView {
    let desired = Desired::new(policy.clone(), None, Epoch(1));
    let facts = Facts {
        desired: &desired,
        history: &History::default(),
        epoch: Epoch(1),
        opening: false,
        request: None,
        recovering: None,
        relocations: &[],
        readers: None,
    };
    let readiness = readiness::assess(snapshot, snapshot.primary.as_ref(), policy, None);
    view(snapshot, &facts, &Topology::of(snapshot), &analyse(snapshot, policy), readiness)
}

#[test]
fn status_does_not_change_with_time_or_transactions() {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.server("r1").observation.settings.net_timeout_s = 3600;
    cluster.server("r2").observation.channels[0].applier_running = false;
    cluster.look();
    cluster.fail("r3", FailureKind::Silent);
    cluster.look();
    let mut first = None;
    for last in 101..110 {
        cluster.server("p").observation.executed = transactions(1, last);
        cluster.server("r1").observation.executed = transactions(1, last - 1);
        for name in ["r1", "r2"] {
            let seen = &mut cluster.server(name).observation;
            seen.channels[0].received = transactions(1, last - 1);
            seen.channels[0].seconds_behind = Some(last % 2);
        }
        cluster.advance(990);
        let view = status(&cluster.look(), &policy());
        assert_eq!(*first.get_or_insert(view.clone()), view, "{last}");
    }
    let messages: Vec<_> = first.unwrap().analyses.into_iter().map(|one| one.message).collect();
    let settings = "A replica's settings would delay detecting a failed source, or reconnecting to it \
                    (r1:3306 has a replica_net_timeout of 3600 s)";
    assert_eq!(messages, [settings], "the message names the setting");
}

#[test]
fn cluster_with_a_split_brain_is_not_ready() {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.look();
    cluster.snapshot.primary = Some(addr("p"));
    cluster.server("p").observation.executed = transactions(1, 105);
    let other = &mut cluster.server("r1").observation;
    (other.settings.read_only, other.settings.super_read_only) = (false, false);
    other.channels.clear();
    other.executed = other.executed.union(&transactions(2, 3));
    cluster.look();
    cluster.advance(1000);
    let ready = status(&cluster.look(), &policy()).ready;
    assert_eq!((ready.value, ready.reason), (Some(false), "SplitBrainSuspected"), "{ready:?}");
}

#[test]
fn expected_failover_time_grows_while_the_candidate_applies_nothing() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.look();
    cluster.server("p").observation.executed = transactions(1, 101);
    cluster.server("r1").observation.channels[0].received = transactions(1, 101);
    let expected = [(); 3].map(|()| {
        cluster.advance(1000);
        status(&cluster.look(), &policy()).expected_failover_s
    });
    assert_eq!(expected, [1, 2, 3].map(Some));
}

#[test]
fn status_reports_why_the_primary_rejects_batons_connection() {
    let view = |kind| {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.look();
        cluster.fail("p", kind);
        status(&cluster.look(), &policy())
    };
    let (rejected, silent) = (view(FailureKind::Tls), view(FailureKind::Silent).ready.reason);
    assert_eq!(
        (rejected.ready.value, rejected.ready.reason, rejected.writable.value),
        (Some(false), "TlsMismatch", None)
    );
    assert!(rejected.ready.message.contains("check spec.tls") && silent == "Unreachable", "{}", rejected.ready.message);
}

#[test]
fn cluster_name_and_domain_from_the_primary_are_shown_only_if_valid() {
    let mut cluster = Cluster::primary_and_replicas(1);
    let facts = &mut cluster.server("p").observation.facts;
    (facts.cluster_name, facts.domain) = (Some("shop".to_owned()), Some("shop.example".to_owned()));
    (facts.server_alias, facts.zone) = (Some("blue".to_owned()), Some("a".to_owned()));
    let view = status(&cluster.look(), &policy());
    assert_eq!((view.name.as_deref(), view.domain.as_deref()), (Some("shop"), Some("shop.example")));
    assert_eq!((view.servers[0].alias.as_deref(), view.servers[0].zone.as_deref()), (Some("blue"), Some("a")));
    let facts = &mut cluster.server("p").observation.facts;
    (facts.cluster_name, facts.domain) = (Some("$(id)".to_owned()), Some("<b>".to_owned()));
    let view = status(&cluster.look(), &policy());
    assert_eq!((view.name, view.domain), (None, None));
}

#[test]
fn unfinished_record_is_reported_as_a_running_recovery() {
    let (snapshot, policy) = (Cluster::primary_and_replicas(1).look(), policy());
    let desired = Desired::new(policy.clone(), None, Epoch(7));
    let history = History { unfinished: Some("shop-7".to_owned()), ..History::default() };
    let facts = Facts {
        desired: &desired,
        history: &history,
        epoch: Epoch(7),
        opening: false,
        request: None,
        recovering: None,
        relocations: &[],
        readers: None,
    };
    let readiness = readiness::assess(&snapshot, None, &policy, None);
    let view = view(&snapshot, &facts, &Topology::of(&snapshot), &[], readiness);
    assert_eq!(view.recovering, Some(Epoch(7)), "a recovery of another process counts as running");
}

#[test]
fn writable_is_false_until_promotion_even_if_the_old_primary_is_alive() {
    let (snapshot, policy) = (Cluster::primary_and_replicas(1).look(), policy());
    let desired = Desired::new(policy.clone(), None, Epoch(7));
    let mut record = baton_core::testing::record::recovery(7, "baton-0", &addr("p"));
    let history = History::default();
    let writable = |record: &Recovery| {
        let epoch = Epoch(7);
        let recovering = Some(record);
        let facts = Facts {
            desired: &desired,
            history: &history,
            epoch,
            opening: false,
            request: None,
            recovering,
            relocations: &[],
            readers: None,
        };
        let readiness = readiness::assess(&snapshot, None, &policy, None);
        view(&snapshot, &facts, &Topology::of(&snapshot), &[], readiness).writable
    };
    record.phase = baton_core::failover::recovery::Phase::Choosing;
    assert_eq!(writable(&record).reason, "FailingOver");
    record.message = "blocked: split-brain suspicion".to_owned();
    assert_eq!((writable(&record).value, writable(&record).reason), (Some(false), "Blocked"));
    (record.phase, record.new_primary) = (baton_core::failover::recovery::Phase::Writable, Some(addr("r1")));
    assert_eq!(writable(&record).message, "primary r1:3306 is read-only");
}

#[test]
fn running_failover_names_the_old_primary_although_the_probes_show_the_new_one() {
    let mut record = baton_core::testing::record::recovery(7, "baton-0", &addr("p"));
    record.phase = baton_core::failover::recovery::Phase::Promoting;
    let condition = writable(&Cluster::primary_and_replicas(1).look(), Some(&addr("r1")), Some(&record));
    assert_eq!(condition.message, "a failover is replacing primary p:3306");
}

#[test]
fn unresponsive_instance_gets_no_hint_about_settings_that_baton_makes() {
    use baton_core::model::policy::{InstanceRole, ServerFacts};
    let (mut cluster, mut policy) = (Cluster::primary_and_replicas(3), policy());
    cluster.look();
    cluster.fail("r1", FailureKind::Silent);
    cluster.fail("r2", FailureKind::Silent);
    policy.servers.insert(addr("r1"), ServerFacts { instance: Some(InstanceRole::Member), ..ServerFacts::default() });
    let view = status(&cluster.look(), &policy);
    let problems = |name| view.servers.iter().find(|it| it.addr == addr(name)).unwrap().problems.join("; ");
    assert!(problems("r1").ends_with("hint: check the pod's log and its node"), "{}", problems("r1"));
    assert!(problems("r2").contains("reverse DNS"), "{}", problems("r2"));
}

#[test]
fn maintenance_is_a_condition() {
    let mut policy = policy();
    policy.maintenance.insert(addr("r1"));
    let paused = status(&Cluster::primary_and_replicas(1).look(), &policy).paused;
    assert_eq!((paused.value, paused.reason), (Some(false), "Maintenance"));
    assert!(paused.message.ends_with("r1:3306"), "{}", paused.message);
}

#[test]
fn global_pause_is_reported_separately_from_spec_paused() {
    let mut policy = policy();
    let mut paused = |all: Option<&str>| {
        (policy.paused, policy.all_paused) = (true, all.map(str::to_owned));
        status(&Cluster::primary_and_replicas(1).look(), &policy).paused
    };
    assert_eq!(
        paused(None),
        ConditionValue::new(Some(true), "Paused", "automatic actions, including failover, are paused by spec.paused")
    );
    assert_eq!(paused(Some("paused by ann")), ConditionValue::new(Some(true), "AllPaused", "paused by ann"));
}

#[test]
fn waiting_commits_are_reported_with_the_errors_of_the_receivers() {
    let mut cluster = Cluster::primary_and_replicas(1);
    cluster.semi_sync(1);
    assert_eq!(status(&cluster.look(), &policy()).durable.value, Some(true));
    cluster.server("p").observation.semi_sync.source.as_mut().unwrap().clients = 0;
    let channel = &mut cluster.server("r1").observation.channels[0];
    let error = baton_core::model::observation::ThreadError { code: 1040, message: "Too many connections".to_owned() };
    (channel.receiver, channel.receiver_error) = (Receiver::Connecting, Some(error));
    let view = status(&cluster.look(), &policy());
    assert_eq!((view.durable.value, view.durable.reason), (Some(false), "TooFewAckers"));
    let waiting = view.analyses.iter().find(|it| it.code == "LockedSemiSyncPrimaryHypothesis").unwrap();
    let problem = view.servers[1].problems.last().unwrap();
    for message in [&view.durable.message, &view.replicating.message, &waiting.message, problem] {
        assert!(message.contains("error 1040: Too many connections; hint: raise max_connections"), "{message}");
    }
}
