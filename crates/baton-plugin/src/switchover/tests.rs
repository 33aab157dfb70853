//! Tests `kubectl baton switchover`: success, refusal, rollback, timeout, Ctrl-C and a missing operator.

use std::time::Duration;

use baton_client::testing::{ApiServer, Fault, Verb};
use futures::FutureExt;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::*;
use crate::tests::{healthy, session, switched_over, with};

/// Name that the fake API server generates for the `MysqlSwitchover`.
const NAME: &str = "shop-switchover-00003";

fn args() -> SwitchoverArgs {
    SwitchoverArgs {
        cluster: "shop".to_owned(),
        from: None,
        to: Some("db-2".to_owned()),
        dry_run: false,
        reason: Some("replace a disk".to_owned()),
        max_write_block: None,
        not_before: None,
        wait: Wait { wait: true, timeout: None },
        output: Output::Text,
    }
}

fn checks(last: bool) -> Value {
    json!([
        { "name": "PrimaryHealthy", "passed": true, "detail": "db-1:3306 accepts writes" },
        { "name": "TargetReplicates", "passed": last, "detail": if last { "db-2:3306 is at most 3 s behind" }
            else { "db-2:3306 is more than 3 s behind" } },
    ])
}

/// Simulates the operator by writing one of `statuses` every second.
async fn operate(server: &ApiServer, statuses: &[Value]) {
    for status in statuses {
        sleep(Duration::from_secs(1)).await;
        let mut object = server.object("mysqlswitchovers", "prod", NAME).unwrap();
        object["status"] = status.clone();
        server.put("mysqlswitchovers", &object);
    }
}

async fn followed(
    server: &ApiServer,
    args: &SwitchoverArgs,
    statuses: &[Value],
) -> (Result<CommandOutcome, PluginError>, String) {
    let (mut session, screen) = session(server);
    let (ended, ()) = tokio::join!(run(&mut session, args), operate(server, statuses));
    (ended, screen.text())
}

#[tokio::test(start_paused = true)]
async fn progress_is_printed_until_the_switchover_finishes() {
    let server = with(&healthy());
    let status =
        |phase: &str| json!({ "phase": phase, "from": "db-1:3306", "to": "db-2:3306", "checks": checks(true) });
    let (mut running, mut over) = (status("Running"), status("Succeeded"));
    running["record"] = json!("shop-6");
    over["record"] = json!("shop-6");
    over["writeBlockMs"] = json!(84);
    let record = async {
        sleep(Duration::from_millis(1500)).await;
        server.put("mysqlfailovers", &switched_over());
    };
    let (args, statuses) = (args(), [status("Prepared"), running, over]);
    let ((ended, text), ()) = tokio::join!(followed(&server, &args, &statuses), record);
    assert_eq!(ended.unwrap(), CommandOutcome::Done);
    insta::assert_snapshot!("succeeded", text);
    let created = server.object("mysqlswitchovers", "prod", NAME).unwrap();
    assert_eq!(
        created["spec"],
        json!({ "clusterName": "shop", "to": "db-2:3306", "dryRun": false, "maxWriteBlock": "3s", "reason": "replace a disk",
            "requestedBy": "ada" })
    );
}

#[tokio::test(start_paused = true)]
async fn refused_rolled_back_and_failed_are_reported_differently() {
    for (phase, wanted) in [
        ("Refused", CommandOutcome::Refused),
        ("RolledBack", CommandOutcome::Failed),
        ("Failed", CommandOutcome::Failed),
    ] {
        let message = "db-2:3306 is more than 3 s behind";
        let status = json!({ "phase": phase, "from": "db-1:3306", "to": "db-2:3306", "checks": checks(false), "message": message });
        let (ended, text) = followed(&with(&healthy()), &args(), &[status]).await;
        assert_eq!(ended.unwrap(), wanted);
        insta::assert_snapshot!(phase, text);
    }
}

#[tokio::test(start_paused = true)]
async fn dry_run_prints_the_expected_write_block() {
    let args = SwitchoverArgs { dry_run: true, ..args() };
    let status = json!({ "phase": "Succeeded", "from": "db-1:3306", "to": "db-2:3306", "checks": checks(true),
        "expectedWriteBlockMs": 120 });
    let (ended, text) = followed(&with(&healthy()), &args, &[status]).await;
    assert_eq!(ended.unwrap(), CommandOutcome::Done);
    let last = "dry run passed: Baton can switch over from db-1:3306 to db-2:3306 now; recent switchovers blocked \
        writes for at most 120 ms\n";
    assert!(text.ends_with(last), "{text}");
}

