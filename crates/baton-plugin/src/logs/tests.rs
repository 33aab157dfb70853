//! Tests how `kubectl baton logs` merges and follows the logs of several pods.

use baton_client::testing::{self as api_server, ApiServer, Verb};
use serde_json::json;

use super::*;
use crate::tests::{healthy, session, succeeded, with};

fn line(time: &str, cluster: &str, message: &str) -> String {
    let recovery = format!("{}-7", cluster.trim_start_matches("prod/"));
    let json = json!({ "timestamp": time, "level": "INFO", "message": message, "cluster": cluster, "recovery": recovery,
        "target": "baton" });
    format!("{time} {json}\n")
}

fn pod(server: &ApiServer, namespace: &str, name: &str, labels: &serde_json::Value, log: &str) {
    let job = if namespace == "prod" { "Job" } else { "ReplicaSet" };
    let owner = json!({ "apiVersion": "batch/v1", "kind": job, "name": "x", "uid": "x" });
    server.put(
        "pods",
        &json!({ "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": name, "namespace": namespace, "labels": labels, "ownerReferences": [owner] },
        "spec": { "containers": [{ "name": "main", "image": "registry.example/baton:0.1.0" }] } }),
    );
    server.set_log(namespace, name, log);
}

/// Returns a fake API server with a cluster, a failover record, and the logs of two operator pods and one hook Job.
pub(crate) fn server_with_logs() -> ApiServer {
    let server = with(&healthy());
    server.put("mysqlfailovers", &succeeded());
    let operator = json!({ "app": "baton" });
    let first = line("2026-12-20T10:00:01.5Z", "prod/shop", "one") + &line("2026-12-20T10:00:02Z", "prod/crm", "no");
    pod(&server, "baton", "baton-a", &operator, &(first + &line("2026-12-20T10:00:03Z", "prod/shop", "four")));
    pod(&server, "baton", "baton-b", &operator, &line("2026-12-20T10:00:01.75Z", "prod/shop", "two"));
    let of_job = json!({ "mysql.baton.dev/cluster": "shop", "mysql.baton.dev/record": "shop-7" });
    pod(&server, "prod", "shop-7-hook-x", &of_job, "2026-12-20T10:00:02.5Z + curl https://ada:hunter2@example.org\n");
    server
}

fn args(target: &str) -> LogsArgs {
    let operator = Operator { namespace: None, selector: "app=baton".to_owned() };
    LogsArgs { target: target.to_owned(), operator, since: SignedDuration::from_hours(1), follow: false }
}

#[tokio::test]
async fn pod_logs_are_merged_by_timestamp() {
    let server = server_with_logs();
    for target in ["shop", "shop-7"] {
        let (mut session, screen) = session(&server);
        assert_eq!(run(&mut session, &args(target)).await.unwrap(), CommandOutcome::Done);
        insta::assert_snapshot!("merged", screen.text());
    }
}

#[tokio::test]
async fn unreadable_pod_log_does_not_hide_other_pods() {
    let server = server_with_logs();
    server.set_faults(|call| {
        (call.name == "baton-a" && call.subresource.is_some()).then_some(api_server::Fault::Refuse(500))
    });
    let (mut session, screen) = session(&server);
    run(&mut session, &args("shop")).await.unwrap();
    let text = screen.text();
    assert!(
        text.starts_with("baton-a: failed to read the log") && text.contains("two") && !text.contains("four"),
        "{text}"
    );
}

#[tokio::test(start_paused = true)]
async fn follow_retries_after_server_errors_and_stops_when_forbidden() {
    let server = server_with_logs();
    let (mut session, screen) = session(&server);
    let fail = |status| {
        server.set_faults(move |call| (call.verb == Verb::List).then_some(api_server::Fault::Refuse(status)));
    };
    let story = async {
        sleep(Duration::from_millis(500)).await;
        fail(500);
        sleep(Duration::from_secs(3)).await;
        server.clear_faults();
        server.set_log("baton", "baton-b", &line("2026-12-20T10:00:09Z", "prod/shop", "five"));
        sleep(Duration::from_secs(2)).await;
        fail(403);
        sleep(Duration::from_secs(5)).await;
    };
    let args = LogsArgs { follow: true, ..args("shop") };
    let ended = tokio::select! {
        ended = run(&mut session, &args) => ended,
        () = story => panic!("--follow continued after a 403 response"),
    };
    assert!(ended.unwrap_err().to_string().starts_with("failed to list the operator's pods"));
    let text = screen.text();
    assert_eq!((text.matches("retrying").count(), text.matches("five").count()), (1, 1), "{text}");
}

#[tokio::test(start_paused = true)]
async fn follow_prints_each_line_once() {
    let server = server_with_logs();
    let (mut session, screen) = session(&server);
    let more = async {
        sleep(Duration::from_millis(2500)).await;
        let old = line("2026-12-20T10:00:01.75Z", "prod/shop", "two");
        server.set_log("baton", "baton-b", &(old + &line("2026-12-20T10:00:09Z", "prod/shop", "five")));
        sleep(Duration::from_secs(2)).await;
    };
    let args = LogsArgs { follow: true, ..args("shop") };
    tokio::select! {
        ended = run(&mut session, &args) => panic!("{ended:?}"),
        () = more => {}
    }
    let text = screen.text();
    assert_eq!((text.lines().count(), text.matches("five").count(), text.matches("two").count()), (5, 1, 1), "{text}");
}
