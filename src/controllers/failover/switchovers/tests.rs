//! Tests of parsing a `MysqlSwitchover` and writing its status.

use serde_json::{Value, json};

use super::*;
use crate::{
    controllers::failover::retention,
    core::{
        failover::recovery::{Outcome, Phase, Recovery, StepRecord},
        model::{
            action::Action,
            hook::{Event, Run},
        },
    },
    k8s::jobs,
    testing::{api_server::ApiServer, record::recovery, snapshot::addr},
};

/// The first `BlockWrites` got no response, so it is unknown whether the primary had blocked writes.
#[test]
fn failed_switchover_is_rolled_back_if_the_old_primary_ends_writable() {
    let steps = [
        (Action::BlockWrites, Outcome::Failed("no answer".to_owned())),
        (Action::SetReadOnly, Outcome::Done),
        (Action::Unfence, Outcome::Done),
        (Action::Fence, Outcome::Done),
        (Action::Look, Outcome::Done),
    ];
    let step = |(step, outcome): &(Action, Outcome)| StepRecord {
        step: step.name().to_owned(),
        server: addr("p"),
        started_ms: 0,
        took_ms: 0,
        outcome: outcome.clone(),
    };
    let ended = |count: usize| {
        let steps = steps.iter().take(count).map(step).collect();
        phase_of(&Recovery { phase: Phase::Failed, steps, ..recovery(7, "a", &addr("p")) })
    };
    let (back, failed) = (SwitchoverPhase::RolledBack, SwitchoverPhase::Failed);
    assert_eq!([1, 2, 3, 4, 5].map(ended), [back, failed, back, failed, back]);
}

