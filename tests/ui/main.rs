//! Tests of the web page: its content, its actions and its behavior in a real browser.
//!
//! `cargo test --features testing --test ui -- --ignored serve --nocapture` serves the page with fake clusters for
//! manual inspection.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, missing_docs, unreachable_pub, reason = "a test")]

mod api;
mod audit;
mod browser;
mod health;
mod hostile;
mod instances;
mod links;
mod operations;
mod outdated;
#[path = "../../crates/baton-engine/tests/simulation/random.rs"]
mod random;
mod served;
mod world;

use std::{io::Read, sync::Arc, time::Duration};

use axum::{
    Router,
    body::{Body, to_bytes},
    http::Request,
};
use baton::{
    api::{
        MysqlRegistrationSpec,
        mysql_registration::{AuditEntry, MaintenanceWindow},
    },
    http::ui::router,
};
use flate2::read::GzDecoder;
use futures::{StreamExt, stream};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use world::{World, failover, key};

fn pages(world: &Arc<World>) -> Router {
    router(world.clone(), CancellationToken::new())
}

async fn answer(router: &Router, request: Request<Body>) -> (u16, String) {
    let response = router.clone().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), 1 << 22).await.unwrap();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

async fn read(router: &Router, path: &str) -> String {
    let (status, text) = answer(router, Request::get(path).body(Body::empty()).unwrap()).await;
    assert_eq!(status, 200, "{path}: {text}");
    text
}

