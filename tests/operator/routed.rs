//! Tests routing through a real DNS server, `HAProxy`, MySQL Router and Consul. Clients must follow the primary, and a
//! failover must not wait for these systems.

use std::time::Instant;

use baton::{
    core::model::id::ServerAddr,
    testing::{
        consul::{self, Consul},
        name_server::{KEY, NameServer},
        proxy::{Proxy, SERVER},
        router::Router,
        series::Series,
        topology::Topology,
        writers::{Config, Writers, check},
    },
};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, TIMEOUT, curl, servers_apart, servers_of};

const NAME: &str = "shop.db.example";

async fn apply(fixture: &Fixture, topology: &Topology, names: &NameServer, proxy: Option<&Proxy>) {
    let [name, algorithm, secret] = KEY;
    let data = json!({ "name": name, "algorithm": algorithm, "secret": secret });
    let key = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "dns" }, "stringData": data });
    fixture.kubernetes.apply("Secret", key).await.unwrap();
    let dns = json!({ "server": names.addr(), "zone": "db.example", "ttl": "1s", "tsigSecretName": "dns" });
    let edge = |proxy: &Proxy| json!({ "name": "edge", "haproxy": { "address": proxy.admin, "server": SERVER } });
    let proxies: Vec<_> = proxy.map(edge).into_iter().collect();
    let routing = json!({ "dns": dns, "proxies": proxies });
    let spec = json!({ "domain": NAME, "discovery": { "follow": false }, "routing": routing });
    fixture.healthy("shop", topology, &spec).await;
}

/// Waits until the DNS name points to `host`, and prints the time elapsed since `since`.
async fn points_to(fixture: &Fixture, names: &NameServer, host: &str, since: Instant) {
    let wanted = format!("{NAME}. 1 A {host}");
    fixture.until(&format!("{NAME} points to {host}"), async || names.records(NAME) == [wanted.clone()]).await;
    println!("{NAME} points to {host} after {} ms", since.elapsed().as_millis());
}

#[tokio::test]
async fn clients_follow_the_primary_by_name_and_through_a_proxy() {
    let _shared = API_SERVER.read().await;
    let (mut topology, names) = (servers_apart().await, NameServer::start().await.unwrap());
    let fixture = Fixture::new("routed").await;
    let path = format!("/clusters/{}/shop/primary", fixture.namespace());
    let mut proxy = Proxy::start(&topology.addresses(), &fixture.metrics, &path).await.unwrap();
    apply(&fixture, &topology, &names, Some(&proxy)).await;
    points_to(&fixture, &names, "127.0.0.1", Instant::now()).await;

    // Half of the clients use the listener that the operator updates. The other half use the listener that finds the
    // primary through health checks.
    let config = |addr| Config { writers: 4, rate: 25, ..Config::new(vec![addr]) };
    let told = config(proxy.told.clone());
    let asks = Config { database: "asks".to_owned(), ..config(proxy.asks.clone()) };
    topology.servers[0].query("CREATE DATABASE asks").await.unwrap();
    topology.servers[0].query("GRANT ALL ON asks.* TO app").await.unwrap();
    let (first, second) = (Writers::start(told.clone()).await.unwrap(), Writers::start(asks.clone()).await.unwrap());
    assert!(first.acknowledged(100, TIMEOUT).await && second.acknowledged(100, TIMEOUT).await);

    let (old, since) = (topology.servers[0].addr().to_string(), Instant::now());
    let (at_us, at_other_us) = (first.mark("switchover"), second.mark("switchover"));
    let status = fixture.switch_over("tonight", json!({ "clusterName": "shop" })).await;
    let new = status["to"].as_str().unwrap().to_owned();
    for (writers, at_us, how) in [(&first, at_us, "the operator updates"), (&second, at_other_us, "uses health checks")]
    {
        let again = writers.written_elsewhere(&old, at_us, TIMEOUT).await.expect(how);
        println!("a proxy that {how}: first write to the new primary after {} ms", (again - at_us) / 1000);
    }
    points_to(&fixture, &names, new.rsplit_once(':').unwrap().0, since).await;
    for writers in [&first, &second] {
        let verdict = writers.check_now(&new.parse().unwrap()).await.unwrap();
        assert!(verdict.lost.is_empty(), "a switchover loses nothing: {verdict:?}");
    }

    // Kill the primary while the proxy is down. The operator must update the proxy when it is back.
    let index = topology.servers.iter().position(|server| server.addr().to_string() == new).unwrap();
    fixture.protected("shop", &new).await;
    proxy.stop();
    let since = Instant::now();
    topology.servers[index].crash().unwrap();
    let record = fixture.record("shop-epoch-2", "Succeeded", |status| status["phase"] == "Succeeded").await;
    let last = record["newPrimary"].as_str().unwrap().to_owned();
    points_to(&fixture, &names, last.rsplit_once(':').unwrap().0, since).await;
    fixture.condition("shop", "Stalled", "True", "ProxyNotUpdated").await;
    let at_us = first.mark("the proxy is back");
    proxy.restart().await.unwrap();
    assert!(first.written_elsewhere(&new, at_us, TIMEOUT).await.is_some(), "{}", fixture.log_tail());
    fixture.condition("shop", "Stalled", "False", "Served").await;

    let at = topology.servers.iter().find(|server| server.addr().to_string() == last).unwrap().addr().clone();
    for (writers, config) in [(first, told), (second, asks)] {
        assert!(writers.acknowledged(50, TIMEOUT).await);
        let history = writers.stop().await;
        let verdict = check(&config, &at, &history).await.unwrap();
        assert!(verdict.lost.is_empty(), "{verdict:?}");
    }
}

