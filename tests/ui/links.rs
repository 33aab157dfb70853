//! Tests that follow links as a browser does: under the API prefix, through pagination, and from orchestrator's old
//! URLs.

use std::collections::BTreeSet;

use axum::{Router, body::Body, http::Request};
use baton::http::orchestrator;
use regex::Regex;
use tower::ServiceExt;

use super::{World, failover, key, pages, read, visible_text};

/// Resolves `link` relative to the page at `path`, as a browser does.
fn follow(path: &str, link: &str) -> String {
    let path = path.split('?').next().unwrap();
    let (link, query) = link.find('?').map_or((link, ""), |at| link.split_at(at));
    match link {
        "" => return format!("{path}{query}"),
        link if link.starts_with('/') => return format!("{link}{query}"),
        _ => {}
    }
    let mut words: Vec<_> = path.split('/').collect();
    words.pop();
    for word in link.split('/') {
        match word {
            "." => {}
            ".." => {
                words.pop();
            }
            word => words.push(word),
        }
    }
    format!("{}{query}", words.join("/"))
}

/// Returns the URLs that a page refers to, including its stylesheet, script and form targets.
fn links(path: &str, page: &str) -> Vec<String> {
    let link = Regex::new(r##" (?:href|src|action)="([^"#][^"]*)""##).unwrap();
    link.captures_iter(page).map(|found| follow(path, &found[1].replace("&amp;", "&"))).collect()
}

/// Requests `path` and returns the target of the redirect.
async fn redirect_target(router: &Router, path: &str) -> String {
    let answer = router.clone().oneshot(Request::get(path).body(Body::empty()).unwrap()).await.unwrap();
    assert!(answer.status().is_redirection(), "{path}: {}", answer.status());
    follow(path, answer.headers()["location"].to_str().unwrap())
}

#[tokio::test]
async fn every_link_works_under_a_path_prefix() {
    let served = orchestrator::with_prefix("/baton", pages(&World::of(5)));
    for typed in ["/baton", "/baton/", "/baton/web"] {
        assert_eq!(redirect_target(&served, typed).await, "/baton/web/", "{typed}");
    }
    assert_eq!(redirect_target(&served, "/").await, "/web/", "a proxy may have removed the prefix");
    let (mut left, mut seen) = (vec!["/baton/web/".to_owned()], BTreeSet::new());
    while let Some(path) = left.pop() {
        assert!(path.starts_with("/baton/web/"), "{path}");
        let text = read(&served, &path).await;
        left.extend(links(&path, &text).into_iter().filter(|link| seen.insert(link.clone())));
    }
    for wanted in ["", "page.js", "operator", "audit?q=prod/shop", "clusters/prod/shop/recoveries/shop-4"] {
        assert!(seen.contains(&format!("/baton/web/{wanted}")), "{wanted}: {seen:?}");
    }
}

#[tokio::test]
async fn pagination_links_reach_the_whole_history() {
    let world = World::of(5);
    let records = (0..230).map(|number| {
        let mut record = failover("shop", "Succeeded", 60 + number);
        record.metadata.name = Some(format!("shop-{number}"));
        record
    });
    world.made().get_mut(&key("shop")).unwrap().records = records.collect();
    let pages = pages(&world);
    let mut path = "/web/clusters/prod/shop".to_owned();
    let mut counts = Vec::new();
    loop {
        let page = read(&pages, &path).await;
        counts.push(page.matches("recoveries/shop-").count());
        let older = links(&path, &page).into_iter().find(|link| link.contains("skip="));
        let Some(older) = older else { break };
        path = older;
    }
    assert_eq!((counts, path.as_str()), (vec![25, 200, 5], "/web/history?q=prod/shop&skip=225"));
    let all = visible_text(&read(&pages, "/web/history").await);
    assert!(all.contains("billing-4") && all.contains("Older entries (31)"), "{all}");
}

#[tokio::test]
async fn orchestrator_urls_redirect_to_equivalent_pages() {
    let served = orchestrator::with_prefix("/orc", pages(&World::of(5)));
    for (old, new) in [
        ("clusters", ""),
        ("discover", ""),
        ("clusters-analysis", "analyses"),
        ("cluster/shop-db-1:3306", "clusters/prod/shop"),
        ("cluster/shop-db-1%3A3306", "clusters/prod/shop"),
        ("cluster/alias/shop", "clusters/prod/shop"),
        ("cluster/instance/shop-db-3/3306", "clusters/prod/shop"),
        ("cluster-pools/crm-db-1:3306", "clusters/prod/crm"),
        ("cluster/crm-primary:3306", "clusters/prod/crm"),
        ("cluster/gone-db-1:3306", "?q=gone-db-1:3306"),
        ("search/db%2D2", "?q=db-2"),
        ("search?s=db-2", "?q=db-2"),
        ("audit/3", "audit"),
        ("audit/instance/shop-db-3/3306", "audit?q=shop-db-3:3306"),
        ("audit-recovery", "history"),
        ("audit-recovery/2", "history"),
        ("audit-recovery/cluster/shop-db-1:3306/0", "history?q=prod/shop"),
        ("audit-recovery/alias/crm", "history?q=prod/crm"),
        ("audit-recovery/uid/shop-4", "clusters/prod/shop/recoveries/shop-4"),
        ("audit-recovery/uid/shop-epoch-4", "clusters/prod/shop/recoveries/shop-4"),
        ("audit-recovery-steps/shop-4", "clusters/prod/shop/recoveries/shop-4"),
        ("audit-failure-detection", "history"),
        ("status", "operator"),
    ] {
        let (old, new) = (format!("/orc/web/{old}"), format!("/orc/web/{new}"));
        assert_eq!(redirect_target(&served, &old).await, new, "{old}");
        read(&served, &new).await;
    }
}
