//! Checks the invariants of docs/safety.md at the end of a scenario:
//!
//! - No confirmed write is lost (I1).
//! - A write with an unknown outcome exists on all servers or on none, and that does not change (I2).
//! - Two servers never confirmed writes alternately (I3).
//! - All servers have the same transactions, or are quarantined (I5).
//! - Clients can write again, or a condition says why not (I6).
//! - Epochs increase (I8).
//! - The Service points to the only writable server (I9).
//! - Every decision has a recorded reason (I11).

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, bail, ensure};
use baton::{
    core::model::id::ServerAddr,
    testing::{history::History, series::Series, servers::Server, writers::rows},
};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    disks::STALL_MS,
    points::unlisted,
    primary::{CRASH_MS, HANG_MS},
    switchovers::BLOCK_MS,
    testbed::{TIMEOUT, Testbed},
    writes::Writes,
};

/// Number of rows that must be confirmed at the end of a scenario.
const ALIVE_ROWS: u64 = 40;
/// Seconds within which a condition must explain why clients cannot write (I6).
const REPORT_WITHIN_S: u64 = 5;
/// Target (p99) for the write pause when the leader fails together with the primary, in milliseconds.
pub const LEADER_MS: f64 = 5000.0;
/// Target for the write pause by kind of fault, in milliseconds. The first keyword that occurs in the fault's name
/// applies.
const GOALS: [(&str, f64); 7] = [
    ("kill", CRASH_MS),
    ("freeze", HANG_MS),
    ("cut", HANG_MS),
    ("part", HANG_MS),
    ("stall", STALL_MS),
    ("full", STALL_MS),
    ("switchover", BLOCK_MS),
];

fn goal_ms(fault: &str) -> Option<f64> {
    GOALS.iter().find(|(word, _)| fault.contains(word)).map(|(_, goal_ms)| *goal_ms)
}

#[test]
fn write_pause_target_depends_on_the_kind_of_fault() {
    assert!(goal_ms("part and kill") == goal_ms("kill") && goal_ms("kill") < goal_ms("part"));
    assert!(goal_ms("lock").is_none() && goal_ms("").is_none());
}

/// Expectations of a scenario in addition to the invariants.
pub struct Expect {
    /// Minimum and maximum number of successful failovers.
    pub failovers: (usize, usize),
    /// Maximum write pause after the fault, in milliseconds. `None` uses the target for the kind of fault. A longer
    /// pause is only reported, because the scenarios do not test the machine's speed. With `BATON_STRICT=1` it fails
    /// the scenario.
    pub pause_ms: Option<f64>,
    /// Disables the limit on the write pause, because writes wait for something that the scenario withholds or for
    /// replicas to apply a backlog.
    pub waits: bool,
    /// Seconds within which a condition must explain why clients cannot write. `None` skips the check, for scenarios in
    /// which the status cannot be written or the clients cause the pause themselves.
    pub report_within_s: Option<u64>,
    /// Indexes of the servers that the final checks skip, for example because they are down or broken.
    pub down: Vec<usize>,
    /// Whether confirmed writes may be lost, because semi-sync was off or commits stopped waiting for ACKs.
    pub lossy: bool,
}

impl Expect {
    /// Returns the expectations for a scenario in which the leader fails too, so that another replica must first
    /// acquire the Lease.
    pub fn of_another_leader() -> Self {
        Self { pause_ms: Some(LEADER_MS), report_within_s: Some(2 * REPORT_WITHIN_S), ..Self::default() }
    }
}

impl Default for Expect {
    fn default() -> Self {
        Self {
            failovers: (1, 1),
            pause_ms: None,
            waits: false,
            report_within_s: Some(REPORT_WITHIN_S),
            down: Vec::new(),
            lossy: false,
        }
    }
}

/// Measurements of a scenario.
pub struct Report {
    pub pause_ms: f64,
    pub acknowledged: u64,
    pub lost: usize,
    pub failovers: usize,
    /// Writes to the API server since the fault.
    pub writes: Writes,
    /// Whether the write pause exceeded its limit.
    pub slow: bool,
    pub note: String,
}

impl Report {
    pub fn with_note(self, note: impl Into<String>) -> Self {
        Self { note: note.into(), ..self }
    }
}

impl Testbed {
    /// Stops the writers and checks the invariants and `expect`.
    pub async fn verify(mut self, expect: Expect) -> anyhow::Result<Report> {
        let checked = self.checked(&expect).await;
        let logs = self.logs();
        checked.with_context(|| logs)
    }

