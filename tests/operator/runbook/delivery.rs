//! Tests that hooks are checked beforehand, arrive in order, and show when they fail.

use std::fs;

use baton::testing::process::run;
use serde_json::{Value, json};

use super::site::{Site, assert_contains};
use crate::{
    fixture::{API_SERVER, free_address, root, servers},
    hooks::{secret, shell},
};

fn with(hooks: &Value) -> Value {
    json!({ "discovery": { "follow": false }, "hooks": hooks })
}

#[tokio::test]
async fn veto_that_cannot_run_is_reported_before_the_outage() {
    let _shared = API_SERVER.read().await;
    let (site, topology) = (Site::start("evidence", "0").await, servers(1, &[]).await);
    let (fixture, mut check) = (&site.fixture, shell("check", &["PreFailover"], "Abort", "true"));
    check["job"]["serviceAccountName"] = json!("checker");
    check["job"]["env"] =
        json!([{ "name": "KEY", "valueFrom": { "secretKeyRef": { "name": "api", "key": "token" } } }]);
    let spec = with(&json!([check, site.hook("note", &["PostFailover"], "$(BATON_TYPO)")]));
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    let reports = async |text: &str| {
        let message = async || fixture.condition("shop", "FailoverReady", "False", "HookRefuses").await.to_string();
        fixture.until(text, async || message().await.contains(text)).await;
    };
    reports("Secret api does not exist").await;
    secret(fixture, "api", json!({ "other": "x" })).await;
    reports("Secret api lacks the required key token").await;
    secret(fixture, "api", json!({ "token": "x" })).await;
    reports("checker").await;
    run("kubectl", &["-n", fixture.namespace(), "create", "serviceaccount", "checker"]).unwrap();
    fixture.condition("shop", "FailoverReady", "True", "Ready").await;
    assert_contains(&fixture.condition("shop", "SpecWarning", "True", "HookCannotRun").await, &["note", "BATON_TYPO"]);
    assert!(site.own_jobs().await.is_empty());
}

#[tokio::test]
async fn retry_for_an_earlier_epoch_never_comes_last() {
    let _shared = API_SERVER.read().await;
    for waiting in [0, 1] {
        let (site, topology) =
            (Site::start(&format!("order{waiting}"), &waiting.to_string()).await, servers(1, &[]).await);
        let mut balancer = site.hook("balancer", &["PostPrimaryFailover"], "$(BATON_EPOCH)");
        balancer["retries"] = json!(3);
        site.fixture.healthy("shop", &topology, &with(&json!([balancer]))).await;
        site.ready_jobs(2 * waiting).await;
        site.respond(&[(503, "later")]);
        site.fixture.switch_over("there", json!({ "clusterName": "shop" })).await;
        site.receives("/balancer", 1).await;
        site.fixture.switch_over("back", json!({ "clusterName": "shop" })).await;
        assert_eq!(site.receives("/balancer", 3).await, ["1", "1", "2"]);
    }
}

#[tokio::test]
async fn outage_without_a_failover_sends_its_message() {
    let _shared = API_SERVER.read().await;
    let (site, mut topology) = (Site::start("outage", "0").await, servers(1, &[]).await);
    let chat =
        site.hook("chat", &["OnFailureDetection", "PostUnsuccessfulFailover"], "$(BATON_EVENT): $(BATON_MESSAGE)");
    site.fixture.healthy("shop", &topology, &with(&json!([chat]))).await;
    topology.servers.iter_mut().rev().for_each(|server| server.crash().unwrap());
    let messages = site.receives("/chat", 2).await.join("\n");
    println!("{messages}");
    assert_contains(&messages, &["OnFailureDetection: ", "PostUnsuccessfulFailover: ", "no failover starts: "]);
}