/// MySQL Router routes either to members of its own InnoDB clusters or to host names. It resolves the name for every
/// connection.
#[tokio::test]
async fn clients_follow_the_primary_through_mysql_router() {
    let _shared = API_SERVER.read().await;
    let (mut topology, names) = (servers_apart().await, NameServer::start_for_everybody().await.unwrap());
    let fixture = Fixture::new("router").await;
    apply(&fixture, &topology, &names, None).await;
    points_to(&fixture, &names, "127.0.0.1", Instant::now()).await;
    let old = topology.servers[0].addr().clone();
    let asked = names.addr().rsplit_once(':').unwrap().0;
    let router = Router::start(&format!("{NAME}:{}", old.port()), asked).await.unwrap();
    let config = Config { writers: 2, rate: 25, ..Config::new(vec![router.addr.clone()]) };
    let writers = Writers::start(config).await.unwrap();
    assert!(writers.acknowledged(50, TIMEOUT).await);
    let at_us = writers.mark("the primary dies");
    topology.servers[0].crash().unwrap();
    let again = writers.written_elsewhere(&old.to_string(), at_us, TIMEOUT).await.expect("a write to the new primary");
    println!("through a router: first write to the new primary after {} ms", (again - at_us) / 1000);
}

/// The keys have the same layout as orchestrator's, so that existing consumers keep working.
#[tokio::test]
async fn consul_keys_point_to_the_primary() {
    let _shared = API_SERVER.read().await;
    let consul = Consul::start().await.unwrap().expect("Consul needs micromamba");
    let (mut topology, fixture) = (servers_apart().await, Fixture::new("keys").await);
    let key = format!("{}shop", consul::PREFIX);
    consul.write(&key, "10.0.0.1:3306").unwrap();
    let secret = |token: &str| json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "consul" }, "stringData": { "token": token } });
    fixture.kubernetes.apply("Secret", secret("4f1a2b3c-0000-4000-8000-000000000009")).await.unwrap();
    let spec = json!({ "url": consul.url, "secretName": "consul" });
    let spec = json!({ "routing": { "consul": spec } });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    let told = fixture.condition("shop", "Stalled", "True", "KeysNotUpdated").await;
    assert!(told["message"].as_str().unwrap().contains(&consul.url), "{told}");
    fixture.kubernetes.apply("Secret", secret(consul::TOKEN)).await.unwrap();
    fixture.healthy("shop", &topology, &spec).await;

    let points_to = async |to: &str| {
        let (host, port) = to.rsplit_once(':').unwrap();
        let parts = [("", to), ("/hostname", host), ("/port", port), ("/ipv4", host), ("/ipv6", "")];
        let matches_key =
            |(part, value): &(&str, &str)| consul.read(&format!("{key}{part}")).as_deref() == Some(*value);
        let since = Instant::now();
        fixture.until(&format!("{key} points to {to}"), async || parts.iter().all(matches_key)).await;
        println!("{key} points to {to} after {} ms", since.elapsed().as_millis());
    };
    points_to(&topology.servers[0].addr().to_string()).await;
    topology.servers[0].crash().unwrap();
    let record = fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    points_to(record["newPrimary"].as_str().unwrap()).await;
    consul.write(&key, "other-host:3306").unwrap();
    points_to(record["newPrimary"].as_str().unwrap()).await;
}

