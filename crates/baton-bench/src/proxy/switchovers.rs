//! Measures the pauses of switchovers through the proxy, with and without idle connections, and under overload.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use anyhow::{Context, ensure};
use baton_testing::{
    bank::{self, Bank, Transfer},
    kubernetes::{Kubernetes, condition},
    servers::{self, Account},
    statistics::Sample,
};
use kube::core::DynamicObject;
use mysql_async::{Conn, OptsBuilder, SslOpts, prelude::Queryable};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{OVERLOAD, Proxied, SWITCHOVERS};
use crate::{
    Settings,
    failover::DEADLINE,
    overload::{SlowApi, saturate_cores},
    table::Table,
};

const IDLE_QUERY: &str = "SELECT balance FROM accounts WHERE id = ?";
const CONNECTIONS: u32 = 64;
const SWITCHOVERS_WITH_IDLE: u32 = 20;
/// Pause between the transfers of a connection. With it the replicas keep up, although they share the cores.
const THINKING: Duration = Duration::from_millis(200);

/// A number of switchovers of one cluster.
struct Series<'a> {
    kubernetes: &'a Kubernetes,
    proxied: &'a Proxied,
    cluster: &'static str,
    count: u32,
    idle: usize,
}

/// One switchover.
struct Round {
    period: Range<Instant>,
    status: Value,
}

pub(super) async fn measure(
    settings: &Settings,
    kubernetes: &Kubernetes,
    proxied: &Proxied,
    table: &mut Table,
) -> anyhow::Result<()> {
    let alone = Series { kubernetes, proxied, cluster: SWITCHOVERS, count: settings.switchovers, idle: 0 };
    let with_idle = Series { count: alone.count.min(SWITCHOVERS_WITH_IDLE), idle: settings.idle, ..alone };
    alone.create_tables().await?;
    let (alone, with_idle) = (Box::pin(alone.measure(table)).await?, Box::pin(with_idle.measure(table)).await?);
    let ratio = format!("{:.2} times", with_idle / alone);
    table.add_proxy_row("Median pause with idle connections", &[ratio, String::new(), String::new()]);
    Ok(())
}

/// The servers are not at `max_connections`, because `TargetHasRoom` would refuse every switchover.
pub(super) async fn measure_overload(
    settings: &Settings,
    kubernetes: &Kubernetes,
    (proxied, api): (&Proxied, &SlowApi),
    table: &mut Table,
) -> anyhow::Result<()> {
    let count = settings.switchovers.min(SWITCHOVERS_WITH_IDLE);
    let series = Series { kubernetes, proxied, cluster: OVERLOAD, count, idle: settings.idle };
    series.create_tables().await?;
    api.slow_down_writes();
    Box::pin(series.measure(table)).await.map(drop)
}

