//! Tests what `pause`, `resume`, `maintenance` and `ack` write, and how they wait for the operator.

use std::time::Duration;

use baton_api::v1alpha1::ANNOTATION_PAUSE;
use baton_client::testing::{Fault as Broken, Verb};
use serde_json::json;
use tokio::time::sleep;

use super::*;
use crate::{
    ack, maintenance, pause,
    tests::{healthy, session, set, succeeded, switched_over, with},
};

const NO_WAIT: Wait = Wait { wait: false, timeout: None };

fn pause(paused: bool, wait: Wait) -> pause::PauseArgs {
    pause::PauseArgs { cluster: "shop".to_owned(), paused, reason: Some("move".to_owned()), wait, output: Output::Text }
}

/// Returns a `MysqlRegistration` with this spec for the cluster `shop`.
fn registered(spec: &Value) -> Value {
    json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlRegistration", "spec": spec,
        "metadata": { "name": "shop", "namespace": "prod" } })
}

fn rest(server: &str) -> Value {
    json!({ "server": server, "since": "2026-01-01T00:00:00Z", "until": "2999-01-01T00:00:00Z", "reason": "disk",
        "owner": "bob" })
}

#[tokio::test]
async fn pause_records_user_and_reason_and_warns_about_gitops() {
    let mut cluster = healthy();
    cluster["metadata"]["labels"] = json!({ "kustomize.toolkit.fluxcd.io/name": "databases" });
    let server = with(&cluster);
    let (mut session, screen) = session(&server);
    pause::run(&mut session, &pause(true, NO_WAIT)).await.unwrap();
    let after = server.object("mysqlclusters", "prod", "shop").unwrap();
    assert_eq!(after["spec"]["paused"], true);
    assert_eq!(after["metadata"]["annotations"][ANNOTATION_PAUSE], "paused by ada at 2026-01-01T00:00:02Z: move");
    pause::run(&mut session, &pause(false, NO_WAIT)).await.unwrap();
    let after = server.object("mysqlclusters", "prod", "shop").unwrap();
    assert_eq!((&after["spec"]["paused"], &after["status"]["epoch"]), (&json!(false), &json!(6)));
    insta::assert_snapshot!("paused", screen.text());
}

