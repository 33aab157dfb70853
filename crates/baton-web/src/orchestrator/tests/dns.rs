//! Tests for finding servers by DNS names other than those that Baton knows.

use std::time::{Duration, Instant};

use super::*;
use crate::orchestrator::names::{cache_get, cache_insert, lookup};

/// Fake DNS. The lookup of `slow.example` times out.
pub(super) fn addresses(host: &str) -> Result<Vec<IpAddr>, String> {
    let ips: &[&str] = match host {
        "p" | "writer.example" => &["192.0.2.2", "192.0.2.1"],
        "r1" => &["192.0.2.3"],
        "r2" => &["192.0.2.4", "2001:db8::4"],
        "readers.example" => &["192.0.2.3", "2001:db8::4"],
        "c1" => &["192.0.2.5"],
        "all.example" => &["192.0.2.1", "192.0.2.5"],
        "far.example" => &["198.51.100.1"],
        "slow.example" => return Err("ask again".to_owned()),
        _ => &[],
    };
    Ok(ips.iter().map(|ip| ip.parse().unwrap()).collect())
}

async fn response(backend: &Arc<FakeBackend>, path: &str) -> Value {
    get_from(backend, &format!("/api/{path}")).await.1
}

#[tokio::test]
async fn read_calls_find_a_server_by_dns_alias() {
    let backend = FakeBackend::shop();
    for (host, server) in [("writer.example", "p"), ("192.0.2.3", "r1"), ("2001:db8::4", "r2")] {
        for (path, key) in [("instance", "/Key/Hostname"), ("resolve", "/Details/Hostname")] {
            let found = response(&backend, &format!("{path}/{host}/3306")).await;
            assert_eq!(found.pointer(key), Some(&json!(server)), "{path} {host}: {found}");
        }
    }
    for hint in ["writer.example", "readers.example:3306", "192.0.2.4", "instance/writer.example/3306"] {
        assert_eq!(keys(&response(&backend, &format!("cluster/{hint}")).await).len(), 4, "{hint}");
    }
    for (path, why) in [
        ("instance/readers.example/3306", "readers.example:3306 matches several servers: r1:3306, r2:3306"),
        ("instance/writer.example/3307", "Cannot read instance: writer.example:3307"),
        ("instance/far.example/3306", "Cannot read instance: far.example:3306"),
        ("topology/far.example", "Unable to determine cluster name. clusterHint=far.example"),
        ("instance/slow.example/3306", "ask again"),
        ("topology/slow.example", "ask again"),
    ] {
        assert_eq!(response(&backend, path).await["Message"], why, "{path}");
    }
}

#[tokio::test]
async fn dns_name_of_several_clusters_is_ambiguous() {
    let mut other = snapshot::Cluster::default();
    other.add("c1");
    let backend = FakeBackend::new(vec![shop(), cluster("crm", &mut other)]);
    let found = response(&backend, "cluster/all.example").await;
    assert_eq!(
        found["Message"],
        "all.example matches several clusters: prod/shop, prod/crm; select one as NAMESPACE:NAME"
    );
    assert_eq!(keys(&response(&backend, "cluster/writer.example").await).len(), 4, "the name must match only shop");
}

/// A DNS name could resolve to a different server a moment later.
#[tokio::test]
async fn write_calls_reject_dns_aliases() {
    let backend = FakeBackend::shop();
    for call in ["stop-replica/readers.example/3306", "set-read-only/writer.example/3306", "tag/192.0.2.3/3306?tag=a"] {
        let response = response(&backend, call).await;
        assert!(response["Message"].as_str().unwrap().starts_with("Cannot read instance: "), "{call}: {response}");
    }
    assert_eq!(backend.requests(), Vec::<String>::new());
}

#[tokio::test]
async fn resolve_succeeds_only_if_the_servers_port_responds() {
    let mut fixture = snapshot::Cluster::primary_and_replicas(3);
    fixture.look();
    fixture.fail("r1", FailureKind::Refused);
    fixture.fail("r2", FailureKind::Silent);
    fixture.fail("r3", FailureKind::Credentials);
    let backend = FakeBackend::new(vec![cluster("shop", &mut fixture)]);
    for (server, why) in [
        ("p", "Instance resolved as p:3306"),
        ("r1", "r1:3306: refused"),
        ("r2", "r2:3306: no response within the timeout"),
        ("r3", "Instance resolved as r3:3306"),
        ("far.example", "Cannot read instance: far.example:3306 (only servers that Baton knows are resolved)"),
    ] {
        let response = response(&backend, &format!("resolve/{server}/3306")).await;
        assert_eq!(
            (&response["Message"], response["Code"] == "OK"),
            (&json!(why), why.starts_with("Instance")),
            "{server}"
        );
    }
}

#[tokio::test]
async fn lookup_uses_the_system_resolver() {
    assert!(lookup("localhost").await.unwrap().iter().any(IpAddr::is_loopback));
    assert_eq!(lookup("no\0name").await, Ok(Vec::new()));
}

/// DNS results are cached because one call may need the addresses of thousands of servers.
#[tokio::test]
async fn dns_results_are_cached_for_ten_seconds() {
    let (now, ips) = (Instant::now(), addresses("far.example").unwrap());
    cache_insert("made-up.example".to_owned(), ips.clone(), now);
    assert_eq!(lookup("made-up.example").await, Ok(ips));
    assert_eq!(cache_get("made-up.example", now + Duration::from_secs(10)), None);
}
