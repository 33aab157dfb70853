//! Measures Baton's proxy: the pauses of switchovers, its throughput beside HAProxy and MySQL Router, and its memory.

mod peers;
mod throughput;

use std::{path::Path, time::Duration};

use anyhow::{Context, ensure};
use baton::testing::{
    bank::{self, Bank},
    kubernetes::{Kubernetes, condition},
    process::Process,
    proxy_pods::{self, ProxyPods},
    series::Series,
    servers::{self, Account},
    statistics::Sample,
    topology::{Options, Place, Topology},
};
use mysql_async::{Conn, OptsBuilder, SslOpts, prelude::Queryable};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{NAME, Settings, failover::DEADLINE, manager, table::Table};

pub(crate) const SWITCHOVERS: &str = "proxy-switchovers";
pub(crate) const THROUGHPUT: &str = "proxy-throughput";
/// The arguments with which an operator runs proxies.
pub(crate) const ARGUMENTS: [&str; 2] = ["--proxy-image", "baton"];

const IDLE_QUERY: &str = "SELECT balance FROM accounts WHERE id = ?";
const CONNECTIONS: u32 = 64;
const SWITCHOVERS_WITH_IDLE: u32 = 20;
/// Pause between the transfers of a connection. With it the replicas keep up, although they share the cores.
const THINKING: Duration = Duration::from_millis(200);

/// A cluster with proxies.
struct Proxied {
    pods: ProxyPods,
    _operator: Process,
    topology: Topology,
}

impl Proxied {
    /// Starts servers and an operator, and waits for the proxies. `more` is merged into their settings.
    async fn start(
        program: &Path,
        kubernetes: &Kubernetes,
        name: &str,
        (options, more): (Options, Value),
    ) -> anyhow::Result<Self> {
        let (_operator, mut topology) =
            (manager::operator(program, NAME, &ARGUMENTS)?, Topology::start(&options).await?);
        let (pods, mut proxy) =
            (ProxyPods::start(kubernetes, &mut topology, program, 2)?, proxy_pods::settings(kubernetes).await?);
        json_patch::merge(&mut proxy, &more);
        let spec = json!({ "routing": { "primaryService": name, "proxy": proxy } });
        kubernetes.apply_cluster(name, &topology.addresses(), NAME, &spec).await?;
        kubernetes.wait("MysqlCluster", name, "ProxyReady", DEADLINE, |it| condition(it, "ProxyReady")).await?;
        Ok(Self { pods, _operator, topology })
    }
}

fn options(replicas: u32) -> Options {
    let more = [
        "--max-connections=6000",
        "--innodb-buffer-pool-size=512M",
        "--innodb-redo-log-capacity=500M",
        "--table-open-cache=4000",
    ];
    Options { place: Place::Network, more: more.map(str::to_owned).into(), ..Options::new(Series::Mysql84, replicas) }
}

pub(crate) async fn measure(settings: &Settings, kubernetes: &Kubernetes, table: &mut Table) -> anyhow::Result<()> {
    if settings.includes(SWITCHOVERS) {
        let cluster = (Options { semi_sync_acks: Some(1), ..options(2) }, json!({}));
        let proxied = Proxied::start(&settings.operator, kubernetes, SWITCHOVERS, cluster).await?;
        let primary = proxied.topology.servers.first().context("no servers")?;
        Bank::start(primary, &[], 0, THINKING).await?;
        let alone = Box::pin(switchovers(&proxied, kubernetes, settings.switchovers, 0, table)).await?;
        let count = settings.switchovers.min(SWITCHOVERS_WITH_IDLE);
        let with_idle = Box::pin(switchovers(&proxied, kubernetes, count, settings.idle, table)).await?;
        let ratio = format!("{:.2} times", with_idle / alone);
        table.add_proxy_row("Median pause with idle connections", &[ratio, String::new(), String::new()]);
        kubernetes.delete("MysqlCluster", SWITCHOVERS).await?;
    }
    if settings.includes(THROUGHPUT) {
        let cluster = (
            Options { durable: false, ..options(0) },
            json!({ "replicas": 1, "maxConnections": 6000, "certificateSecretName": "certificate" }),
        );
        let certificate = throughput::certificate(kubernetes).await?;
        let mut proxied = Proxied::start(&settings.operator, kubernetes, THROUGHPUT, cluster).await?;
        Box::pin(throughput::measure(&mut proxied, &certificate, settings.runs, table)).await?;
        kubernetes.delete("MysqlCluster", THROUGHPUT).await?;
    }
    Ok(())
}

