//! Tests the findings for each state of a cluster.

use serde_json::{Value, json};

use super::*;

const SINCE: &str = "2026-12-18T10:00:00Z";

/// Returns the status of a healthy cluster, with the conditions `changed`, each as `TYPE STATUS REASON [MESSAGE]`.
fn status(changed: &[&str]) -> Value {
    let healthy = ["Ready True Healthy", "FailoverReady True Ready", "Durable True SemiSync", "Writable True Writable"];
    let kept = healthy.into_iter().filter(|it| changed.iter().all(|new| new.split(' ').next() != it.split(' ').next()));
    let condition = |text: &str| {
        let words: Vec<_> = text.splitn(4, ' ').collect();
        json!({ "type": words[0], "status": words[1], "reason": words[2], "message": words.get(3).unwrap_or(&""),
            "lastTransitionTime": SINCE })
    };
    let server = |address: &str| json!({ "address": address, "role": "Replica", "state": "Answering" });
    json!({
        "observedGeneration": 2, "primary": "a:1", "servers": [server("a:1"), server("b:1"), server("c:1")],
        "effective": { "durabilityMode": "Auto", "detectionTier": "", "replicationSettings": "", "readOnlyPrimary": "",
            "rebuild": "" },
        "conditions": kept.chain(changed.iter().copied()).map(condition).collect::<Vec<_>>(),
    })
}

fn now() -> Timestamp {
    SINCE.parse().unwrap()
}

fn risks(status: &Value) -> Vec<Risk> {
    let status = serde_json::from_value(status.clone()).unwrap();
    Health::of_status(Some(&status), Some(2), now()).findings.iter().map(|it| it.risk).collect()
}

fn rollout(ready: &str) -> Value {
    json!({ "count": 1, "ready": ready, "updated": 1, "selector": "", "lastNumber": 1 })
}

#[test]
fn risks_are_declared_in_the_order_of_their_levels() {
    assert!(Risk::ALL.is_sorted_by_key(|risk| risk.level()));
}

#[test]
fn each_condition_has_its_risk() {
    let unmanaged = ["Ready False SecretMissing", "FailoverReady False SecretMissing", "Stalled True SecretMissing"];
    let cases: &[(&[&str], &[Risk])] = &[
        (&[], &[]),
        (&["Archiving False SecretMissing"], &[Risk::ArchiveStalled]),
        (&["BackedUp False BackupLate"], &[Risk::BackupLate]),
        (&["BackedUp False RestoreTestFailed"], &[Risk::RestoreTestFailed]),
        (&["Archiving Unknown Starting", "BackedUp Unknown Starting"], &[Risk::Unobserved]),
        (&["Durable False CatchingUp", "FailoverReady False MayLose"], &[Risk::NoFailover, Risk::DataAtRisk]),
        (&["Durable False Asynchronous"], &[Risk::DataAtRisk]),
        (&["FailoverReady False Blocked"], &[Risk::FailoverAtRisk]),
        (&["FailoverReady False OfALaterRelease"], &[Risk::NoFailover]),
        (&["FailoverReady False Paused"], &[Risk::FailoverOff]),
        (&["Writable False CommitsWait", "Durable False TooFewAckers"], &[Risk::NoWrites]),
        (&["Ready False NoAnswer", "FailoverReady False NoPrimary"], &[Risk::NoWrites]),
        (
            &["Ready Unknown Observing", "FailoverReady False NoPrimary", "Writable False NoPrimary"],
            &[Risk::Unobserved],
        ),
        (&unmanaged, &[Risk::NotManaged]),
        (&["Ready False InvalidSpec", "Stalled True InvalidSpec"], &[Risk::SpecNotApplied]),
        (
            &["Ready False InvalidSpec", "Stalled True InvalidSpec", "Writable Unknown Unreachable"],
            &[Risk::NoWrites, Risk::SpecNotApplied],
        ),
        (
            &["Ready True Standby", "Writable False Standby", "Durable Unknown Standby", "StandbyReady True Following"],
            &[],
        ),
        (&["StandbyReady False Lagging"], &[Risk::StandbyNotReady]),
        (&["StandbyReady False BothPrimary"], &[Risk::TwoPrimaries]),
        (&["Ready False Stopped", "FailoverReady False Stopped", "Archiving Unknown Stopped"], &[Risk::Stopped]),
        (&["Ready False Stopped", "Archiving False Incomplete"], &[Risk::ArchiveStalled, Risk::Stopped]),
        (&["SurvivesNodeLoss False SharedNode"], &[Risk::SharedNode]),
        (&["SurvivesNodeLoss False TooFewInstances", "SurvivesZoneLoss Unknown ZoneUnknown"], &[]),
        (&["SpecWarning True HookFailed", "ProxyReady False ProxyDegraded"], &[Risk::HookFailing, Risk::ProxyDegraded]),
    ];
    for (changed, expected) in cases {
        assert_eq!(risks(&status(changed)), *expected, "{changed:?}");
    }
}

