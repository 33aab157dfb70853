//! Tests of how the pages show audit entries, conditions that block automatic actions, and requests that would be
//! refused.

use std::sync::{Arc, atomic::Ordering};

use axum::Router;
use baton::{core::model::id::ClusterKey, http::orchestrator};
use serde_json::json;

use super::{World, failover, key, pages, post, read, visible_text, world::FakeCluster};

fn api(world: &Arc<World>) -> Router {
    orchestrator::router(world.clone())
}

#[tokio::test]
async fn audit_page_lists_every_change_with_its_requester() {
    let world = World::of(5);
    let (pages, api) = (pages(&world), api(&world));
    for call in [
        "begin-downtime/shop-db-3/3306/bob/disk/1h",
        "register-candidate/shop-db-2/3306/prefer",
        "set-cluster-alias/crm?alias=sales",
        "disable-global-recoveries",
    ] {
        read(&api, &format!("/api/{call}")).await;
    }
    let moved = json!({ "act": "move", "server": "shop-db-3:3306", "source": "shop-db-2:3306" });
    post(&pages, "shop/do", moved).await;
    let ann = "requested by ann at 192.0.2.7";
    let all = visible_text(&read(&pages, "/web/audit").await);
    for (what, expected) in [
        ("begin-downtime prod/shop", "shop-db-3:3306 owner: bob, reason: disk, until"),
        ("register-candidate prod/shop", &*format!("shop-db-2:3306 Prefer; {ann}")),
        ("put-instance-tag prod/shop", &*format!("shop-db-5:3306 role=reports; {ann}")),
        ("set-cluster-alias prod/crm", &*format!("prod/crm; sales; {ann}")),
        ("disable-global-recoveries all", &*format!("all clusters; {ann}")),
        ("Relocate prod/shop", "to shop-db-2:3306; requested by web page; Succeeded"),
        ("DeadPrimary prod/shop", "shop-db-2:3306 became the writable primary after 740 ms"),
    ] {
        assert!(all.contains(what) && all.contains(expected), "{what}, {expected}: {all}");
    }
    let found = visible_text(&read(&pages, "/web/audit?q=Reason:%20DISK").await);
    assert!(found.contains("begin-downtime") && !found.contains("register-candidate"), "{found}");
    let own = visible_text(&read(&pages, "/web/clusters/prod/crm").await);
    assert!(own.contains("set-cluster-alias") && !own.contains("begin-downtime"), "{own}");
}

#[tokio::test]
async fn audit_filter_by_cluster_excludes_clusters_with_similar_names() {
    let world = World::of(5);
    for (namespace, name) in [("preprod", "shop"), ("prod", "shop-eu")] {
        let made = FakeCluster { records: vec![failover(name, "Succeeded", 5)], ..FakeCluster::new(name, 1) };
        world.made().insert(ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() }, made);
    }
    let pages = pages(&world);
    for (query, others) in [("prod/shop", false), ("prod/sho", true)] {
        let text = visible_text(&read(&pages, &format!("/web/audit?q={query}")).await);
        let lists = |cluster: &str| text.contains(&format!("DeadPrimary {cluster} "));
        let listed = ["prod/shop", "preprod/shop", "prod/shop-eu"].map(lists);
        assert_eq!(listed, [true, others, others], "{query}: {text}");
    }
}

#[tokio::test]
async fn downtime_from_the_api_is_shown_with_its_owner_and_reason() {
    let world = World::of(5);
    read(&api(&world), "/api/begin-downtime/shop-db-1/3306/bob/disk/1h").await;
    let text = visible_text(&read(&pages(&world), "/web/clusters/prod/shop").await);
    let (_, held) =
        text.split_once("Restrictions on automatic failover shop-db-1:3306: under maintenance (").expect(&text);
    assert!(held.contains("left), so excluded from promotion and automatic failover: disk (bob)"), "{text}");
}

#[tokio::test]
async fn global_pause_is_shown_and_outlasts_resuming_one_cluster() {
    let (world, all) = (World::of(5), "all clusters are paused by ann");
    world.change("mail", |made| made.policy.all_paused = Some(all.to_owned()));
    let pages = pages(&world);
    let text = visible_text(&read(&pages, "/web/clusters/prod/mail").await);
    assert!(text.contains(&format!("Restrictions on automatic failover {all}")), "{text}");
    let (_, plan) = post(&pages, "mail/plan", json!({ "act": "resume" })).await;
    assert!(plan.contains("Remaining restrictions on automatic failover") && plan.contains(all), "{plan}");
    assert!(!plan.contains("the cluster is paused") && !plan.contains("Automatic actions are enabled again"), "{plan}");
}

#[tokio::test(start_paused = true)]
async fn failover_plan_warns_of_failed_checks_but_allows_forcing() {
    let world = World::of(5);
    let pages = pages(&world);
    let planned = async |server: &str, expected: &str, fine: bool| {
        let (_, plan) = post(&pages, "shop/plan", json!({ "act": "failover", "server": server })).await;
        assert!(plan.contains(expected) && !plan.contains(" disabled>"), "{server}: {plan}");
        let warns = ["FAILED", "despite the failed check"].map(|text| plan.contains(text));
        assert_eq!(warns, [!fine; 2], "{server}: {plan}");
    };
    planned("", "ready to start", true).await;
    planned("shop-db-2:3306", "ready to start", true).await;
    planned("shop-db-5:3306", "cannot be promoted: the server is not a direct replica of the primary", false).await;
    planned("shop db", "port is not a number", false).await;
    let unfinished = |record: Option<&str>| {
        let mut clusters = world.made();
        let picture = clusters.get_mut(&key("shop")).unwrap().picture.as_mut().unwrap();
        Arc::make_mut(picture).history.unfinished = record.map(str::to_owned);
    };
    unfinished(Some("shop-5"));
    planned("", "another failover or switchover is in progress", false).await;
    unfinished(None);
    world.leaderless.store(true, Ordering::Relaxed);
    planned("", "the operator has no leader", false).await;
}

#[tokio::test]
async fn recovery_page_names_the_command_for_hook_logs() {
    let text = visible_text(&read(&pages(&World::of(5)), "/web/clusters/prod/shop/recoveries/shop-4").await);
    assert!(text.contains("Show it with kubectl baton -n prod logs shop-4"), "{text}");
}
