//! Tests of which cluster holds a route that several clusters list.

use serde_json::{Value, json};

use super::*;
use crate::controllers::model::routes::external_routes;

fn key(namespace: &str) -> ClusterKey {
    ClusterKey { namespace: namespace.to_owned(), name: "shop".to_owned() }
}

fn haproxy(address: &str) -> Value {
    json!({ "proxies": [{ "name": "edge", "haproxy": { "address": address } }] })
}

/// Registers a cluster whose primary has answered, and which also lists 10.0.0.2 without being able to log in there.
fn register(claims: &RouteClaims, namespace: &str, primary: &str, routing: &Value) -> Slot {
    let server = |address: &str, version: Option<&str>| json!({ "address": address, "role": "Replica", "state": "Answering", "writable": false, "version": version });
    let servers = [server(primary, Some("8.4.0")), server("10.0.0.2:3306", None)];
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": "shop" },
        "spec": { "credentials": { "secretName": "s" }, "domain": "shop.example", "routing": routing },
        "status": { "primary": primary, "servers": servers } });
    let cluster: MysqlCluster = serde_json::from_value(object).unwrap();
    claims.register(&key(namespace), &cluster);
    let routes = external_routes("shop", &cluster.spec);
    Slot::all(&routes).next().unwrap()
}

fn at(host: &str) -> [Destination; 1] {
    [(host.to_owned(), Some(3306))]
}

#[test]
fn route_belongs_to_the_cluster_that_it_points_to_however_it_is_spelled() {
    let proxysql = |address: &str| json!({ "proxies": [{ "name": "p", "proxysql": { "address": address, "secretName": "s", "writerHostgroup": 10 } }] });
    let dns = |server: &str, name: &str| json!({ "dns": { "server": server, "zone": "example", "name": name } });
    let consul = |url: &str, key: &str| json!({ "consul": { "url": url, "key": key } });
    for (of_a, of_b) in [
        (haproxy("localhost:9999"), haproxy("127.0.0.1:9999")),
        (proxysql("proxysql.b.svc:6032"), proxysql("127.0.0.1:6032")),
        (dns("ns2.example:53", "Shop.Example."), dns("ns1.example:53", "shop.example")),
        (dns("ns2.example:53", r"\shop.example"), dns("ns1.example:53", "shop.example")),
        (consul("https://agent-2", "mysql/shop/port"), consul("http://agent-1:8500", "mysql/shop")),
    ] {
        let claims = RouteClaims::default();
        let b = register(&claims, "b", "10.0.0.2:3306", &of_b);
        assert!(!claims.has_rival(&key("b"), &b), "{of_b}");
        let a = register(&claims, "a", "10.0.0.1:3306", &of_a);
        assert!(claims.has_rival(&key("a"), &a), "{of_a}");
        assert_eq!(claims.holder(&key("a"), &a, &at("10.0.0.2")), Some(key("b")), "{of_a}");
        assert_eq!(claims.holder(&key("b"), &b, &at("10.0.0.2")), None, "{of_b}");
    }
}

#[test]
fn equal_targets_on_separate_proxies_do_not_conflict() {
    let claims = RouteClaims::default();
    let a = register(&claims, "a", "10.0.0.1:3306", &haproxy("proxy-a:9999"));
    register(&claims, "b", "10.0.0.2:3306", &haproxy("proxy-b:9999"));
    for current in [&[][..], &at("127.0.0.1"), &at("10.0.0.1")] {
        assert_eq!(claims.holder(&key("a"), &a, current), None, "{current:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn holder_keeps_the_route_through_a_failover_and_a_restart_of_the_proxy() {
    let claims = RouteClaims::default();
    let a = register(&claims, "a", "10.0.0.1:3306", &haproxy("localhost:9999"));
    let b = register(&claims, "b", "10.0.0.3:3306", &haproxy("127.0.0.1:9999"));
    claims.routed(&key("b"), &b, ["10.0.0.3:3306".parse().unwrap()].into());
    register(&claims, "b", "10.0.0.4:3306", &haproxy("127.0.0.1:9999"));
    for current in [&at("10.0.0.3")[..], &[]] {
        assert_eq!(claims.holder(&key("a"), &a, current), Some(key("b")), "{current:?}");
        assert_eq!(claims.holder(&key("b"), &b, current), None, "{current:?}");
    }
    tokio::time::advance(GRACE).await;
    assert_eq!(claims.holder(&key("a"), &a, &[]), None, "the holder did not restore the route in time");
}

#[test]
fn route_is_free_when_its_holder_no_longer_lists_it() {
    let claims = RouteClaims::default();
    let a = register(&claims, "a", "10.0.0.1:3306", &haproxy("localhost:9999"));
    register(&claims, "b", "10.0.0.2:3306", &haproxy("127.0.0.1:9999"));
    assert_eq!(claims.holder(&key("a"), &a, &at("10.0.0.2")), Some(key("b")));
    claims.remove(&key("b"));
    assert_eq!(claims.holder(&key("a"), &a, &at("10.0.0.2")), None);
}

#[test]
fn primary_that_never_accepted_the_login_holds_no_route() {
    let claims = RouteClaims::default();
    let b = register(&claims, "b", "10.0.0.4:3306", &haproxy("127.0.0.1:9999"));
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": "shop" },
        "spec": { "credentials": { "secretName": "s" }, "routing": haproxy("localhost:9999") },
        "status": { "primary": "10.0.0.3:3306" } });
    claims.register(&key("a"), &serde_json::from_value(object).unwrap());
    assert_eq!(claims.holder(&key("b"), &b, &at("10.0.0.3")), None);
}