#[tokio::test(start_paused = true)]
async fn timeout_stops_waiting_without_canceling_the_switchover() {
    let args = SwitchoverArgs { wait: Wait { wait: true, timeout: Some(Duration::from_secs(5)) }, ..args() };
    let (ended, text) = followed(&with(&healthy()), &args, &[]).await;
    assert_eq!(ended.unwrap(), CommandOutcome::TimedOut);
    insta::assert_snapshot!("timed_out", text);
}

#[tokio::test(start_paused = true)]
async fn ctrl_c_stops_waiting_without_canceling_the_switchover() {
    let server = with(&healthy());
    let (mut session, screen) = session(&server);
    session.terminal.interrupted = || sleep(Duration::from_secs(2)).boxed();
    assert_eq!(run(&mut session, &args()).await.unwrap(), CommandOutcome::Interrupted);
    let text = screen.text();
    assert!(
        text.contains(
            "stopped waiting; the switchover continues; check it with \
             `kubectl -n prod get mysqlswitchover shop-switchover-00003`"
        ),
        "{text}"
    );
    assert!(server.object("mysqlswitchovers", "prod", NAME).is_some());
}

#[tokio::test(start_paused = true)]
async fn transient_api_errors_are_reported_once_and_retried() {
    let server = with(&healthy());
    let reads = |call: &baton_client::testing::Call| call.resource == "mysqlswitchovers" && call.verb == Verb::Get;
    server.set_faults(move |call| reads(call).then_some(Fault::Refuse(503)));
    let recover = async {
        sleep(Duration::from_secs(3)).await;
        server.clear_faults();
        operate(&server, &[json!({ "phase": "Succeeded", "from": "db-1:3306", "to": "db-2:3306" })]).await;
    };
    let (mut session, screen) = session(&server);
    let args = args();
    let (ended, ()) = tokio::join!(run(&mut session, &args), recover);
    assert_eq!(
        (ended.unwrap(), screen.text().matches("retrying").count()),
        (CommandOutcome::Done, 1),
        "{}",
        screen.text()
    );
}

#[test]
fn warns_if_no_operator_picks_up_the_switchover() {
    let created = "2026-12-20T10:00:00Z";
    let mut object: MysqlSwitchover = serde_json::from_value(json!({ "apiVersion": "mysql.baton.dev/v1alpha1",
        "kind": "MysqlSwitchover", "metadata": { "name": NAME, "creationTimestamp": created }, "spec": { "clusterName": "shop" } }))
    .unwrap();
    let after = |object: &MysqlSwitchover, seconds: i64| {
        let now = created.parse::<Timestamp>().unwrap() + jiff::SignedDuration::from_secs(seconds);
        progress(object, None, now).lines
    };
    assert_eq!(after(&object, 10), Vec::<String>::new());
    assert!(after(&object, 11)[0].starts_with("no operator has picked up the request yet"));
    object.spec.not_before = Some(Time("2026-12-20T11:00:00Z".parse().unwrap()));
    assert_eq!(after(&object, 3599), ["scheduled to start at 2026-12-20T11:00:00Z"]);
    assert_eq!(after(&object, 3605), Vec::<String>::new());
}

#[tokio::test]
async fn unknown_target_server_is_a_usage_error() {
    let server = with(&healthy());
    let (mut session, _) = session(&server);
    let args = SwitchoverArgs { to: Some("db-9".to_owned()), ..args() };
    let error = run(&mut session, &args).await.unwrap_err();
    assert_eq!(error.to_string(), "db-9 is not a server of shop; use one of db-1:3306, db-2:3306, db-3:3306");
    assert_eq!((error.code(), server.writes().len()), (2, 0));
}

#[tokio::test(start_paused = true)]
async fn json_output_contains_only_the_object() {
    let server = with(&healthy());
    let (mut session, _) = session(&server);
    let out = crate::tests::Screen::default();
    session.terminal.out = Box::new(out.clone());
    let args = SwitchoverArgs { output: Output::Json, ..args() };
    let refused = [json!({ "phase": "Refused" })];
    let (ended, ()) = tokio::join!(run(&mut session, &args), operate(&server, &refused));
    let object: Value = serde_json::from_str(&out.text()).unwrap();
    assert_eq!((ended.unwrap(), &object["status"]["phase"]), (CommandOutcome::Refused, &json!("Refused")));
}
