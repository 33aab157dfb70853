//! Baton's proxy with a real operator and real switchovers. `tests/proxy` covers the protocol, and `tests/faults` the
//! failures.
//!
//! `BATON_SWITCHOVERS=100` runs the drivers in every mode, through that many switchovers.

use std::{collections::BTreeSet, time::Duration};

use baton::testing::{
    bank::{self, Bank},
    drivers::{Drivers, Login},
    folder::Folder,
    process::Signal,
    proxy_pods::{self, ProxyPods},
    readers::Readers,
    series::Series,
    servers::{self, Account, Server},
    topology::{Options, Place, Topology},
};
use k8s_openapi::api::{apps::v1::Deployment, core::v1::Pod, discovery::v1::EndpointSlice};
use kube::{Api, api::ListParams};
use mysql_async::{Conn, prelude::Queryable};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::fixture::{API_SERVER, Fixture, TIMEOUT, program};

struct Proxied {
    pods: ProxyPods,
    fixture: Fixture,
    topology: Topology,
}

impl Proxied {
    /// Starts three servers with semi-sync, and an operator that may run proxies.
    async fn start(name: &str) -> Self {
        let more = vec!["--max-connections=500".to_owned()];
        let options =
            Options { place: Place::Network, semi_sync_acks: Some(1), more, ..Options::new(Series::Mysql84, 2) };
        let (topology, fixture) =
            tokio::join!(Topology::start(&options), Fixture::with(name, &["--proxy-image", "baton:1"]));
        let mut topology = topology.unwrap();
        let pods = ProxyPods::start(&fixture.kubernetes, &mut topology, &program(), 2).unwrap();
        pods.register_node();
        Self { pods, fixture, topology }
    }

    async fn configure(&self, proxy: &Value) {
        let mut routing = json!({ "primaryService": "shop", "replicaService": "shop-replicas", "proxy": proxy });
        routing.as_object_mut().unwrap().retain(|_, value| !value.is_null());
        self.fixture.healthy("shop", &self.topology, &json!({ "routing": routing })).await;
    }

    async fn primary(&self) -> &Server {
        let primary = self.fixture.cluster("shop").await.data["status"]["primary"].take();
        self.topology.servers.iter().find(|server| primary == server.addr().to_string()).unwrap()
    }

    fn api<K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope, DynamicType = ()>>(&self) -> Api<K> {
        Api::namespaced(self.fixture.kubernetes.client().clone(), self.fixture.namespace())
    }

    /// Returns the ready endpoints in the slices with these labels, as `host:port`.
    async fn endpoints(&self, labels: &str) -> BTreeSet<String> {
        let slices = self.api::<EndpointSlice>().list(&ListParams::default().labels(labels)).await.unwrap();
        let of = |slice: EndpointSlice| {
            let port = slice.ports.unwrap_or_default().first().and_then(|port| port.port).unwrap_or_default();
            let ready =
                slice.endpoints.into_iter().flatten().filter(|it| it.conditions.as_ref().unwrap().ready.unwrap());
            ready.map(move |endpoint| format!("{}:{port}", endpoint.addresses[0]))
        };
        slices.into_iter().flat_map(of).collect()
    }

    async fn await_service(&self, what: &str, (service, port): (&str, u16), hosts: &[&str]) {
        let labels = format!("kubernetes.io/service-name={service}");
        let wanted = BTreeSet::from_iter(hosts.iter().map(|host| format!("{host}:{port}")));
        self.fixture.until(what, async || self.endpoints(&labels).await == wanted).await;
    }

    async fn await_endpoints(&self, what: &str, hosts: &[&str]) {
        self.await_service(what, ("shop", 3306), hosts).await;
    }

    /// Waits until Kubernetes alone maintains the endpoints of a Service.
    async fn await_handover(&self, service: &str) {
        let own =
            format!("kubernetes.io/service-name={service},endpointslice.kubernetes.io/managed-by=mysql.baton.dev");
        self.fixture.until("Baton lists no endpoint", async || self.endpoints(&own).await.is_empty()).await;
    }

    /// Switches over, and returns the connections in the record.
    async fn switch_over(&self, number: u32) -> Value {
        let status = self.fixture.switch_over(&format!("move-{number}"), json!({ "clusterName": "shop" })).await;
        let record =
            self.fixture.record(status["record"].as_str().unwrap(), "its counts", |it| it["connections"].is_object());
        let mut record = record.await;
        let is_shown = async || self.fixture.cluster("shop").await.data["status"]["primary"] == record["newPrimary"];
        self.fixture.until("the status shows the new primary", is_shown).await;
        record["connections"].take()
    }