#[test]
fn unobserved_cluster_is_not_healthy() {
    assert_eq!(Health::of_status(None, Some(1), now()).level(), Level::Unknown);
    assert_eq!(risks(&json!({})), [Risk::Unobserved]);
    let mut stale = status(&[]);
    stale["observedGeneration"] = json!(1);
    assert_eq!(risks(&stale), [Risk::Unobserved]);
}

#[test]
fn asynchronous_replication_and_a_single_instance_are_choices() {
    let mut as_found = status(&["Durable False Asynchronous"]);
    as_found["effective"]["durabilityMode"] = json!("AsFound");
    assert_eq!(risks(&as_found), []);
    let mut alone = status(&["FailoverReady False NoCandidate", "Durable False TooFewAckers"]);
    alone["servers"].as_array_mut().unwrap().truncate(1);
    alone["rollout"] = rollout("1/1");
    assert_eq!(risks(&alone), [Risk::FailoverOff]);
    alone["rollout"] = rollout("1/3");
    assert_eq!(risks(&alone), [Risk::NoFailover, Risk::DataAtRisk]);
}

#[test]
fn loss_of_semi_sync_that_baton_does_not_manage_is_a_risk_for_a_day() {
    let mut lost = status(&["Durable False Asynchronous"]);
    lost["effective"]["durabilityMode"] = json!("AsFound");
    lost["durableUntil"] = json!("2026-12-17T10:00:01Z");
    assert_eq!(risks(&lost), [Risk::DataAtRisk]);
    lost["durableUntil"] = json!("2026-12-17T10:00:00Z");
    assert_eq!(risks(&lost), []);
}

#[test]
fn missing_failover_comes_before_the_replica_that_causes_it() {
    let mut frozen = status(&["FailoverReady False CannotFence", "Replicating False NotReplicating"]);
    frozen["servers"][2]["state"] = json!("Unreachable");
    frozen["servers"][2]["notReplicating"] = json!(true);
    assert_eq!(risks(&frozen), [Risk::NoFailover, Risk::ReplicaDown]);
}

#[test]
fn maintenance_excuses_only_its_own_server() {
    for (is_other_stopped, expected) in [(false, &[][..]), (true, &[Risk::ReplicaDown][..])] {
        // The error of a receiver can name another server as its source.
        let mut stopped = status(&["Replicating False NotReplicating c:1 cannot connect to b:1"]);
        stopped["servers"][1]["notReplicating"] = json!(is_other_stopped);
        stopped["servers"][2]["notReplicating"] = json!(true);
        stopped["servers"][2]["maintenance"] = json!(true);
        assert_eq!(risks(&stopped), expected);
    }
}

#[test]
fn only_a_running_switchover_makes_a_pause_of_writes_a_warning() {
    for (reason, phase, expected) in [
        ("FailingOver", "Fencing", Risk::SwitchingOver),
        ("FailingOver", "Succeeded", Risk::NoWrites),
        ("Blocked", "Fencing", Risk::NoWrites),
    ] {
        let mut paused = status(&[&format!("Ready False {reason}")]);
        paused["lastSwitchover"] = json!({ "record": "shop-2", "time": SINCE, "phase": phase });
        assert_eq!(risks(&paused), [expected]);
    }
}

#[test]
fn analysis_is_at_least_as_urgent_as_its_severity() {
    use baton_core::diagnose::analysis::code::Severity;
    for code in Code::ALL.iter().filter(|code| **code != Code::WatchingAnew) {
        let least = match code.row().severity {
            Severity::Critical => Level::Critical,
            Severity::Major => Level::Major,
            Severity::Warning => Level::Warning,
        };
        assert!(Risk::of_analysis(code.name()).level() <= least, "{code:?}");
    }
}

#[test]
fn instances_that_cannot_start_are_an_outage_unless_the_cluster_is_new() {
    let mut blocked = status(&["Ready False DataLost x", "FailoverReady False DataLost x", "Stalled True DataLost x"]);
    blocked["rollout"] = rollout("0/3");
    blocked["rollout"]["problem"] = json!({ "reason": "DataLost", "message": "x", "since": SINCE });
    assert_eq!(risks(&blocked), [Risk::NoWrites]);
    blocked["primary"] = Value::Null;
    assert_eq!(risks(&blocked), [Risk::CreationBlocked]);
}

#[test]
fn replicas_of_a_dead_primary_are_no_finding_of_their_own() {
    let mut dead = status(&["Ready False Unreachable", "Replicating False NotReplicating b:1, c:1"]);
    dead["servers"][0]["state"] = json!("Unreachable");
    assert_eq!(risks(&dead), [Risk::NoWrites]);
}