/// Opens connections that each have a prepared statement. Every third one uses TLS.
async fn idle_connections(logins: &[OptsBuilder], count: usize) -> anyhow::Result<Vec<Conn>> {
    let tls = SslOpts::default().with_danger_accept_invalid_certs(true).with_danger_skip_domain_validation(true);
    let mut all = Vec::new();
    for (number, login) in logins.iter().cycle().take(count).enumerate() {
        let mut conn =
            Conn::new(login.clone().stmt_cache_size(1).ssl_opts((number % 3 == 0).then(|| tls.clone()))).await?;
        conn.exec_drop(IDLE_QUERY, (1,)).await?;
        all.push(conn);
    }
    Ok(all)
}

/// Returns the median pause in milliseconds. The pause of a switchover is the longest transfer that was in progress
/// during it.
async fn switchovers(
    proxied: &Proxied,
    kubernetes: &Kubernetes,
    count: u32,
    idle: usize,
    table: &mut Table,
) -> anyhow::Result<f64> {
    let (servers, addresses) = (&proxied.topology.servers, proxied.pods.addresses());
    let logins = Vec::from_iter(addresses.iter().map(|it| servers::options(it, Account::App).db_name(Some("app"))));
    let mut idle_ones = idle_connections(&logins, idle).await?;
    let mut conn = Conn::new(logins.first().context("no proxies")?.clone()).await?;
    conn.query_drop("DELETE FROM transfers; UPDATE accounts SET balance = 0").await?;
    let bank = Bank::on_tables(&logins, CONNECTIONS, THINKING);
    let (mut periods, mut last) = (Vec::new(), Value::Null);
    for number in 0..count {
        kubernetes
            .wait("MysqlCluster", SWITCHOVERS, "FailoverReady", DEADLINE, |it| condition(it, "FailoverReady"))
            .await?;
        await_sessions(&mut conn, idle).await?;
        sleep(Duration::from_secs(1)).await;
        let (name, began) = (format!("proxied-{idle}-{number}"), Instant::now());
        let request = json!({"apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": {"name": name}, "spec": {"clusterName": SWITCHOVERS}});
        kubernetes.apply("MysqlSwitchover", request).await?;
        let ended = |it: &kube::core::DynamicObject| {
            ["Succeeded", "Refused", "RolledBack", "Failed"].iter().any(|phase| it.data["status"]["phase"] == *phase)
        };
        last = kubernetes.wait("MysqlSwitchover", &name, "finished", DEADLINE, ended).await?.data["status"].take();
        ensure!(last["phase"] == "Succeeded", "{last}");
        bank.progress(DEADLINE).await?;
        periods.push(began..Instant::now());
    }
    let transfers = bank.stop().await;
    for conn in &mut idle_ones {
        conn.exec_drop(IDLE_QUERY, (1,)).await.context("an idle connection was closed")?;
    }
    let record =
        kubernetes.get("MysqlFailover", last["record"].as_str().unwrap_or_default()).await?.context("no record")?;
    std::fs::write("target/bench/proxy-switchover.json", serde_json::to_vec_pretty(&record.data)?)?;
    std::fs::write("target/bench/proxy.log", proxied.pods.log())?;
    let primary = servers.iter().find(|server| record.data["status"]["newPrimary"] == server.addr().to_string());
    let lost = bank::check(primary.context("no primary")?, &transfers).await?;
    let errors = transfers.iter().filter(|transfer| transfer.error.is_some()).inspect(|it| eprintln!("{it:?}")).count();
    let pauses = periods.iter().filter_map(|period| {
        let during = transfers.iter().filter(|it| period.contains(&(it.began + it.took)));
        during.map(|it| it.took).max().map(|pause| pause.as_secs_f64() * 1000.0)
    });
    let Sample { median, max, .. } = Sample::of(pauses).context("no switchover")?;
    let result = format!(
        "median pause {median:.0} ms, longest {max:.0} ms; {errors} errors and {lost} lost in {} transfers",
        transfers.len()
    );
    table.add_proxy_row(
        &format!("{count} switchovers, {CONNECTIONS} busy and {idle} idle connections"),
        &[result, String::new(), String::new()],
    );
    Ok(median)
}

/// Waits until the idle connections are on the primary, so that each switchover has to move all of them.
async fn await_sessions(conn: &mut Conn, count: usize) -> anyhow::Result<()> {
    let end = Instant::now() + DEADLINE;
    loop {
        let sessions: Option<(String, usize)> = conn.query_first("SHOW GLOBAL STATUS LIKE 'Threads_connected'").await?;
        if sessions.is_some_and(|(_, sessions)| sessions >= count + CONNECTIONS as usize) {
            return Ok(());
        }
        ensure!(Instant::now() < end, "the idle connections have not reached the primary");
        sleep(THINKING).await;
    }
}
