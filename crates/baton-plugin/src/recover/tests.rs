//! Tests the plan that `kubectl baton recover` prints, and the request that it creates.

use baton_client::testing::ApiServer;
use baton_core::{
    failover::guided::{Situation, plan},
    testing::snapshot::{Cluster, addr, policy, transactions},
};

use super::*;
use crate::tests::{healthy, session, with};

fn args() -> RecoverArgs {
    RecoverArgs {
        cluster: "shop".to_owned(),
        to: None,
        gone: Vec::new(),
        accept_loss: None,
        yes: false,
        dry_run: false,
        reason: "split brain".to_owned(),
        skip_hooks: false,
        operator: Operator { namespace: None, selector: "app=baton".to_owned() },
        wait: Wait { wait: false, timeout: None },
        output: Output::Text,
    }
}

/// Returns an API server whose operator sees two writable servers. `r2` has written three transactions, and `p` five
/// that `r2` lacks.
fn two_writable() -> ApiServer {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.server("p").observation.executed = transactions(1, 105);
    let rival = &mut cluster.server("r2").observation;
    (rival.settings.read_only, rival.settings.super_read_only, rival.channels) = (false, false, Vec::new());
    rival.executed = rival.executed.union(&transactions(3, 3));
    let what = plan(&Situation::new(&cluster.look(), &policy(), None), None, &[]);
    assert_eq!(what.primary, Some(addr("p")));
    let response = OperatorResponse { operator: "baton-a".to_owned(), version: "0.1.0".to_owned(), leads: true, what };
    let server = with(&healthy());
    let pod = json!({ "apiVersion": "v1", "kind": "Pod", "spec": { "containers": [{ "name": "main" }] },
        "metadata": { "name": "baton-a", "namespace": "baton", "labels": { "app": "baton" } } });
    server.put("pods", &pod);
    server.set_proxied(move |_, _| (200, json!(response).to_string()));
    server
}

#[tokio::test]
async fn dry_run_prints_the_plan_and_creates_nothing() {
    let server = two_writable();
    let (mut text, screen) = session(&server);
    assert_eq!(run(&mut text, &RecoverArgs { dry_run: true, ..args() }).await.unwrap(), CommandOutcome::Done);
    insta::assert_snapshot!("plan", screen.text());
    let (mut json, screen) = session(&server);
    run(&mut json, &RecoverArgs { dry_run: true, output: Output::Json, ..args() }).await.unwrap();
    let printed: serde_json::Value = serde_json::from_str(&screen.text()).unwrap();
    crate::tests::assert_released_keys("recover", &printed);
    assert_eq!(printed["loss"], transactions(3, 3).to_string());
    assert_eq!(printed["request"]["metadata"]["annotations"][ANNOTATION_ACCEPT_LOSS], printed["loss"]);
    assert!(text.access.records("shop").await.unwrap().is_empty());
}

#[tokio::test]
async fn request_is_created_only_if_the_user_accepts_the_whole_loss() {
    let server = two_writable();
    let (mut session, screen) = session(&server);
    assert_eq!(run(&mut session, &args()).await.unwrap_err().code(), 2, "there is no terminal");
    let accepting = |set: String| RecoverArgs { accept_loss: Some(set), ..args() };
    assert_eq!(run(&mut session, &accepting("all".to_owned())).await.unwrap_err().code(), 2);
    assert_eq!(run(&mut session, &accepting(transactions(3, 2).to_string())).await.unwrap(), CommandOutcome::Refused);
    assert!(screen.text().contains("--accept-loss does not include 00000003-0000-0000-0000-000000000000:3"));
    session.terminal.confirm = |question| {
        assert_eq!(question, "Make p:3306 the primary of shop, and discard 3 transactions?");
        Some(false)
    };
    assert_eq!(run(&mut session, &args()).await.unwrap(), CommandOutcome::Refused);
    assert!(session.access.records("shop").await.unwrap().is_empty());

    session.terminal.confirm = |_| Some(true);
    assert_eq!(run(&mut session, &args()).await.unwrap(), CommandOutcome::Done);
    let [created] = &session.access.records("shop").await.unwrap()[..] else { panic!("expected one request") };
    assert_eq!(created.annotations()[ANNOTATION_ACCEPT_LOSS], transactions(3, 3).to_string());
    assert_eq!(created.spec.candidate.as_deref(), Some("p:3306"));
}