    async fn checked(&mut self, expect: &Expect) -> anyhow::Result<Report> {
        let writers = self.writers.take();
        if let Some(writers) = &writers {
            ensure!(
                writers.acknowledged(ALIVE_ROWS, TIMEOUT).await,
                "clients cannot write at the end of the scenario: {}",
                self.state().await
            );
        }
        let transfers = match &mut self.proxied {
            Some(proxied) => Some(proxied.stop().await?),
            None => None,
        };
        let history = match writers {
            Some(writers) => writers.stop().await,
            None => History::default(),
        };
        let failovers = self.epochs().await?;
        let (fewest, most) = expect.failovers;
        ensure!((fewest..=most).contains(&failovers), "{failovers} failovers, expected {fewest} to {most}");
        let changes = history.gaps().len();
        ensure!(
            changes <= failovers,
            "two servers confirmed writes alternately ({changes} changes, {failovers} failovers): {:?}",
            history.gaps()
        );
        let primary = self.one_writable(&expect.down).await?;
        if let Some((transfers, index)) = transfers.zip(self.index_of(&primary.to_string())) {
            super::proxied::check(self.server(index), &transfers, expect).await?;
        }
        let (mut acknowledged, mut lost, mut present) = (0, 0, BTreeSet::new());
        if self.setup.writers > 0 {
            present = rows(&self.config, &primary, history.run).await?;
            let verdict = history.check(&present);
            ensure!(verdict.unexpected.is_empty(), "rejected rows exist on the primary: {:?}", verdict.unexpected);
            ensure!(expect.lossy || verdict.lost.is_empty(), "confirmed writes were LOST: {:?}", verdict.lost);
            (acknowledged, lost) = (verdict.acknowledged, verdict.lost.len());
        }
        let same = self.converged(&primary, &expect.down).await?;
        self.settled().await;
        if self.setup.writers > 0 {
            for addr in same.iter().chain([&primary]) {
                let differ: Vec<_> =
                    rows(&self.config, addr, history.run).await?.symmetric_difference(&present).copied().collect();
                ensure!(differ.is_empty(), "rows differ between {primary} and {addr}: {differ:?}");
            }
        }
        self.explained(&history, expect.report_within_s).await?;
        let writes = self.counted();
        let pause_ms = history.longest_pause_ms(self.since.0).unwrap_or_default();
        let bound = expect.pause_ms.or_else(|| goal_ms(&self.fault)).filter(|_| !expect.waits);
        let slow = bound.is_some_and(|bound| pause_ms > bound);
        let strict = std::env::var_os("BATON_STRICT").is_some_and(|strict| strict == "1");
        ensure!(!(strict && slow), "writes paused for {pause_ms:.0} ms, expected {bound:?} at most");
        Ok(Report { pause_ms, acknowledged, lost, failovers, writes, slow, note: String::new() })
    }

    async fn state(&self) -> String {
        self.kubernetes.state_of(super::testbed::SHOP).await
    }

    /// Waits for all records to finish and returns the number of successful failovers. Checks that each record has a
    /// distinct epoch and that none exceeds the cluster's epoch.
    async fn epochs(&self) -> anyhow::Result<usize> {
        let done = async |bed: &Self| {
            let records = bed.records().await?;
            Ok(records.iter().all(|record| {
                ["Succeeded", "Failed", "Refused"].contains(&record["phase"].as_str().unwrap_or_default())
            }))
        };
        self.until("every MysqlFailover to finish", TIMEOUT, done).await?;
        let records = self.records().await?;
        let unlisted: Vec<_> = records.iter().flat_map(unlisted).collect();
        ensure!(unlisted.is_empty(), "no scenario kills the leader at {unlisted:?}");
        let epochs: Vec<_> = records.iter().filter_map(|record| record["epoch"].as_i64()).collect();
        ensure!(epochs.windows(2).all(|pair| pair[0] < pair[1]), "epochs do not increase: {epochs:?}");
        let now = self.status().await?["epoch"].as_i64().unwrap_or_default();
        ensure!(
            epochs.iter().all(|epoch| *epoch <= now),
            "a MysqlFailover's epoch exceeds the cluster's epoch {now}: {epochs:?}"
        );
        Ok(records.iter().filter(|record| record["phase"] == "Succeeded").count())
    }