impl Series<'_> {
    async fn create_tables(&self) -> anyhow::Result<()> {
        Bank::start(self.proxied.topology.servers.first().context("no servers")?, &[], 0, THINKING).await?;
        Ok(())
    }

    /// Returns the median pause in milliseconds.
    async fn measure(&self, table: &mut Table) -> anyhow::Result<f64> {
        let login = |address| servers::options(address, Account::App).db_name(Some("app"));
        let addresses = self.proxied.pods.addresses();
        let logins = Vec::from_iter(addresses.iter().map(login));
        let idle = idle_connections(&logins, self.idle).await?;
        let mut conn = Conn::new(logins.first().context("no proxies")?.clone()).await?;
        conn.query_drop("DELETE FROM transfers; UPDATE accounts SET balance = 0").await?;
        let (bank, mut rounds) = (Bank::on_tables(&logins, CONNECTIONS, THINKING), Vec::new());
        for number in 0..self.count {
            await_sessions(&mut conn, self.idle).await?;
            rounds.push(Box::pin(self.switch_over(number, &bank)).await?);
        }
        let (transfers, mut closed) = (bank.stop().await, 0);
        for mut conn in idle {
            closed += usize::from(conn.exec_drop(IDLE_QUERY, (1,)).await.is_err());
        }
        std::fs::write(format!("target/bench/{}.log", self.cluster), self.proxied.pods.log())?;
        let errors =
            closed + transfers.iter().filter(|it| it.error.is_some()).inspect(|it| eprintln!("{it:?}")).count();
        let (lost, pauses) = (self.count_lost(&transfers).await?, pauses_by_phase(&rounds, &transfers));
        let describe = |(phase, Sample { count, median, max, .. }): (&&str, &Sample)| {
            format!("{count} {phase}: median pause {median:.0} ms, longest {max:.0} ms; ")
        };
        let result = pauses.iter().map(describe).collect::<String>();
        let result = format!("{result}{errors} errors and {lost} lost in {} transfers", transfers.len());
        let label = format!("{}, {CONNECTIONS} busy and {} idle connections", self.cluster, self.idle);
        table.add_proxy_row(&label, &[result, String::new(), String::new()]);
        Ok(pauses.get("Succeeded").map_or(f64::NAN, |sample| sample.median))
    }

    async fn switch_over(&self, number: u32, bank: &Bank) -> anyhow::Result<Round> {
        let Self { kubernetes, cluster, .. } = *self;
        kubernetes
            .wait("MysqlCluster", cluster, "FailoverReady", DEADLINE, |it| condition(it, "FailoverReady"))
            .await?;
        let _busy = if cluster == OVERLOAD { saturate_cores()? } else { Vec::new() };
        sleep(Duration::from_secs(1)).await;
        let (name, began) = (format!("{cluster}-{}-{number}", self.idle), Instant::now());
        let request = json!({"apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": {"name": name}, "spec": {"clusterName": cluster}});
        kubernetes.apply("MysqlSwitchover", request).await?;
        let ended = |it: &DynamicObject| {
            ["Succeeded", "Refused", "RolledBack", "Failed"].iter().any(|phase| it.data["status"]["phase"] == *phase)
        };
        let status =
            kubernetes.wait("MysqlSwitchover", &name, "finished", DEADLINE, ended).await?.data["status"].take();
        eprintln!(
            "{name}: {} after {:.1?}, blocked for {} ms; {}",
            status["phase"],
            began.elapsed(),
            status["writeBlockMs"],
            status["message"]
        );
        if let Some(record) = status["record"].as_str() {
            let record = kubernetes.get("MysqlFailover", record).await?.context("no record")?;
            std::fs::write(format!("target/bench/{name}.json"), serde_json::to_vec_pretty(&record.data)?)?;
        }
        ensure!(cluster == OVERLOAD || status["phase"] == "Succeeded", "{status}");
        bank.progress(DEADLINE).await?;
        Ok(Round { period: began..Instant::now(), status })
    }

    async fn count_lost(&self, transfers: &[Transfer]) -> anyhow::Result<usize> {
        for server in &self.proxied.topology.servers {
            if server.value("SELECT @@read_only").await? == "0" {
                return Ok(bank::check(server, transfers).await?);
            }
        }
        anyhow::bail!("no server is writable")
    }
}

/// The pause of a switchover is the longest transfer that ended during it, in milliseconds.
fn pauses_by_phase<'a>(rounds: &'a [Round], transfers: &[Transfer]) -> BTreeMap<&'a str, Sample> {
    let mut pauses = BTreeMap::<_, Vec<f64>>::new();
    for Round { period, status } in rounds {
        let during = transfers.iter().filter(|it| period.contains(&(it.began + it.took)));
        let longest = during.map(|it| it.took).max().map(|pause| pause.as_secs_f64() * 1000.0);
        pauses.entry(status["phase"].as_str().unwrap_or_default()).or_default().extend(longest);
    }
    pauses.into_iter().filter_map(|(phase, pauses)| Some((phase, Sample::of(pauses)?))).collect()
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