#[tokio::test]
async fn routing_drift_is_repaired_and_update_failures_are_reported() {
    let _shared = API_SERVER.read().await;
    let (topology, names) = (servers_apart().await, NameServer::start().await.unwrap());
    let fixture = Fixture::new("misrouted").await;
    let path = format!("/clusters/{}/shop/primary", fixture.namespace());
    let mut proxy = Proxy::start(&topology.addresses(), &fixture.metrics, &path).await.unwrap();
    apply(&fixture, &topology, &names, Some(&proxy)).await;
    points_to(&fixture, &names, "127.0.0.1", Instant::now()).await;
    let told = proxy.told.clone();
    let client = async || {
        let config = Config::new(vec![told.clone()]);
        let writers = Writers::start(Config { writers: 1, ..config }).await.unwrap();
        writers.acknowledged(1, TIMEOUT).await
    };
    assert!(client().await);

    // The health check endpoints report which server is the primary and which replicas can serve reads.
    let asked = |part: &str, server: usize| {
        let addr = topology.servers[server].addr();
        let url = format!("http://{}/clusters/{}/shop/{part}/{addr}", fixture.metrics, fixture.namespace());
        curl(&["-s", "-o", "/dev/null", "-w", "%{http_code}", &url]).unwrap()
    };
    let answers = [0, 1, 2].map(|server| (asked("primary", server), asked("replica", server)));
    assert_eq!(answers, [("200", "503"), ("503", "200"), ("503", "200")].map(|(a, b)| (a.to_owned(), b.to_owned())));

    // Restart the proxy, which loses its runtime configuration, and change the DNS record manually. The operator must
    // repair both.
    proxy.restart().await.unwrap();
    assert!(client().await);
    names.change(NAME, "192.0.2.9").unwrap();
    points_to(&fixture, &names, "127.0.0.1", Instant::now()).await;

    // Use a TSIG key that the DNS server rejects, and then a server name that the proxy does not have.
    let wrong = json!({ "name": "baton", "algorithm": "hmac-sha256", "secret": "d3Jvbmc=" });
    let key = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "dns" }, "stringData": wrong });
    fixture.kubernetes.apply("Secret", key).await.unwrap();
    let told = fixture.condition("shop", "Stalled", "True", "DnsNotUpdated").await;
    assert!(told["message"].as_str().unwrap().contains(names.addr()), "{told}");
    let readiness = fixture.condition("shop", "FailoverReady", "False", "RouteFailing").await;
    assert!(readiness.to_string().contains("would be promoted"), "failover must not depend on DNS");
    let proxies = json!([{ "name": "edge", "haproxy": { "address": proxy.admin, "server": "told/other" } }]);
    let spec = json!({ "discovery": { "follow": false }, "routing": { "proxies": proxies } });
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    let told: Value = fixture.condition("shop", "Stalled", "True", "ProxyNotUpdated").await;
    assert!(told["message"].as_str().unwrap().contains("has no backend server told/other;"), "{told}");
}

#[tokio::test]
async fn second_cluster_does_not_take_a_dns_name_that_points_to_the_first() {
    let _shared = API_SERVER.read().await;
    let (first, second) = tokio::join!(servers_of(Series::Mysql57, 1, &[]), servers_of(Series::Mysql57, 0, &[]));
    let (fixture, names) = (Fixture::new("contested-name").await, NameServer::start().await.unwrap());
    apply(&fixture, &first, &names, None).await;
    points_to(&fixture, &names, "127.0.0.1", Instant::now()).await;

    // A DNS record has no port, so the second cluster needs another host name.
    let server = ServerAddr::new("localhost", second.servers[0].addr().port()).unwrap();
    let dns = json!({ "server": names.addr(), "zone": "db.example", "name": NAME, "tsigSecretName": "dns" });
    fixture
        .kubernetes
        .apply_cluster("other", &[server], "accounts", &json!({ "routing": { "dns": dns } }))
        .await
        .unwrap();
    fixture.condition("other", "Stalled", "True", "DuplicateRoute").await;
    assert_eq!(names.records(NAME), [format!("{NAME}. 1 A 127.0.0.1")]);
}