    /// Creates the Secret `certificate`, and returns a folder with its `ca.crt`.
    async fn certificate(&self) -> Folder {
        let hosts = self.pods.addresses().iter().map(|address| address.host().to_owned()).collect();
        let (secret, ca) = proxy_pods::certificate(hosts).unwrap();
        self.fixture.kubernetes.apply("Secret", secret).await.unwrap();
        let folder = Folder::new().unwrap();
        std::fs::write(folder.path().join("ca.crt"), ca).unwrap();
        folder
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn real_drivers_do_not_notice_switchovers() {
    let _api = API_SERVER.read().await;
    let given = std::env::var("BATON_SWITCHOVERS").ok().map(|count| count.parse().unwrap());
    let all = [(true, true), (false, false), (true, false), (false, true)];
    let (modes, connections) = if given.is_some() { (&all[..], 3) } else { (&all[..2], 2) };
    let proxied = Proxied::start("drivers").await;
    let mut settings = proxy_pods::settings(&proxied.fixture.kubernetes).await.unwrap();
    settings["certificateSecretName"] = json!("certificate");
    let folder = proxied.certificate().await;
    proxied.configure(&settings).await;
    proxied.fixture.condition("shop", "ProxyReady", "True", "Proxying").await;

    let (addresses, ca) = (proxied.pods.addresses(), folder.path().join("ca.crt"));
    let bank = Bank::start(proxied.primary().await, &addresses, 4, Duration::from_millis(100)).await.unwrap();
    let login = Login { addresses: &addresses, account: ("app", "app"), ca: &ca };
    let drivers =
        timeout(TIMEOUT, Drivers::start(login, modes, connections, 100 * connections)).await.unwrap().unwrap();
    for number in 0..given.unwrap_or(3) {
        let counts = proxied.switch_over(number).await;
        assert!(
            counts["moved"].as_u64() >= Some(4 + 6 * modes.len() as u64) && counts["closed"].is_null(),
            "{counts}\n{}",
            proxied.pods.log()
        );
    }
    let (summaries, transfers) = (timeout(TIMEOUT, drivers.stop()).await.unwrap().unwrap(), bank.stop().await);
    let primary = proxied.primary().await;
    for (name, summary) in summaries {
        println!("{name}: {summary:?}");
        let stored =
            primary.value(&format!("SELECT COUNT(*) FROM app.transfers WHERE client = '{name}'")).await.unwrap();
        assert!(
            summary.errors.is_empty() && stored == summary.committed.to_string(),
            "{name}: {stored} rows, {summary:?}"
        );
    }
    assert_eq!(transfers.iter().find_map(|transfer| transfer.error.as_ref()), None);
    assert_eq!(bank::check(primary, &transfers).await.unwrap(), 0);
    assert!(proxied.fixture.metric("baton_proxy_closed_connections_total") < 0.5);

    // A driver cancels its query through the other pod, which MySQL sees as another host.
    let connect = async |index: usize| Conn::new(servers::options(&addresses[index], Account::App)).await.unwrap();
    let (mut sleeper, mut killer) = (connect(0).await, connect(1).await);
    let kill = format!("KILL QUERY {}", sleeper.id());
    let cancel = async {
        let running = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE STATE = 'User sleep'";
        proxied.fixture.until("the query runs", async || primary.value(running).await.unwrap() == "1").await;
        killer.query_drop(kill).await.unwrap();
    };
    assert_eq!(tokio::join!(sleeper.query_first("SELECT SLEEP(1000)"), cancel).0.unwrap(), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn service_points_to_the_proxies_that_work_or_else_to_the_primary() {
    let _api = API_SERVER.read().await;
    let proxied = Proxied::start("proxies").await;
    let Proxied { fixture, pods, .. } = &proxied;
    proxied.configure(&json!({ "accountSecretNames": ["app"] })).await;
    fixture.condition("shop", "ProxyReady", "False", "AccountSecretUnusable").await;
    proxy_pods::settings(&fixture.kubernetes).await.unwrap();
    fixture.condition("shop", "ProxyReady", "True", "Proxying").await;
    let addresses = pods.addresses();
    let hosts = Vec::from_iter(addresses.iter().map(|address| address.host()));
    proxied.await_endpoints("both proxies", &hosts).await;
    proxied.await_handover("shop").await;
    fixture.idle(Duration::from_secs(3)).await;

    let bank = Bank::start(proxied.primary().await, &addresses[1..], 4, Duration::from_millis(50)).await.unwrap();
    bank.progress(TIMEOUT).await.unwrap();
    pods.signal(0, Signal::Stop).unwrap();
    assert_eq!(proxied.switch_over(1).await, json!({ "moved": 4 }), "a silent proxy must not block a switchover");
    assert_eq!(bank.stop().await.into_iter().find_map(|transfer| transfer.error), None);
    fixture.condition("shop", "ProxyReady", "False", "ProxyDegraded").await;
    proxied.await_endpoints("the proxy that responds", &hosts[1..]).await;
    pods.signal(1, Signal::Stop).unwrap();
    fixture.condition("shop", "ProxyReady", "False", "ProxyUnavailable").await;
    proxied.await_endpoints("the primary", &[proxied.primary().await.addr().host()]).await;
    assert!(fixture.metric("baton_proxy_problem") > 0.5);
    (0..2).for_each(|index| pods.signal(index, Signal::Kill).unwrap());
    proxied.await_endpoints("the restarted proxies", &hosts).await;

    proxied.configure(&Value::Null).await;
    proxied.await_endpoints("the primary again", &[proxied.primary().await.addr().host()]).await;
    let deployments: Api<Deployment> = Api::namespaced(fixture.kubernetes.client().clone(), fixture.namespace());
    let is_gone = async || {
        let has_condition =
            fixture.cluster("shop").await.data["status"]["conditions"].to_string().contains("ProxyReady");
        !has_condition && deployments.get_opt("shop-proxy").await.unwrap().is_none()
    };
    fixture.until("the proxy is removed", is_gone).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_would_be_closed_are_named_and_idle_ones_move() {
    let _api = API_SERVER.read().await;
    let proxied = Proxied::start("forecast").await;
    let fixture = &proxied.fixture;
    proxied.configure(&proxy_pods::settings(&fixture.kubernetes).await.unwrap()).await;
    fixture.condition("shop", "ProxyReady", "True", "Proxying").await;
    let (addresses, mut idle) = (proxied.pods.addresses(), Vec::new());
    for address in addresses.iter().cycle().take(300) {
        idle.push(Conn::new(servers::options(address, Account::App).db_name(Some("app"))).await.unwrap());
    }
    for conn in &mut idle[..2] {
        conn.query_drop("CREATE TEMPORARY TABLE t (i INT)").await.unwrap();
    }
    let expected = "a switchover would close 2 connections: 2 of \"app\" with TemporaryTable (drop each one";
    let names_them = |list: &Value, key: &str| {
        list.as_array().unwrap().iter().any(|it| it[key].as_str().unwrap().contains(expected))
    };
    let is_shown = async || names_them(&fixture.cluster("shop").await.data["status"]["conditions"], "message");
    fixture.until("the condition names them", is_shown).await;
    let dry_run = fixture.switch_over("dry", json!({ "clusterName": "shop", "dryRun": true })).await;
    assert!(names_them(&dry_run["checks"], "detail"), "{dry_run}");

    let old = proxied.primary().await;
    assert_eq!(proxied.switch_over(1).await["closed"], json!({ "TemporaryTable": 2 }));
    // The fence has ended only the sessions that could not leave before.
    let aborted =
        "SELECT VARIABLE_VALUE < 100 FROM performance_schema.global_status WHERE VARIABLE_NAME = 'Aborted_clients'";
    assert_eq!(old.value(aborted).await.unwrap(), "1");
    for conn in &mut idle[2..] {
        assert_eq!(conn.query_first("SELECT @@read_only").await.unwrap(), Some(0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_of_the_proxy_is_replaced_while_no_operator_runs() {
    let _api = API_SERVER.read().await;
    let mut proxied = Proxied::start("unattended").await;
    proxied.configure(&json!({})).await;
    proxied.fixture.condition("shop", "ProxyReady", "True", "Proxying").await;
    proxied.await_handover("shop").await;
    proxied.switch_over(1).await;
    let (primary, addresses) = (proxied.primary().await.addr().to_string(), proxied.pods.addresses());
    let is_stored = async || {
        let secret = proxied.api::<k8s_openapi::api::core::v1::Secret>().get("shop-proxy-tls").await.unwrap();
        secret.data.unwrap().get("assignment.json").is_some_and(|it| String::from_utf8_lossy(&it.0).contains(&primary))
    };
    proxied.fixture.until("the new primary is stored", is_stored).await;
    proxied.fixture.operator.kill().unwrap();

    let pods = proxied.api::<Pod>().list(&ListParams::default()).await.unwrap();
    let first = pods.iter().find(|pod| pod.status.as_ref().unwrap().pod_ip.as_deref() == Some(addresses[0].host()));
    // A frozen process keeps its host, so the next pod has to wait.
    proxied.pods.signal(0, Signal::Stop).unwrap();
    proxied.fixture.kubernetes.delete("Pod", first.unwrap().metadata.name.as_ref().unwrap()).await.unwrap();
    proxied.await_endpoints("the remaining proxy", &[addresses[1].host()]).await;
    proxied.pods.signal(0, Signal::Kill).unwrap();
    proxied.await_endpoints("the new pod too", &[addresses[0].host(), addresses[1].host()]).await;
    let connect = async || Conn::new(servers::options(&addresses[0], Account::App)).await.ok();
    let mut conn = proxied.fixture.until("the new pod serves", connect).await;
    assert_eq!(conn.query_first("SELECT @@read_only").await.unwrap(), Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_leave_the_target_of_a_switchover_or_it_is_refused() {
    let _api = API_SERVER.read().await;
    let proxied = Proxied::start("readers").await;
    let (fixture, addresses) = (&proxied.fixture, proxied.pods.addresses());
    let mut settings = proxy_pods::settings(&fixture.kubernetes).await.unwrap();
    settings["includeReplicaService"] = json!(true);
    proxied.configure(&settings).await;
    let hosts = Vec::from_iter(addresses.iter().map(|address| address.host()));
    proxied.await_service("the proxies", ("shop-replicas", 3307), &hosts).await;
    proxied.await_handover("shop-replicas").await;
    let bank = Bank::start(proxied.primary().await, &addresses, 20, Duration::from_secs(1)).await.unwrap();
    bank.progress(TIMEOUT).await.unwrap();
    let target = &proxied.topology.servers[1];
    for server in &proxied.topology.servers[1..] {
        proxied.topology.caught_up(server, proxied.primary().await).await.unwrap();
    }

    target.query("SET GLOBAL max_connections = 50").await.unwrap();
    let request = json!({ "clusterName": "shop", "to": target.addr().to_string() });
    let direct =
        Readers::start(&[servers::options(target.addr(), Account::App).db_name(Some("app"))], 30).await.unwrap();
    let refused = fixture.ask("MysqlSwitchover", "crowded", request.clone()).await;
    assert!(refused["phase"] == "Refused" && refused.to_string().contains("max_connections=50"), "{refused}");
    direct.stop().await.unwrap();

    let login = |address| servers::options(address, Account::App).tcp_port(3307).db_name(Some("app"));
    let readers = Readers::start(&Vec::from_iter(addresses.iter().map(login)), 40).await.unwrap();
    fixture.switch_over("roomy", request).await;
    bank.progress(TIMEOUT).await.unwrap();
    let clients = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'app'";
    assert_eq!(target.value(clients).await.unwrap(), "20");
    readers.stop().await.unwrap();
    assert_eq!(bank.stop().await.into_iter().find_map(|transfer| transfer.error), None);

    proxied.configure(&Value::Null).await;
    let replicas = [0, 2].map(|index| proxied.topology.servers[index].addr().host());
    proxied.await_service("the replicas again", ("shop-replicas", 3306), &replicas).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_use_the_primary_without_replicas_and_a_removed_service_has_no_endpoints() {
    let _api = API_SERVER.read().await;
    let mut proxied = Proxied::start("last-reader").await;
    proxied.configure(&json!({ "includeReplicaService": true })).await;
    let addresses = proxied.pods.addresses();
    proxied.await_service("the proxies", ("shop-replicas", 3307), &[addresses[0].host(), addresses[1].host()]).await;
    proxied.await_handover("shop-replicas").await;
    proxied.topology.servers[1..].iter_mut().for_each(|server| server.crash().unwrap());
    let mut conn = Conn::new(servers::options(&addresses[0], Account::App).tcp_port(3307)).await.unwrap();
    assert_eq!(conn.query_first("SELECT @@server_id").await.unwrap(), Some(1));

    let spec = json!({ "routing": { "primaryService": "shop", "proxy": { "includeReplicaService": true } } });
    proxied.fixture.kubernetes.apply_cluster("shop", &proxied.topology.addresses(), "accounts", &spec).await.unwrap();
    proxied.await_service("no endpoints", ("shop-replicas", 3307), &[]).await;
}