#[test]
fn dry_run_estimates_the_write_block_from_recent_switchovers() {
    let requested = |minute: usize, cluster: &str, status: Value| {
        let metadata = json!({ "name": "a", "creationTimestamp": format!("2026-12-20T10:{minute:02}:00Z") });
        serde_json::from_value(json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": metadata, "spec": { "clusterName": cluster }, "status": status }))
        .unwrap()
    };
    let took = |ms: usize| json!({ "writeBlockMs": ms });
    let mut all: Vec<_> = (1..7).map(|minute| requested(minute, "shop", took(700 - 100 * minute))).collect();
    all.extend([requested(9, "crm", took(900)), requested(10, "shop", json!({})), requested(11, "shop", Value::Null)]);
    assert_eq!(usual_block_ms(all, "a"), Some(500), "only the last five switchovers count");
    assert_eq!(usual_block_ms(Vec::new(), "a"), None);
}

#[tokio::test]
async fn unparsable_switchover_affects_neither_the_list_nor_a_dry_run() {
    let server = ApiServer::new();
    let put = |name: &str, spec: Value| {
        let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": { "name": name, "namespace": "default" }, "spec": spec });
        server.put("mysqlswitchovers", &object)
    };
    put("endless", json!({ "clusterName": "shop", "deadline": "9999-12-31T23:59:59Z" }));
    let requested = serde_json::from_value(put(
        "dry",
        json!({ "clusterName": "shop", "dryRun": true, "deadline": "2030-01-01T00:00:00Z" }),
    ))
    .unwrap();
    let found = Checked { from: Some(addr("p")), to: Some(addr("r1")), checks: Vec::new(), waits: false };
    let switchovers = Switchovers::new(&server.client(), "default");
    switchovers.checked(&request(&requested, &[], Timestamp::now()), &found).await.unwrap();
    assert_eq!(server.object("mysqlswitchovers", "default", "dry").unwrap()["status"]["phase"], "Succeeded");
    let found = switchovers.all().await.unwrap();
    assert_eq!(found.iter().map(ResourceExt::name_any).collect::<Vec<_>>(), ["dry"]);
}

#[tokio::test]
async fn finished_switchover_for_a_deleted_pod_is_garbage_collected() {
    let server = ApiServer::new();
    let switchovers = Switchovers::new(&server.client(), "default");
    let cluster = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
    let requested = switchovers.before_deletion(&cluster, "uid", (&addr("p"), "0f3c-9a"), &addr("r1")).await;
    assert!(matches!(requested.unwrap(), DeletionSwitchover::Created(name) if name == "shop-deletion-0f3c"));
    let mut object = server.object("mysqlswitchovers", "default", "shop-deletion-0f3c").unwrap();
    let ended = json!({ "type": "Ready", "status": "True", "reason": "Succeeded", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z" });
    object["status"] = json!({ "phase": "Succeeded", "conditions": [ended] });
    let all: [MysqlSwitchover; 1] = [serde_json::from_value(object).unwrap()];
    assert_eq!(
        retention::surplus(&finished_switchovers(&all, "shop"), 0, "2026-01-02T00:00:00Z".parse().unwrap()).len(),
        1
    );
}

#[tokio::test]
async fn status_reports_why_a_switchover_is_pending_and_its_hook_results() {
    let server = ApiServer::new();
    let spec = json!({ "clusterName": "shop", "notBefore": "2030-01-01T00:00:00Z" });
    let requested: MysqlSwitchover = serde_json::from_value(server.put(
        "mysqlswitchovers",
        &json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": { "name": "tonight", "namespace": "default" }, "spec": spec }),
    ))
    .unwrap();
    let switchovers = Switchovers::new(&server.client(), "default");
    let stored = || server.object("mysqlswitchovers", "default", "tonight").unwrap()["status"].clone();
    switchovers.follow(std::slice::from_ref(&requested), &[], Some(&"db-1:3306".parse().unwrap())).await.unwrap();
    let pinned = serde_json::from_value(server.object("mysqlswitchovers", "default", "tonight").unwrap()).unwrap();
    assert_eq!(request(&pinned, &[], Timestamp::now()).seen.primary, "db-1:3306".parse().ok());
    assert_eq!(
        (&stored()["phase"], &stored()["message"]),
        (&json!("Pending"), &json!("scheduled to start at 2030-01-01T00:00:00Z (spec.notBefore)"))
    );

    let wanted = request(&requested, &[], Timestamp::now());
    let lags = Checked { waits: true, ..Checked::refused("TargetCaughtUp", "it lags") };
    switchovers.checked(&wanted, &lags).await.unwrap();
    assert_eq!((&stored()["phase"], &stored()["message"]), (&json!("Pending"), &json!("it lags")));

    let switchover = Switchover {
        name: "tonight".to_owned(),
        uid: wanted.uid.clone(),
        max_block_ms: 0,
        requested_by: String::new(),
    };
    let ran = |on, outcome| HookRunState { outcome, ..HookRunState::fresh(Run { hook: "page".to_owned(), on }) };
    switchovers.save_hook_runs(&switchover, &[ran(Event::PreSwitchover, jobs::Outcome::Running)]).await.unwrap();
    switchovers.save_hook_runs(&switchover, &[ran(Event::PreSwitchover, jobs::Outcome::Succeeded)]).await.unwrap();
    switchovers.checked(&wanted, &Checked::refused("TargetCaughtUp", "it lags")).await.unwrap();
    switchovers
        .save_hook_runs(&switchover, &[ran(Event::PostUnsuccessfulFailover, jobs::Outcome::Succeeded)])
        .await
        .unwrap();
    let hooks = stored()["hooks"].as_array().unwrap().iter().map(|hook| hook["on"].clone()).collect::<Vec<_>>();
    assert_eq!(
        (&stored()["phase"], hooks),
        (&json!("Refused"), vec![json!("PreSwitchover"), json!("PostUnsuccessfulFailover")])
    );
}

#[test]
fn invalid_target_and_expired_deadline_fail_separate_checks() {
    for (to, deadline, failed) in [
        ("db-2:99999", "2026-12-20T10:00:01Z", Some("TargetValid")),
        ("db-2:3306", "2026-12-20T09:59:59Z", Some("InTime")),
        ("db-2:3306", "2026-12-20T10:00:01Z", None),
    ] {
        let requested = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": { "name": "a" }, "spec": { "clusterName": "shop", "to": to, "deadline": deadline } });
        let requested =
            request(&serde_json::from_value(requested).unwrap(), &[], "2026-12-20T10:00:00Z".parse().unwrap());
        assert_eq!(requested.problem.map(|(check, _)| check), failed);
    }
}

#[test]
fn refusal_triggers_hooks_once_and_only_while_it_is_recent() {
    let requested = |dry_run: bool, phase: &str, hooks: Value| -> MysqlSwitchover {
        let stalled = json!({ "type": "Stalled", "status": "True", "reason": phase, "message": "",
            "lastTransitionTime": "2026-12-20T10:00:00Z" });
        serde_json::from_value(json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": { "name": "tonight", "uid": "1" }, "spec": { "clusterName": "shop", "dryRun": dry_run },
            "status": { "phase": phase, "message": "it lags", "conditions": [stalled], "hooks": hooks } }))
        .unwrap()
    };
    let stored = json!([{ "name": "page", "on": "PostUnsuccessfulFailover", "outcome": "Succeeded" }]);
    let asked_first = json!([{ "name": "page", "on": "PreSwitchover", "outcome": "Succeeded" }]);
    let all = [
        requested(false, "Refused", asked_first),
        requested(false, "Refused", stored),
        requested(true, "Refused", json!([])),
        requested(false, "RolledBack", json!([])),
    ];
    let untold = |time: &str, cluster| refusals_awaiting_hooks(&all, cluster, time.parse().unwrap());
    let found = untold("2026-12-20T10:09:00Z", "shop");
    assert_eq!(found.iter().map(|refused| refused.message.as_str()).collect::<Vec<_>>(), ["it lags"]);
    assert!(untold("2026-12-20T10:11:00Z", "shop").is_empty() && untold("2026-12-20T10:09:00Z", "crm").is_empty());
}

#[tokio::test]
async fn switchover_before_a_deletion_is_repeated_only_after_a_rollback() {
    let server = ApiServer::new();
    let switchovers = Switchovers::new(&server.client(), "default");
    let key = ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() };
    let (from, to) = (addr("p"), addr("r1"));
    let next = async |pod: &str| switchovers.before_deletion(&key, "uid", (&from, pod), &to).await.unwrap();
    let end = |name: &str, phase: &str| {
        let mut object = server.object("mysqlswitchovers", "default", name).unwrap();
        object["status"] = json!({ "phase": phase });
        server.put("mysqlswitchovers", &object);
    };
    for name in ["shop-deletion-a", "shop-deletion-a-2", "shop-deletion-a-3"] {
        assert_eq!(next("a-1").await, DeletionSwitchover::Created(name.to_owned()));
        assert_eq!(next("a-1").await, DeletionSwitchover::Open);
        end(name, "RolledBack");
    }
    assert_eq!(next("a-1").await, DeletionSwitchover::Over);
    next("b-1").await;
    end("shop-deletion-b", "Refused");
    assert_eq!(next("b-1").await, DeletionSwitchover::Over);
}