/// The responses imitate the services.
#[tokio::test]
async fn refused_chat_messages_show_and_can_be_sent_again() {
    const TOKEN: &str = "d41d8cd98f00b204e9800998";
    let _shared = API_SERVER.read().await;
    let (site, topology) = (Site::start("chat", "1").await, servers(1, &[]).await);
    let example = fs::read_to_string(root().join("manifests/examples/chat.yaml")).unwrap();
    let example: Value = serde_saphyr::from_str(&example.replace("retries: 3", "retries: 0")).unwrap();
    for name in ["slack", "dingtalk", "wecom", "feishu"] {
        secret(&site.fixture, name, json!({ "url": format!("{}/{name}?key={TOKEN}\n", site.url) })).await;
    }
    site.fixture.healthy("shop", &topology, &with(&example["spec"]["hooks"])).await;
    site.ready_jobs(2).await;
    let refusal = r#"{"errcode":93000,"errmsg":"invalid key d41d8cd98f00b204e9800998"}"#;
    site.respond(&[(403, "invalid_token"), (200, r#"{"errcode":310000}"#), (200, refusal), (200, r#"{"code":19024}"#)]);
    site.fixture.switch_over("there", json!({ "clusterName": "shop" })).await;
    let record = site.finished("shop-epoch-1").await.to_string();
    assert!(record.contains("93000") && !(record + &site.fixture.log()).contains(TOKEN));
    let warning = async || site.fixture.condition("shop", "SpecWarning", "True", "HookFailed").await.to_string();
    site.fixture.until("the last failure in the status", async || warning().await.contains("feishu")).await;
    for command in ["status shop", "doctor shop", "history shop"] {
        assert_contains(&site.plugin(command).await.1, &["failed", "slack", "dingtalk", "wecom", "feishu"]);
    }
    let accepted = (200, r#"{"errcode":0,"errmsg":"ok"}"#);
    site.respond(&[(200, "ok"), accepted, accepted, (200, r#"{"code":0,"data":{},"msg":"success"}"#)]);
    assert!(site.plugin("hooks rerun shop --timeout 2m").await.0);
    let sent: Value = serde_json::from_str(&site.received(&format!("/feishu?key={TOKEN}"))[1]).unwrap();
    assert_contains(&sent["content"]["text"], &["Baton shop: Succeeded 127.0.0.1"]);
    site.fixture.switch_over("back", json!({ "clusterName": "shop" })).await;
    assert_contains(&site.plugin("hooks rerun shop-epoch-1").await.1, &["the primary has changed again"]);
}

#[tokio::test]
async fn test_calls_only_the_named_hooks_and_an_unreachable_veto_can_pass() {
    let _shared = API_SERVER.read().await;
    let (site, topology) = (Site::start("hook-test", "1").await, servers(1, &[]).await);
    let http = json!({ "url": format!("http://{}", free_address()) });
    let hooks = json!([
        { "name": "down", "events": ["PreSwitchover"], "failurePolicy": "Abort", "whenUnreachable": "Ignore", "http": http },
        site.hook("called", &["PostFailover"], "$(BATON_TEST) $(BATON_NEW_PRIMARY)"),
        site.hook("shown", &["PostFailover"], "hello $(BATON_CLUSTER)"),
        site.hook("early", &["PreFailover"], "successor=$(BATON_NEW_PRIMARY)."),
        shell("script", &["PostFailover"], "Ignore", "exit 1"),
    ]);
    site.fixture.healthy("shop", &topology, &with(&hooks)).await;
    site.ready_jobs(2).await;
    let (passed, text) = site.plugin("hooks test shop --call called --timeout 2m").await;
    assert_contains(&text, &["FAILED   down", "ok       script", "would send POST", "hello shop", "successor=."]);
    assert_eq!((passed, site.received("/")), (false, vec![format!("true {}", topology.servers[0].addr())]));
    site.fixture.switch_over("there", json!({ "clusterName": "shop" })).await;
}

#[tokio::test]
async fn lasting_veto_sends_one_message() {
    let _shared = API_SERVER.read().await;
    let (site, mut topology) = (Site::start("lasting-veto", "1").await, servers(1, &[]).await);
    let chat = site.hook("chat", &["OnFailureDetection", "PostUnsuccessfulFailover"], "$(BATON_EVENT)");
    let mut failing = site.hook("failing", &["PostUnsuccessfulFailover"], "again");
    failing["http"]["expect"] = json!("never");
    let hooks = json!([shell("check", &["PreFailover"], "Abort", "echo locked; exit 1"), chat, failing]);
    site.fixture.healthy("shop", &topology, &with(&hooks)).await;
    site.ready_jobs(2).await;
    topology.servers[0].crash().unwrap();
    assert_contains(&site.fixture.condition("shop", "FailoverReady", "False", "HookRefuses").await, &["locked"]);
    assert_contains(&site.finished("shop-epoch-2").await, &["Refused", "skipped"]);
    assert_eq!(site.received("/chat").len(), 2);
    assert_eq!(site.received("/failing").len(), 2, "a message that was not delivered is sent again");
}

#[tokio::test]
async fn route_that_cannot_be_updated_is_reported_before_the_outage() {
    let _shared = API_SERVER.read().await;
    let (site, topology) = (Site::start("dead-route", "0").await, servers(1, &[]).await);
    let spec = json!({ "routing": { "consul": { "url": format!("http://{}", free_address()) } } });
    site.fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    assert_contains(&site.fixture.condition("shop", "FailoverReady", "False", "RouteFailing").await, &["Consul"]);
}

#[tokio::test]
async fn old_primary_is_a_replica_when_post_switchover_runs() {
    let _shared = API_SERVER.read().await;
    let (site, topology) = (Site::start("rejoined", "1").await, servers(1, &[]).await);
    let port = topology.servers[0].addr().port().to_string();
    secret(
        &site.fixture,
        "old",
        json!({ "host": "127.0.0.1", "port": port, "username": "baton", "password": "baton" }),
    )
    .await;
    let statement = "SELECT COUNT(*) = 0 AS veto FROM performance_schema.replication_connection_status";
    let hooks = json!([{ "name": "look", "events": ["PostSwitchover"], "sql": { "secretName": "old", "statement": statement } }]);
    site.fixture.healthy("shop", &topology, &with(&hooks)).await;
    site.ready_jobs(2).await;
    site.fixture.switch_over("there", json!({ "clusterName": "shop" })).await;
    assert_eq!(site.finished("shop-epoch-1").await["hooks"][0]["message"], "the result has no veto");
}
