//! Tests the output of `kubectl baton explain` for each cluster state.

use baton_core::report::reason::Effect;
use serde_json::{Value, json};

use super::*;
use crate::tests::{
    after_failover, cluster, degraded, failing_over, healthy, now, paused, record, refused, session, set, succeeded,
    switched_over, with,
};

fn explained(value: Value, records: &[Value]) -> String {
    let records: Vec<_> = records.iter().cloned().map(record).collect();
    explain(&cluster(value), &records, &PodNames::default(), now())
}

#[test]
fn each_state_is_explained() {
    insta::assert_snapshot!("healthy", explained(healthy(), &[switched_over()]));
    insta::assert_snapshot!("degraded", explained(degraded(), &[]));
    insta::assert_snapshot!("paused", explained(paused(), &[]));
    insta::assert_snapshot!("after_failover", explained(after_failover(), &[switched_over(), succeeded()]));
    let mut no_candidate = failing_over();
    set(&mut no_candidate, "FailoverReady", "False", "NoCandidate", "no replica can become the primary");
    set(&mut no_candidate, "Reconciling", "False", "Idle", "");
    insta::assert_snapshot!("refused", explained(no_candidate, &[refused()]));
    let mut running = refused();
    running["status"]["phase"] = json!("Choosing");
    running["status"]["message"] = json!("waiting for db-3:3306");
    insta::assert_snapshot!("failing_over", explained(failing_over(), &[running]));
}

#[test]
fn json_output_has_readiness_blockers_and_the_last_failover() {
    let cluster = cluster(after_failover());
    let report = as_json(&cluster, &[switched_over(), succeeded()].map(record), now());
    let ready = &report["failoverReady"];
    assert_eq!((&ready["status"], &ready["reason"]), (&json!("False"), &json!("Blocked")));
    let held = "failover shop-7 started a 1h cooldown (42m left); clear it with `kubectl baton -n prod ack shop-7`";
    assert_eq!(
        (&report["cluster"], &report["holds"], &report["analyses"]),
        (&json!("shop"), &json!([held]), &json!([]))
    );
    assert_eq!(
        (&report["last"]["kind"], &report["last"]["metadata"]["name"]),
        (&json!("MysqlFailover"), &json!("shop-7"))
    );
}

#[tokio::test]
async fn output_flag_selects_text_json_or_yaml() {
    let server = with(&healthy());
    let printed = async |output| {
        let (mut session, screen) = session(&server);
        run(&mut session, "shop", output).await.unwrap();
        screen.text()
    };
    assert!(printed(Output::Text).await.starts_with("shop in prod: "));
    let json: Value = serde_json::from_str(&printed(Output::Json).await).unwrap();
    let yaml: Value = serde_saphyr::from_str(&printed(Output::Yaml).await).unwrap();
    assert_eq!((&json["cluster"], &yaml["cluster"]), (&json!("shop"), &json!("shop")));
}

#[test]
fn acknowledged_failover_shows_no_cooldown() {
    let mut acknowledged = succeeded();
    acknowledged["metadata"]["annotations"] = json!({ "mysql.baton.dev/acknowledged-by": "ada" });
    assert!(!explained(healthy(), &[acknowledged]).contains("cooldown"));
    assert!(explained(healthy(), &[succeeded()]).contains("failover shop-7 started a 1h cooldown (42m left)"));
}

#[test]
fn status_of_an_older_generation_is_marked_as_stale() {
    let mut newer = healthy();
    newer["metadata"]["generation"] = json!(3);
    newer["spec"]["failover"] = json!({ "mode": "DetectOnly" });
    let text = explained(newer, &[]);
    assert!(text.contains("not observed the latest spec") && text.contains("failover.mode is DetectOnly"), "{text}");
    assert!(!text.contains("would fail over"), "{text}");
}

#[test]
fn global_pause_is_listed_before_the_cluster_pause() {
    let mut both = paused();
    set(&mut both, "Paused", "True", "AllPaused", "all clusters are paused by ann");
    let text = explained(both, &[]);
    let held =
        "on automatic failover:\n  all clusters are paused by ann\n  the cluster is paused; resume it with `kubectl";
    assert!(text.contains(held), "{text}");
}

/// Returns the reasons of a false `FailoverReady` condition, from the tables in its section of the manual.
fn documented_reasons() -> Vec<&'static str> {
    let (_, section) = include_str!("../../../../docs/conditions.md").split_once("\n## FailoverReady\n").unwrap();
    let rows = section.split("\n## ").next().unwrap().lines().filter(|line| line.starts_with("| `"));
    rows.flat_map(|row| row.split('|').nth(1).unwrap().split('`').skip(1).step_by(2)).collect()
}

/// Returns a cluster with this `FailoverReady` condition, whose primary has the analysis `failure`.
fn with_readiness(status: &str, reason: &str, message: &str, failure: Option<&str>) -> Value {
    let mut object = healthy();
    set(&mut object, "FailoverReady", status, reason, message);
    let analysis =
        |code| json!({ "code": code, "server": "db-1:3306", "since": "2026-12-20T10:17:58Z", "message": "x" });
    object["status"]["analyses"] = failure.into_iter().map(analysis).collect();
    object
}

#[test]
fn verdict_agrees_with_the_engine_for_every_readiness_reason() {
    let reasons = documented_reasons();
    assert!(reasons.len() >= 16, "{reasons:?}");
    for reason in reasons {
        for failure in [None, Some("DeadPrimary"), Some("StalledPrimary")] {
            let starts = Effect::of_stored(reason).starts_failover(failure == Some("StalledPrimary"));
            let limited = reason == "Blocked" && failure.is_none();
            let object = with_readiness("False", reason, "details", failure);
            assert_eq!(
                baton_client::render::cluster::is_blocked(&cluster(object.clone())),
                !starts,
                "{reason} {failure:?}"
            );
            let text = explained(object, &[]);
            let claims = ["start a failover", "cooldown limits", "not fail over automatically", " fail over:"];
            assert_eq!(
                claims.map(|claim| text.contains(claim)),
                [starts, limited, !starts && !limited, false],
                "{text}"
            );
        }
    }
}

#[test]
fn no_promotion_is_predicted_for_a_stall_that_is_only_detected() {
    let mut object = with_readiness("True", "Ready", "db-2:3306 would be promoted", Some("StalledPrimary"));
    assert!(explained(object.clone(), &[]).contains("Baton will fail over:\n  db-2:3306 would be promoted"));
    object["spec"]["failover"] = json!({ "stalledPrimary": "DetectOnly" });
    let text = explained(object, &[]);
    assert!(text.contains("will not fail over automatically") && !text.contains("would be promoted"), "{text}");
}

#[test]
fn running_failover_replaces_the_prediction() {
    let mut object = failing_over();
    set(&mut object, "FailoverReady", "False", "Paused", "the cluster is paused");
    let text = explained(object, &[]);
    assert!(text.contains("switchover is in progress") && !text.contains("not fail over automatically"), "{text}");
}

#[test]
fn unknown_readiness_predicts_nothing() {
    let text = explained(with_readiness("Unknown", "Starting", "details", None), &[]);
    assert!(text.contains("readiness is unknown (Starting)") && !text.contains("fail over"), "{text}");
}