    /// Waits until exactly one server is writable and the Service points to it. Returns its address.
    async fn one_writable(&self, down: &[usize]) -> anyhow::Result<ServerAddr> {
        let started = Instant::now();
        loop {
            let mut writable = Vec::new();
            // Fencing a server kills its connections, including the test's, so retry after an error.
            let mut unknown = None;
            for (index, server) in self.topology.servers.iter().enumerate().filter(|(index, _)| !down.contains(index)) {
                match is_writable(server).await {
                    Ok(true) => writable.push(server.addr().clone()),
                    Ok(false) => {}
                    Err(error) => unknown = Some((index, error)),
                }
            }
            let routed = self.routed().await?;
            let proxies = self.proxied.as_ref().map(|proxied| proxied.pods.addresses());
            let is_routed = |one: &ServerAddr| match &proxies {
                Some(proxies) => routed.iter().eq(proxies.iter().map(ServerAddr::host)),
                None => routed == [one.host()],
            };
            match (writable.as_slice(), unknown) {
                ([one], None) if is_routed(one) => return Ok(one.clone()),
                (_, Some((index, error))) if started.elapsed() > TIMEOUT => {
                    return Err(error.context(format!("server {index} does not respond")));
                }
                _ if started.elapsed() < TIMEOUT => sleep(Duration::from_millis(200)).await,
                _ => bail!(
                    "the writable servers are {writable:?}, and the Service points to {routed:?}; {}",
                    self.state().await
                ),
            }
        }
    }

    /// Waits until every server either has the primary's transactions or is quarantined and read-only. Returns the
    /// servers that match the primary.
    async fn converged(&self, primary: &ServerAddr, down: &[usize]) -> anyhow::Result<Vec<ServerAddr>> {
        let mut all_the_same = Vec::new();
        let primary = self.index_of(&primary.to_string()).context("the primary is not part of the test")?;
        for (index, server) in self.topology.servers.iter().enumerate() {
            if index == primary || down.contains(&index) {
                continue;
            }
            let same = async |bed: &Self| {
                if executed(server).await? == executed(bed.server(primary)).await? {
                    // Also wait for `offline_mode` to be turned off, which happens when an old primary replicates
                    // again.
                    return Ok(!is_offline(server).await?);
                }
                Ok(quarantined(&bed.status().await?, server.addr()) && !is_writable(server).await?)
            };
            let converged =
                self.until(&format!("{} to catch up or be quarantined", server.addr()), TIMEOUT, same).await;
            if let Err(error) = converged {
                return Err(error.context(replication(server).await));
            }
            if executed(server).await? == executed(self.server(primary)).await? {
                all_the_same.push(server.addr().clone());
            }
        }
        Ok(all_the_same)
    }
}

/// Checks whether the cluster status reports the server as quarantined or as having errant transactions.
pub fn quarantined(status: &Value, addr: &ServerAddr) -> bool {
    let analyses = status["analyses"].as_array().cloned().unwrap_or_default();
    let errant = |one: &Value| one["code"] == "ErrantTransactions" && one["server"] == addr.to_string();
    if analyses.iter().any(errant) {
        return true;
    }
    let servers = status["servers"].as_array().cloned().unwrap_or_default();
    let server = servers.iter().find(|server| server["address"] == addr.to_string());
    server.is_some_and(|server| server["problems"].to_string().contains("quarantined"))
}

/// Checks whether `offline_mode` is on.
async fn is_offline(server: &Server) -> anyhow::Result<bool> {
    let known = server.series().version().has_super_read_only();
    Ok(known && server.value("SELECT @@global.offline_mode").await? == "1")
}

/// Checks whether unprivileged clients can write.
pub async fn is_writable(server: &Server) -> anyhow::Result<bool> {
    let question = if server.series().version().has_super_read_only() {
        "SELECT NOT @@global.super_read_only AND NOT @@global.read_only AND NOT @@global.offline_mode"
    } else {
        "SELECT NOT @@global.read_only"
    };
    Ok(server.value(question).await? == "1")
}

/// Formats the replication state of a server for error messages.
async fn replication(server: &Server) -> String {
    let rows = server.query(&server.series().words("SHOW REPLICA STATUS")).await.unwrap_or_default();
    let relevant = ["Running", "Error", "_State", "_Set", "Host"];
    let relevant = |name: &str| relevant.iter().any(|part| name.ends_with(part));
    let row = rows.into_iter().next();
    let columns = row.iter().flat_map(|row| row.columns_ref().iter().enumerate());
    let shown = columns.filter(|(_, column)| relevant(&column.name_str())).map(|(place, column)| {
        let value = row.as_ref().and_then(|row| row.get_opt::<String, _>(place)).and_then(Result::ok);
        format!("{}={:?}", column.name_str(), value.unwrap_or_default())
    });
    shown.collect::<Vec<_>>().join(" ")
}

async fn executed(server: &Server) -> anyhow::Result<String> {
    let question = match server.series() {
        Series::MariaDb1011 => "SELECT CONCAT(@@gtid_current_pos, ' ', (SELECT COUNT(*) FROM app.writes))",
        _ => "SELECT @@global.gtid_executed",
    };
    Ok(server.value(question).await?)
}
