//! Tests the predictions that `kubectl baton simulate kill` prints.

use baton_core::{
    model::{
        hook::{Event, HookSpec},
        id::Epoch,
        policy::{Mode, Policy},
    },
    testing::snapshot::{Cluster, addr, policy},
};
use baton_engine::{cluster_state::ClusterState, facts::History, what_if};
use serde_json::json;

use super::*;
use crate::tests::{healthy, session, with};

/// Builds the state of a cluster with the primary `p` and its replicas `r1` to `r3`. `r2` is an intermediate primary
/// with the replica `r4`, and `r3` cannot be promoted because its binary log is off.
pub(crate) fn picture(change: impl Fn(&mut Policy)) -> ClusterState {
    let mut cluster = Cluster::primary_and_replicas(3);
    cluster.add("r4");
    cluster.follow("r4", "r2");
    cluster.server("r3").observation.settings.log_bin = false;
    cluster.server("r2").observation.lacks = vec!["REPLICATION_SLAVE_ADMIN".to_owned()];
    cluster.look();
    let snapshot = cluster.look();
    let mut policy = policy();
    let hook = |name: &str, on: &[Event], aborts| HookSpec {
        name: name.to_owned(),
        on: on.to_vec(),
        aborts,
        waits: true,
        never: None,
    };
    policy.hooks = vec![
        hook("ask", &[Event::PreFailover], true),
        hook("tell", &[Event::PostFailover, Event::PostUnsuccessfulFailover], false),
    ];
    change(&mut policy);
    let history = History::default();
    let view = Some(what_if::decide_without_requests(&policy, &history, (Epoch(3), None), snapshot.clone()).1.view);
    ClusterState::new(snapshot, policy, history, view)
}

#[test]
fn prediction_is_printed_for_each_server_role() {
    let usual = picture(|_| {});
    let predicted = |picture: &ClusterState, server: &str| {
        render(&what_if::predict_failure(picture, &addr(server)).unwrap(), &PodNames::default())
    };
    insta::assert_snapshot!("primary", predicted(&usual, "p"));
    insta::assert_snapshot!("intermediate", predicted(&usual, "r2"));
    insta::assert_snapshot!("replica", predicted(&usual, "r1"));
    insta::assert_snapshot!("paused", predicted(&picture(|policy| policy.paused = true), "p"));
    let kept = picture(|policy| policy.failover.intermediate = Mode::DetectOnly);
    insta::assert_snapshot!("kept", predicted(&kept, "r2"));
}

#[test]
fn blocked_failover_chooses_no_candidate() {
    let text =
        |picture: ClusterState| render(&what_if::predict_failure(&picture, &addr("p")).unwrap(), &PodNames::default());
    assert!(text(picture(|_| {})).contains("r1:3306 would be chosen: "));
    let paused = text(picture(|policy| policy.paused = true));
    assert!(paused.contains("r1:3306 would be chosen once the block is lifted: "), "{paused}");
}

#[tokio::test]
async fn json_output_is_the_prediction_from_the_operator() {
    let server = with(&healthy());
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "spec": { "containers": [{ "name": "main" }] },
        "metadata": { "name": "baton-a", "namespace": "baton", "labels": { "app": "baton" } } });
    server.put("pods", &pod);
    let prognosis = what_if::predict_failure(&picture(|_| {}), &addr("p")).unwrap();
    server.set_proxied(move |pod, path| {
        assert_eq!((pod, path), ("baton-a:8080", "clusters/prod/shop/kill/u/db-1:3306"));
        let predicted = OperatorResponse {
            operator: "baton-a".to_owned(),
            version: "0.1.0".to_owned(),
            leads: true,
            what: prognosis.clone(),
        };
        (200, json!(predicted).to_string())
    });
    let operator = Operator { namespace: None, selector: "app=baton".to_owned() };
    let args = SimulateArgs { cluster: "shop".to_owned(), server: "db-1".to_owned(), operator, output: Output::Json };
    let (mut session, screen) = session(&server);
    kill(&mut session, &args).await.unwrap();
    insta::assert_snapshot!("json", screen.text());
    server.set_proxied(|_, _| (403, "ann may not".to_owned()));
    let refused = kill(&mut session, &args).await.unwrap_err().to_string();
    assert!(refused.contains("pods/proxy") && refused.contains("ann may not"), "{refused}");
}
