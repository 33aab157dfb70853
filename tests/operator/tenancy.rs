//! Two teams share one operator, which runs with the chart's RBAC and admission policies. Each team has the `edit` role in
//! its own namespace. Nothing that team A writes affects the cluster of team B.

mod installation;

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Instant,
};

use baton::{
    core::model::id::ServerAddr,
    testing::{
        process::Signal,
        proxy::{Proxy, SERVER},
        series::Series,
    },
};
use futures::{StreamExt, stream};
use serde_json::{Value, json};

use self::installation::{Installation, Team};
use super::fixture::{API_SERVER, TIMEOUT, curl, servers_of};

fn spec(servers: &[ServerAddr], secret: &str, proxy: Option<&str>) -> Value {
    let servers: Vec<_> = servers.iter().map(|addr| json!({ "host": addr.host(), "port": addr.port() })).collect();
    let edge = |address| json!({ "name": "edge", "haproxy": { "address": address, "server": SERVER } });
    let proxies: Vec<_> = proxy.map(edge).into_iter().collect();
    json!({ "clusterName": "shop", "servers": servers, "credentials": { "secretName": secret },
        "routing": { "proxies": proxies } })
}

/// Checks whether the proxy routes its clients to `server`.
fn points_to(proxy: &Proxy, server: &ServerAddr) -> bool {
    let (mut stream, mut state) = (TcpStream::connect(&proxy.admin).unwrap(), String::new());
    stream.write_all(b"show servers state told\n").unwrap();
    stream.read_to_string(&mut state).unwrap();
    state.contains(&format!(" {} ", server.host())) && state.contains(&format!(" {} ", server.port()))
}

/// Creates 2,000 requests for a cluster that does not exist.
async fn request_for_a_missing_cluster(team: &Team) {
    let request = |number: usize| match number % 20 {
        0 => ("MysqlSwitchover", json!({ "clusterName": "missing", "dryRun": true })),
        1 => ("MysqlOperation", json!({ "clusterName": "missing", "action": "StopReplica", "server": "db-1:3306" })),
        _ => (
            "MysqlFailover",
            json!({ "clusterName": "missing", "cause": { "analysis": "Forced", "reason": "a test" } }),
        ),
    };
    let create = |number| async move {
        let (kind, spec) = request(number);
        team.create(kind, json!({ "metadata": { "name": format!("request-{number}") }, "spec": spec })).await;
    };
    stream::iter(0..2000).for_each_concurrent(16, create).await;
}

async fn refused(team: &Team) -> usize {
    let mut count = 0;
    for kind in ["MysqlFailover", "MysqlSwitchover", "MysqlOperation"] {
        let all = team.admin.list(kind).await.unwrap();
        count += all.iter().filter(|object| object.data["status"]["phase"] == "Refused").count();
    }
    count
}

/// Creates older objects in A's namespace that take B's name and list B's servers, without working credentials.
async fn claim_without_credentials(a: &Team, servers: &[ServerAddr]) {
    a.apply("MysqlCluster", "no-secret", json!({ "spec": spec(servers, "none", None) })).await;
    a.apply("Secret", "wrong", json!({ "stringData": { "username": "guest", "password": "wrong" } })).await;
    let mut wrong = spec(servers, "wrong", None);
    wrong["clusterName"] = json!("wrong-secret");
    a.apply("MysqlCluster", "wrong-secret", json!({ "spec": wrong })).await;
    a.apply("MysqlRegistration", "wrong-secret", json!({ "spec": { "alias": "shop" } })).await;
    // Create an object nested 200 levels deep. The API server stores it, but the operator's JSON parser rejects more
    // than 128 levels.
    let fields = (0..200).fold(json!({}), |inner, _| json!({ "f:a": inner }));
    let managed = json!([{ "manager": "editor", "operation": "Update", "apiVersion": "mysql.baton.dev/v1alpha1",
        "fieldsType": "FieldsV1", "fieldsV1": fields }]);
    a.create("MysqlRegistration", json!({ "metadata": { "name": "deep", "managedFields": managed }, "spec": {} }))
        .await;
}

