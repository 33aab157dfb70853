//! Tests of the page's operations on one server, and of pausing all clusters.

use baton::testing::snapshot::transactions;
use jiff::Timestamp;
use regex::Regex;
use serde_json::json;

use super::{World, key, pages, post, read, send, visible_text};

/// Returns the actions in a server's menu.
fn menu(page: &str, server: &str) -> Vec<String> {
    let button = Regex::new(&format!("data-act=\"(\\w+)\" data-server=\"{server}:3306\"")).unwrap();
    button.captures_iter(page).map(|found| found[1].to_owned()).collect()
}

#[tokio::test]
async fn server_menu_offers_only_applicable_operations() {
    let world = World::of(5);
    world.change("crm", |made| {
        let seen = &mut made.seen.server("crm-db-4").observation;
        seen.executed = seen.executed.union(&transactions(4, 3));
        made.probe(1);
    });
    let pages = pages(&world);
    let replica = ["switchover", "move", "failover", "maintain"];
    for (cluster, number, more) in [
        ("shop", 2, &["StopReplica", "Detach", "Regroup"][..]),
        ("shop", 3, &["StopReplica", "Detach"]),
        ("crm", 3, &["StartReplica", "Detach", "SkipTransaction"]),
        ("crm", 4, &["StopReplica", "Detach", "InjectEmpty"]),
    ] {
        let page = read(&pages, &format!("/web/clusters/prod/{cluster}")).await;
        let server = format!("{cluster}-db-{number}");
        assert_eq!(menu(&page, &server), [&replica[..], more].concat(), "{server}");
        assert_eq!(menu(&page, &format!("{cluster}-db-1")), ["maintain", "Regroup", "SetReadOnly"], "{cluster}");
    }
}

#[tokio::test]
async fn operation_plan_applies_the_operators_checks() {
    let world = World::of(5);
    {
        let mut clusters = world.made();
        let made = clusters.get_mut(&key("crm")).unwrap();
        let seen = &mut made.seen.server("crm-db-4").observation;
        seen.executed = seen.executed.union(&transactions(4, 3));
        made.probe(2);
        // Errant transactions are detected only after the primary has been probed later than the replica.
        made.seen.advance(10);
        made.seen.look_at("crm-db-1");
        made.update_status(Timestamp::now());
    }
    let pages = pages(&world);
    for (cluster, act, number, expected, possible) in [
        ("shop", "StopReplica", 4, "beginning with StopReplication on shop-db-4:3306", true),
        ("shop", "Detach", 4, "beginning with ForgetSource on shop-db-4:3306", true),
        ("shop", "Relocate", 4, "the server is already in the requested state", true),
        ("shop", "Regroup", 1, "beginning with Repoint on shop-db-3:3306", true),
        ("shop", "SetReadOnly", 1, "beginning with SetReadOnly on shop-db-1:3306", true),
        ("shop", "SetWritable", 3, "only the primary can be made writable", false),
        ("shop", "SkipTransaction", 3, "the applier thread has not stopped with an error", false),
        ("shop", "StopReplica", 9, "shop-db-9:3306 is not a server of this cluster", false),
        ("crm", "InjectEmpty", 4, "beginning with InjectEmpty on crm-db-1:3306", true),
        ("crm", "StartReplica", 3, "beginning with StartReplication on crm-db-3:3306", true),
        ("crm", "SkipTransaction", 3, "beginning with SkipTransaction on crm-db-3:3306", true),
    ] {
        let asked = json!({ "act": act, "server": format!("{cluster}-db-{number}:3306") });
        let (_, plan) = post(&pages, &format!("{cluster}/plan"), asked.clone()).await;
        assert!(plan.contains(expected) && plan.contains(&format!("value=\"{act}\"")), "{asked}: {plan}");
        assert_eq!(!plan.contains(" disabled>"), possible, "{asked}: {plan}");
        assert_eq!(world.asked(), "", "{asked}");
        if possible {
            let (_, done) = post(&pages, &format!("{cluster}/do"), asked.clone()).await;
            assert!(done.contains("✓ Done"), "{asked}: {done}");
            let wanted = format!("action: {act}, server: \"{cluster}-db-{number}:3306\", source: None");
            assert!(world.asked().contains(&wanted), "{asked}");
        }
    }
    let unoffered = json!({ "act": "PurgeBinaryLogs", "server": "shop-db-1:3306" });
    assert_eq!(post(&pages, "shop/do", unoffered).await.0, 422);
}

#[tokio::test]
async fn operator_page_pauses_and_resumes_all_clusters() {
    let world = World::of(5);
    let pages = pages(&world);
    for (act, plan, acts, after) in [
        ("pause", "Pause all clusters", "false", "all clusters are paused Resume all clusters…"),
        ("resume", "Resume all clusters", "true", "Pause all clusters…"),
    ] {
        let (_, dialog) = send(&pages, "/web/operator/plan", json!({ "act": act })).await;
        assert!(dialog.contains(plan) && !dialog.contains("name=\"reason\"") && world.asked().is_empty(), "{dialog}");
        let (_, done) = send(&pages, "/web/operator/do", json!({ "act": act })).await;
        assert!(done.contains("✓ Done") && world.asked() == acts, "{done}");
        let page = visible_text(&read(&pages, "/web/operator").await);
        assert!(page.contains(after), "{page}");
    }
    let (_, refused) = send(&pages, "/web/operator/do", json!({ "act": "failover" })).await;
    assert!(refused.contains("Not completed") && world.asked().is_empty(), "{refused}");
}