#[tokio::test]
async fn resume_lists_what_still_blocks_automatic_failover() {
    let mut cluster = healthy();
    cluster["spec"]["paused"] = json!(true);
    set(&mut cluster, "Paused", "True", "AllPaused", "all clusters are paused since yesterday by ann");
    let server = with(&cluster);
    server.put("mysqlregistrations", &registered(&json!({ "downtimes": [rest("db-2:3306")] })));
    let (mut session, screen) = session(&server);
    pause::run(&mut session, &pause(false, NO_WAIT)).await.unwrap();
    let text = screen.text();
    let (all, own) = ("all clusters are paused since yesterday by ann", "db-2:3306: under maintenance (");
    let expected = format!("shop is resumed. Remaining restrictions on automatic failover:\n  {all}\n  {own}");
    assert!(text.starts_with(&expected) && text.ends_with(": disk (bob)\n"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn wait_returns_once_the_operator_observes_the_generation() {
    let server = with(&healthy());
    let (mut session, screen) = session(&server);
    let wait = Wait { wait: true, timeout: Some(Duration::from_secs(5)) };
    let operate = async {
        sleep(Duration::from_secs(2)).await;
        let mut object = server.object("mysqlclusters", "prod", "shop").unwrap();
        object["status"]["observedGeneration"] = object["metadata"]["generation"].clone();
        server.put("mysqlclusters", &object);
    };
    let args = pause(true, wait);
    let (ended, ()) = tokio::join!(pause::run(&mut session, &args), operate);
    assert_eq!(
        (ended.unwrap(), screen.text().ends_with("the operator has observed the change to shop\n")),
        (CommandOutcome::Done, true)
    );
    assert_eq!(pause::run(&mut session, &pause(false, wait)).await.unwrap(), CommandOutcome::TimedOut);
}

#[tokio::test]
async fn maintenance_preserves_a_concurrent_update() {
    let server = with(&healthy());
    let (mut session, _) = session(&server);
    let (other, mut first) = (server.clone(), true);
    server.set_faults(move |call| {
        let patch = call.verb == Verb::Patch && std::mem::take(&mut first);
        if patch {
            let mut object = other.object("mysqlclusters", "prod", "shop").unwrap();
            object["spec"]["maintenance"] =
                json!([{ "servers": ["db-3:3306"], "until": "2026-01-02T00:00:00Z", "reason": "x" }]);
            other.put("mysqlclusters", &object);
        }
        None::<Broken>
    });
    let rest = Some(("2h".parse().unwrap(), "new disk".to_owned()));
    let args = |server: &str, rest| maintenance::MaintenanceArgs {
        cluster: "shop".to_owned(),
        server: server.to_owned(),
        rest,
        wait: NO_WAIT,
        output: Output::Text,
    };
    maintenance::run(&mut session, &args("db-2:3306", rest.clone())).await.unwrap();
    let entries = || server.object("mysqlclusters", "prod", "shop").unwrap()["spec"]["maintenance"].clone();
    let ours =
        json!({ "servers": ["db-2:3306"], "until": "2026-01-01T02:00:02Z", "reason": "new disk", "owner": "ada" });
    assert_eq!((entries()[0]["servers"][0].as_str(), &entries()[1]), (Some("db-3:3306"), &ours));
    maintenance::run(&mut session, &args("db-2:3306", None)).await.unwrap();
    assert_eq!(entries().as_array().unwrap().len(), 1);
    let error = maintenance::run(&mut session, &args("db-7:3306", rest)).await.unwrap_err();
    assert!(error.to_string().starts_with("db-7:3306 is not a server of shop"), "{error}");
}

#[tokio::test]
async fn ending_maintenance_also_ends_registered_downtimes() {
    let server = with(&healthy());
    let rests = json!({ "downtimes": [rest("db-2:3306"), rest("db-3:3306")], "maintenance": [rest("db-2:3306")] });
    server.put("mysqlregistrations", &registered(&rests));
    let (mut session, screen) = session(&server);
    let (cluster, host, output) = ("shop".to_owned(), "db-2".to_owned(), Output::Text);
    let args = maintenance::MaintenanceArgs { cluster, server: host, rest: None, wait: NO_WAIT, output };
    maintenance::run(&mut session, &args).await.unwrap();
    assert_eq!(screen.text(), "maintenance of db-2 has ended\n");
    let left = server.object("mysqlregistrations", "prod", "shop").unwrap();
    assert_eq!((&left["spec"]["downtimes"], &left["spec"]["maintenance"]), (&json!([rest("db-3:3306")]), &json!(null)));
    let entries = left["spec"]["changes"].as_array().unwrap().iter();
    let entries: Vec<_> =
        entries.map(|entry| format!("{} {} {}", entry["what"], entry["server"], entry["by"])).collect();
    assert_eq!(entries, [r#""end-downtime" "db-2:3306" "ada""#, r#""end-maintenance" "db-2:3306" "ada""#]);
}

#[tokio::test]
async fn ack_of_a_cluster_annotates_its_unacknowledged_failovers() {
    let server = with(&healthy());
    let (mut session, screen) = session(&server);
    let mut known = succeeded();
    known["metadata"]["name"] = json!("shop-5");
    known["status"]["acknowledged"] = json!(true);
    [succeeded(), switched_over(), known].iter().for_each(|record| drop(server.put("mysqlfailovers", record)));
    let comment = Some("new disk".to_owned());
    let args = ack::AckArgs { target: "shop".to_owned(), comment, wait: NO_WAIT, output: Output::Text };
    ack::run(&mut session, &args).await.unwrap();
    let annotations = server.object("mysqlfailovers", "prod", "shop-7").unwrap()["metadata"]["annotations"].clone();
    assert_eq!(
        annotations,
        json!({ "mysql.baton.dev/acknowledged-by": "ada", "mysql.baton.dev/acknowledged-comment": "new disk" })
    );
    ack::run(&mut session, &args).await.unwrap();
    assert_eq!(
        screen.text(),
        "MysqlFailover shop-7 acknowledged: DeadPrimary on db-1:3306\nshop has no unacknowledged failovers\n"
    );
}