#[tokio::test]
async fn cluster_fails_over_whatever_the_editors_of_another_namespace_write() {
    let _shared = API_SERVER.read().await;
    let (of_a, mut of_b) = tokio::join!(servers_of(Series::Mysql57, 0, &[]), servers_of(Series::Mysql57, 1, &[]));
    let (old, new) = (of_b.servers[0].addr().clone(), of_b.servers[1].addr().clone());
    let proxy = Proxy::start(&[], "127.0.0.1:1", "/").await.unwrap();
    let respelled = proxy.admin.replace("127.0.0.1", "localhost");
    let (mut baton, a, b) = Installation::new([&respelled, &proxy.admin]).await;

    claim_without_credentials(&a, &of_b.addresses()).await;
    baton.condition(&a, "no-secret", "Stalled", "SecretMissing").await;
    baton.condition(&a, "wrong-secret", "Ready", "WrongCredentials").await;
    b.apply("MysqlCluster", "shop", json!({ "spec": spec(&of_b.addresses(), "accounts", Some(&proxy.admin)) })).await;
    baton.condition(&b, "shop", "FailoverReady", "Ready").await;
    baton.until("routed to B's primary", TIMEOUT, async || points_to(&proxy, &old)).await;
    for hint in ["shop".to_owned(), old.to_string()] {
        assert_eq!(baton.api(&format!("master/{hint}"))["Key"]["Port"], old.port(), "{hint}");
    }

    for (address, reason) in [(&proxy.admin, "RouteNotAllowed"), (&respelled, "DuplicateRoute")] {
        a.apply("MysqlCluster", "shop", json!({ "spec": spec(&of_a.addresses(), "accounts", Some(address)) })).await;
        baton.condition(&a, "shop", "Stalled", reason).await;
    }
    baton.condition(&a, "shop", "Writable", "Writable").await;
    let choices = format!("{}/shop, {}/shop", a.namespace(), b.namespace());
    let answer = baton.api("force-master-failover/shop");
    assert!(answer["Message"].as_str().unwrap().contains(&choices), "{answer}");
    assert_eq!(baton.api(&format!("master/{}:shop", b.namespace()))["Key"]["Port"], old.port());
    let code =
        |address: &str| curl(&["-s", "-o", "/dev/null", "-w", "%{http_code}", &format!("http://{address}/metrics")]);
    assert_eq!([code(&baton.metrics).unwrap(), code(&baton.health).unwrap()], ["200", "404"]);

    baton.operator.signal(Signal::Terminate).unwrap();
    assert_eq!(baton.operator.ended(TIMEOUT).await, Some(0));
    baton.restart();
    baton
        .until("the route conflict is logged after the restart", TIMEOUT, async || {
            baton.log().contains("points to a server of")
        })
        .await;
    assert!(points_to(&proxy, &old), "B keeps its route");

    let started = Instant::now();
    let failover = async {
        let halfway = async || a.admin.get("MysqlFailover", "request-1002").await.unwrap().is_some();
        baton.until("half of the requests created", TIMEOUT * 2, halfway).await;
        let killed = Instant::now();
        of_b.servers[0].crash().unwrap();
        baton.until("routed to B's new primary", TIMEOUT, async || points_to(&proxy, &new)).await;
        println!("B's clients reach the new primary {} ms after the kill", killed.elapsed().as_millis());
    };
    tokio::join!(request_for_a_missing_cluster(&a), failover);
    assert_eq!(of_b.servers[1].value("SELECT @@global.read_only").await.unwrap(), "0");
    let created = started.elapsed();
    let all_refused = async || {
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        refused(&a).await == 2000
    };
    baton.until("all requests refused", TIMEOUT * 2, all_refused).await;
    println!("2,000 requests created after {created:?} and refused after {:?}", started.elapsed());
    baton.condition(&b, "shop", "Stalled", "Served").await;
}