/// Returns the visible text of a page's main content, without markup.
fn visible_text(html: &str) -> String {
    let mut text = String::new();
    let mut within = false;
    for letter in html.split_once("<main").unwrap_or(("", html)).1.chars() {
        match letter {
            '<' => within = true,
            '>' if within => {
                within = false;
                text.push(' ');
            }
            _ if !within => text.push(letter),
            _ => {}
        }
    }
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn overview_lists_the_most_urgent_clusters_first() {
    let pages = pages(&World::of(8));
    let text = visible_text(&read(&pages, "/web/").await);
    let place = |what: &str| text.find(what).unwrap_or_else(|| panic!("no {what} in {text}"));
    let order = ["billing prod", "crm prod", "wiki prod", "mail prod", "tenant-005 prod"].map(place);
    assert!(order.is_sorted(), "{text}");
    let pattern = regex::Regex::new(r"DeadPrimary.{0,3} for \d+s: in progress, promoting the new primary").unwrap();
    assert!(pattern.is_match(&text), "{text}");
    assert!(text.contains("Paused"), "{text}");
}

#[tokio::test]
async fn clusters_are_found_by_their_servers() {
    let pages = pages(&World::of(300));
    let text = visible_text(&read(&pages, "/web/?q=TENANT-017-db-2").await);
    assert!(text.contains("1 of 300 clusters") && text.contains("tenant-017-db-2:3306"), "{text}");
    assert!(visible_text(&read(&pages, "/web/?q=no-such").await).contains("0 of 300 clusters"));
}

#[tokio::test]
async fn cluster_page_uses_the_same_text_as_the_plugin() {
    let pages = pages(&World::of(5));
    let text = visible_text(&read(&pages, "/web/clusters/prod/crm").await);
    for expected in [
        "warning : A replica is down or not replicating",
        "NotReplicating for 12m",
        "applier thread is stopped: error 1062: Duplicate entry",
        "If the primary died now, Baton would fail over:",
        "└─ crm-db-4:3306",
        "42 s",
        "Restrictions on automatic failover",
    ] {
        assert_eq!(text.contains(expected), expected != "Restrictions on automatic failover", "{expected}: {text}");
    }
    let text = visible_text(&read(&pages, "/web/clusters/prod/mail").await);
    assert!(text.contains("the cluster is paused; resume it with kubectl baton -n prod resume mail"), "{text}");
    let (status, text) = answer(&pages, Request::get("/web/clusters/prod/none").body(Body::empty()).unwrap()).await;
    assert!(status == 404 && text.contains("The cluster or failover does not exist"), "{text}");
}

#[tokio::test]
async fn recovery_page_shows_a_timeline() {
    let pages = pages(&World::of(5));
    let text = visible_text(&read(&pages, "/web/clusters/prod/shop/recoveries/shop-epoch-4").await);
    for expected in [
        "shop-db-2:3306 became the writable primary after 740 ms; no confirmed write was lost",
        "-120 ms observed shop-db-2:3306: the receiver thread is reconnecting after error 2003",
        "740 ms milestone writes possible again",
        "1.30 s failed shop-db-4:3306: change the replication source, failed after 112 ms: lost connection",
        "shop-db-3:3306 was eligible: rule Neutral, lacks 4 transactions",
        "page-on-call on PostFailover: Failed",
    ] {
        assert!(text.contains(expected), "{expected}: {text}");
    }
    assert!(visible_text(&read(&pages, "/web/history").await).contains("shop-4 shop"));
    assert!(visible_text(&read(&pages, "/web/operator").await).contains("baton-0"));
    assert!(visible_text(&read(&pages, "/web/analyses").await).contains("DeadPrimary on billing-db-1:3306"));
}

/// Names and error messages come from MySQL servers and are untrusted, so pages must escape them.
#[tokio::test]
async fn text_from_servers_is_html_escaped() {
    let world = World::of(5);
    let evil = "<img src=x onerror=alert(1)>\"'&`<script>`\r\n";
    world.made().get_mut(&key("shop")).unwrap().records = {
        let mut record = failover("shop", "Succeeded", 5);
        let status = record.status.as_mut().unwrap();
        status.message = Some(evil.to_owned());
        status.evidence[0].saw = evil.to_owned();
        status.candidates[0].reason = evil.to_owned();
        status.hooks[0].message = Some(evil.to_owned());
        record.spec.cause.reason = Some(evil.to_owned());
        vec![record]
    };
    world.switched.lock().unwrap().push(AuditEntry::new(Timestamp::now(), evil, None, evil, evil));
    for name in ["crm", "billing"] {
        let mut clusters = world.made();
        let status = clusters.get_mut(&key(name)).unwrap().object.status.as_mut().unwrap();
        status.servers[0].alias = Some(evil.to_owned());
        status.servers[0].problems = vec![evil.to_owned()];
        status.domain = Some(evil.to_owned());
        status.analyses.iter_mut().for_each(|analysis| analysis.message = evil.to_owned());
        status.conditions.iter_mut().for_each(|condition| condition.message = evil.to_owned());
    }
    let pages = pages(&world);
    for path in [
        "/web/",
        "/web/?q=%3Cscript%3E%22",
        "/web/analyses",
        "/web/history",
        "/web/audit",
        "/web/clusters/prod/crm",
        "/web/clusters/prod/shop",
        "/web/clusters/prod/shop/recoveries/shop-4",
    ] {
        let text = read(&pages, path).await;
        assert!(!text.contains("<img") && text.matches("<script").count() == 1, "{path}: {text}");
        assert!(text.contains("&#60;"), "{path} must show the escaped text");
    }
}

async fn send(router: &Router, path: &str, asked: Value) -> (u16, String) {
    let request = Request::post(path).header("content-type", "application/json").header("x-baton", "page");
    answer(router, request.body(Body::from(asked.to_string())).unwrap()).await
}

async fn post(router: &Router, path: &str, asked: Value) -> (u16, String) {
    send(router, &format!("/web/clusters/prod/{path}"), asked).await
}

#[tokio::test]
async fn plans_describe_the_action_and_change_nothing() {
    let world = World::of(5);
    let labels = [("kustomize.toolkit.fluxcd.io/name".to_owned(), "databases".to_owned())];
    world.made().get_mut(&key("mail")).unwrap().object.metadata.labels = Some(labels.into());
    let pages = pages(&world);
    for (name, asked, expected, possible) in [
        ("mail", json!({ "act": "resume" }), "Flux manages mail", true),
        ("shop", json!({ "act": "switchover" }), "dry run passed: Baton can switch over from shop-db-1:3306 to", true),
        ("billing", json!({ "act": "switchover" }), "FAILED", false),
        ("shop", json!({ "act": "failover", "server": "shop-db-2:3306" }), "shop-db-1:3306 is writable", true),
        ("shop", json!({ "act": "move", "server": "shop-db-3:3306", "source": "shop-db-2:3306" }), "✓ ok", true),
        (
            "shop",
            json!({ "act": "move", "server": "shop-db-2:3306", "source": "shop-db-5:3306" }),
            "shop-db-5:3306 replicates from this server",
            false,
        ),
        (
            "shop",
            json!({ "act": "move", "server": "shop-db-1:3306", "source": "shop-db-5:3306" }),
            "the server is the primary",
            false,
        ),
        ("shop", json!({ "act": "move", "server": "shop-db-3:3306" }), "choose a server", false),
        (
            "shop",
            json!({ "act": "maintain", "server": "shop-db-3:3306" }),
            "does not promote shop-db-3:3306, and does not replace it",
            true,
        ),
        ("shop", json!({ "act": "pause" }), "takes no automatic action", true),
    ] {
        let (status, text) = post(&pages, &format!("{name}/plan"), asked.clone()).await;
        assert!(status == 200 && text.contains(expected), "{asked}: {text}");
        assert_eq!(!text.contains(" disabled>"), possible, "{asked}: {text}");
    }
    assert_eq!(world.asked(), "");
}

#[tokio::test]
async fn actions_make_the_same_requests_as_the_plugin() {
    let world = World::of(5);
    let pages = pages(&world);
    let server = "shop-db-3:3306";
    for (asked, wanted) in [
        (
            json!({ "act": "switchover", "server": "" }),
            "Switchover(MysqlSwitchoverSpec { cluster_name: \"shop\", to: None, dry_run: false",
        ),
        (
            json!({ "act": "failover", "server": server, "reason": "fire" }),
            "reason: Some(\"fire (web page)\") }, role: Primary, candidate: Some(\"shop-db-3:3306\")",
        ),
        (
            json!({ "act": "move", "server": server, "source": "shop-db-2:3306" }),
            "action: Relocate, server: \"shop-db-3:3306\", source: Some(\"shop-db-2:3306\")",
        ),
        (
            json!({ "act": "maintain", "server": server, "minutes": "30", "reason": "disk" }),
            "Maintain { server: \"shop-db-3:3306\", rest: Some(",
        ),
        (json!({ "act": "serve", "server": server }), "Maintain { server: \"shop-db-3:3306\", rest: None }"),
        (json!({ "act": "pause", "reason": " " }), "Pause { paused: true, by: \"web page\", reason: None }"),
        (json!({ "act": "resume" }), "Pause { paused: false"),
        (json!({ "act": "acknowledge", "record": "shop-4" }), "Acknowledge { record: \"shop-4\""),
    ] {
        let (status, text) = post(&pages, "shop/do", asked.clone()).await;
        assert!(status == 200 && text.contains("✓ Done"), "{asked}: {text}");
        let requests = world.asked();
        assert!(requests.contains(wanted), "{asked}: {requests}");
    }
    for asked in [
        json!({ "act": "maintain", "server": server, "minutes": "30" }),
        json!({ "act": "maintain", "server": server, "minutes": "-1", "reason": "disk" }),
        json!({ "act": "maintain", "server": "unknown:3306", "minutes": "30", "reason": "disk" }),
    ] {
        assert!(post(&pages, "shop/do", asked).await.1.contains("Not completed"));
    }
    assert_eq!(world.asked(), "");
}

#[tokio::test]
async fn history_lists_operations_with_their_requester() {
    let pages = pages(&World::of(5));
    let moved = json!({ "act": "move", "server": "shop-db-3:3306", "source": "shop-db-2:3306", "reason": "new disk" });
    post(&pages, "shop/do", moved).await;
    for path in ["/web/history", "/web/clusters/prod/shop"] {
        let text = visible_text(&read(&pages, path).await);
        let position = text.find("Relocate on shop-db-3:3306 to source shop-db-2:3306 Succeeded new disk (web page)");
        assert!(position.is_some() && position < text.find("shop-4"), "{path}: {text}");
    }
}

#[tokio::test]
async fn ending_maintenance_also_ends_downtimes_from_the_api() {
    let world = World::of(5);
    let [resting, other] = ["shop-db-3:3306", "shop-db-2:3306"];
    let rest = |server: &str| {
        MaintenanceWindow::new(
            server.to_owned(),
            Timestamp::now(),
            Timestamp::MAX,
            "bob".to_owned(),
            "new disk".to_owned(),
        )
    };
    let registered = MysqlRegistrationSpec {
        downtimes: vec![rest(resting), rest(other)],
        maintenance: vec![rest(resting)],
        ..MysqlRegistrationSpec::default()
    };
    world.made().get_mut(&key("shop")).unwrap().registered = Arc::new(registered);
    let (_, text) = post(&pages(&world), "shop/do", json!({ "act": "serve", "server": resting })).await;
    assert!(text.contains("✓ Done"), "{text}");
    let left = Arc::clone(&world.made()[&key("shop")].registered);
    assert!(matches!(&left.downtimes[..], [rest] if rest.server == other) && left.maintenance.is_empty(), "{left:?}");
}

#[tokio::test]
async fn recovery_in_cooldown_has_an_acknowledge_button() {
    let world = World::of(5);
    world.made().get_mut(&key("shop")).unwrap().records = vec![failover("shop", "Succeeded", 5)];
    let pages = pages(&world);
    let held = "failover shop-4 started a";
    let button = "data-act=\"acknowledge\" data-record=\"shop-4\"";
    let page = read(&pages, "/web/clusters/prod/shop").await;
    assert!(page.contains(held) && page.contains(button), "{page}");
    post(&pages, "shop/do", json!({ "act": "acknowledge", "record": "shop-4" })).await;
    let page = read(&pages, "/web/clusters/prod/shop").await;
    assert!(!page.contains(held) && !page.contains(button), "{page}");
}

#[tokio::test]
async fn page_after_a_failover_leads_with_the_cooldown_and_lists_the_dead_server() {
    let world = World::of(5);
    {
        let mut clusters = world.made();
        let shop = clusters.get_mut(&key("shop")).unwrap();
        shop.records = vec![failover("shop", "Succeeded", 5)];
        let (since, cooldown) =
            ("2026-01-01T00:00:00Z", "failover shop-4 started a 1h cooldown; clear it with `ack shop-4`");
        let status = json!({
            "primary": "new:3306",
            "servers": [{ "address": "old:3306", "role": "Detached", "state": "Unreachable", "problems": ["refused"] }],
            "analyses": [{ "code": "DetectionDefeated", "server": "new:3306", "message": "replica_net_timeout", "since": since }],
            "conditions": [
                { "type": "FailoverReady", "status": "False", "reason": "Blocked", "message": cooldown, "lastTransitionTime": since },
                { "type": "SpecWarning", "status": "True", "reason": "HookFailed", "message": "chat", "lastTransitionTime": since },
            ],
        });
        shop.object.status = Some(serde_json::from_value(status).unwrap());
    }
    let page = visible_text(&read(&pages(&world), "/web/clusters/prod/shop").await);
    let (head, rest) = page.split_once("Conditions").unwrap().0.split_once("Problems").unwrap();
    assert!(head.contains("A failover might be held back") && !head.contains("replica_net_timeout"), "{head}");
    assert!(rest.contains("Unreachable on old:3306: refused") && rest.contains("HookFailed"), "{rest}");
    let failover = rest.split_once("Topology").unwrap().1;
    assert_eq!(failover.matches("shop-4 started").count(), 1, "{failover}");
}

#[tokio::test(start_paused = true)]
async fn stalled_or_oversized_request_bodies_are_refused() {
    let pages = pages(&World::of(5));
    let endless = Body::from_stream(stream::pending::<Result<Vec<u8>, std::io::Error>>());
    let request = Request::post("/web/clusters/prod/shop/do").header("content-type", "application/json");
    let (status, _) = answer(&pages, request.body(endless).unwrap()).await;
    assert_eq!(status, 408);
    let long = json!({ "act": "pause", "reason": "x".repeat(5000) });
    assert_eq!(post(&pages, "shop/do", long).await.0, 413);
}

#[tokio::test(start_paused = true)]
async fn event_stream_sends_only_changed_parts() {
    let world = World::of(100);
    // Remove `billing`, whose row changes every second because it shows the duration of a running failover.
    world.made().remove(&key("billing"));
    let pages = pages(&world);
    let page = read(&pages, "/web/").await;
    let sum = page.split_once("data-sum=\"").unwrap().1.split('"').next().unwrap().to_owned();
    let request = Request::get(format!("/web/events?page=/web/&sum={sum}")).body(Body::empty()).unwrap();
    let mut events = pages.clone().oneshot(request).await.unwrap().into_body().into_data_stream();
    let first = events.next().await.unwrap().unwrap();
    assert_eq!(first.as_ref(), b"retry: 500\n\n", "the browser must reconnect quickly when a stream ends");
    // Update intervals pass without an event while nothing changes. Then a replica starts to lag.
    assert!(
        timeout(Duration::from_millis(1200), events.next()).await.is_err(),
        "no event is expected while nothing changes"
    );
    let before = Instant::now();
    world.change("tenant-042", |made| {
        made.seen.server("tenant-042-db-2").observation.channels[0].seconds_behind = Some(7);
    });
    let event = timeout(Duration::from_secs(5), events.next()).await.unwrap().unwrap().unwrap();
    let event = String::from_utf8(event.to_vec()).unwrap();
    assert!(before.elapsed() < Duration::from_secs(2), "the event arrived after {:?}", before.elapsed());
    assert!(event.contains("tenant-042") && event.contains("7 s") && !event.contains("tenant-041"), "{event}");
}

#[tokio::test]
async fn pages_are_small() {
    let pages = pages(&World::of(500));
    for (path, most) in [("/web/clusters/prod/shop", 40_000), ("/web/", 500_000)] {
        let len = read(&pages, path).await.len();
        assert!(len < most, "{path} has {len} bytes");
    }
}

#[tokio::test]
async fn pages_are_compressed_and_events_are_not() {
    let pages = pages(&World::of(500));
    let ask = async |path: &str| {
        let request = Request::get(path).header("accept-encoding", "gzip, deflate, br, zstd");
        pages.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    };
    for (path, packed) in
        [("/web/", true), ("/web/page.js", true), ("/web/icon.svg", false), ("/web/events?page=/web/", false)]
    {
        assert_eq!(ask(path).await.headers().contains_key("content-encoding"), packed, "{path}");
    }
    let sent = to_bytes(ask("/web/").await.into_body(), 1 << 22).await.unwrap();
    let mut text = String::new();
    GzDecoder::new(&sent[..]).read_to_string(&mut text).unwrap();
    assert!(text.contains("tenant-499") && text.trim_end().ends_with("</html>"), "{text}");
    println!("500 clusters: {} bytes, {} uncompressed", sent.len(), text.len());
    assert!(sent.len() < 50_000, "{} bytes", sent.len());
}
