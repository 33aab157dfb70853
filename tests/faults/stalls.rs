//! Faults in which the primary's disk stalls. The server answers queries, but no disk write completes.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::{
    process::{Signal, run},
    servers::Account,
};
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};
use tokio::{
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{
    disks::volumes,
    judge::{Expect, Report, is_writable, quarantined},
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
};

/// Maximum time until the new primary is writable in a forced failover, in milliseconds.
const FORCED_MS: u64 = 3000;
/// Number of commits that wait for the stalled disk without a client timeout.
const PATIENT: usize = 4;

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F18",
            120,
            "the primary's disk stalls (fsfreeze): replaced within 10 s, and no waiting commit is confirmed",
            stalled,
        ),
        scenario(
            "F18-forced",
            120,
            "like F18 with failover.stalledPrimary: DetectOnly: no failover until forced, then writable within 3 s",
            |name| forced(name, detect_only()),
        ),
        scenario("F18-forced-async", 120, "like F18-forced, asynchronous", |name| {
            forced(name, Setup { acks: None, ..detect_only() })
        }),
        scenario(
            "F18-healed",
            120,
            "the stalled disk recovers before the receivers are stopped: no confirmed write is lost",
            |name| healed(name, "before:StopReceiver"),
        ),
        scenario("F18-healed-chosen", 120, "the stalled disk recovers just after the new primary is chosen", |name| {
            healed(name, "after:Save:Promoting")
        }),
        scenario(
            "F18-healed-claimed",
            120,
            "the stalled disk recovers just before the new primary becomes writable",
            |name| healed(name, "before:Unfence"),
        ),
    ]
}

/// Returns a setup in which the primary has its own disk and a stall is only reported (`stalledPrimary: DetectOnly`).
pub fn detect_only() -> Setup {
    Setup { spec: json!({ "failover": { "stalledPrimary": "DetectOnly" } }), ..volumes(&[1]) }
}

/// Checks whether the evidence in a MysqlFailover's status reports hanging commits.
pub fn shows_stall(record: &Value) -> bool {
    let evidence = record["evidence"].to_string();
    evidence.contains("has hanging commits") || evidence.contains("commits hang, so the server is fenced")
}

/// Guard of a frozen file system. Thaws it when dropped, because processes that are blocked on it could otherwise never
/// exit.
pub struct Frozen {
    mount: String,
    folder: String,
}

impl Frozen {
    pub async fn now(stage: &Stage, index: usize) -> anyhow::Result<Self> {
        let server = stage.server(index);
        let mount = format!("--mount=/proc/{}/ns/mnt", server.pid().unwrap_or_default());
        let folder = server.value("SELECT @@datadir").await?;
        run("nsenter", &[&mount, "--", "fsfreeze", "-f", &folder])?;
        Ok(Self { mount, folder })
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        drop(run("nsenter", &[&self.mount, "--", "fsfreeze", "-u", &self.folder]));
    }
}

async fn stalled(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, volumes(&[1])).await?;
    stage.strike("stall");
    let frozen = Frozen::now(&stage, 0).await?;
    stage.failed_over(0, PATIENCE).await?;
    drop(frozen);
    stage.judge(Expect::default()).await
}

/// An insert whose client, unlike the writers, waits indefinitely. `answer` yields whether the commit was confirmed.
struct Patient {
    row: usize,
    answer: JoinHandle<bool>,
}

impl Patient {
    async fn all(stage: &Stage) -> anyhow::Result<Vec<Self>> {
        let mut all = Vec::new();
        for row in 0..PATIENT {
            let mut session = stage.server(0).connect(Account::App).await?;
            let insert = format!("INSERT INTO app.writes (run, writer, seq) VALUES (0, {row}, 1)");
            let answer = tokio::spawn(async move { session.query_drop(insert).await.is_ok() });
            all.push(Self { row, answer });
        }
        Ok(all)
    }

    /// Checks that the current primary has each of these inserts that was confirmed. Returns the number of confirmed
    /// ones.
    async fn kept(all: Vec<Self>, stage: &Stage) -> anyhow::Result<usize> {
        let mut acknowledged = 0;
        for Self { row, answer } in all {
            let told = timeout(PATIENCE, answer).await.context("a commit got no response")??;
            acknowledged += usize::from(told);
            let found = format!("SELECT COUNT(*) FROM app.writes WHERE run = 0 AND writer = {row}");
            let found = stage.server(stage.primary().await?).value(&found).await?;
            ensure!(!told || found == "1", "the new primary lacks a waiting commit that was confirmed");
        }
        Ok(acknowledged)
    }
}

/// Thaws the stalled disk while the leader is frozen at `point` of the failover.
async fn healed(name: String, point: &'static str) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, volumes(&[1])).await?;
    let leader = stage.leader().await?.number;
    stage.pods[leader].arm(&[format!("STOP {point}")])?;
    stage.strike("stall");
    let frozen = Frozen::now(&stage, 0).await?;
    let patient = Patient::all(&stage).await?;
    let struck = async |stage: &Stage| Ok(stage.pods[leader].is_frozen());
    stage.until(&format!("the leader to freeze at failpoint {point}"), PATIENCE, struck).await?;
    let record = stage.records().await?.pop().context("no MysqlFailover exists")?;
    ensure!(record["timings"]["writable"].is_null(), "the new primary was already writable: {record}");
    ensure!(shows_stall(&record), "the failover's evidence does not report hanging commits: {}", record["evidence"]);
    drop(frozen);
    sleep(Duration::from_millis(300)).await;
    stage.pods[leader].signal(Signal::Continue)?;
    stage.failed_over(0, PATIENCE).await?;
    let fenced = async |stage: &Stage| Ok(!is_writable(stage.server(0)).await?);
    stage.until("the old primary to be fenced", Duration::from_secs(5), fenced).await?;
    let acknowledged = Patient::kept(patient, &stage).await?;
    let left = quarantined(&stage.status().await?, stage.server(0).addr());
    let report = stage.judge(Expect::default()).await?;
    let left = if left { "quarantined" } else { "not quarantined" };
    let phase = record["phase"].as_str().unwrap_or_default();
    Ok(report.noting(format!(
        "the disk recovered in phase {phase}; {acknowledged} of {PATIENT} waiting commits were confirmed; the old primary is {left}"
    )))
}

/// Forces a failover of a stalled primary. The operator must not wait for the hung server: fencing must finish at once,
/// and the new primary must be writable soon after.
async fn forced(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, setup).await?;
    let frozen = Frozen::now(&stage, 0).await?;
    let shown = async |stage: &Stage| stage.shows("StalledPrimary").await;
    stage.until("the analysis StalledPrimary", PATIENCE, shown).await?;
    stage.quiet(8).await?;
    stage.strike("force");
    stage.force("stalls", None).await?;
    stage.failed_over(0, PATIENCE).await?;
    drop(frozen);
    let record = stage.records().await?.pop().unwrap_or_default();
    let asked = |step: &Value| step["step"] == "SetReadOnly" && step["server"] == record["oldPrimary"];
    let steps = record["steps"].as_array().cloned().unwrap_or_default();
    ensure!(!steps.iter().any(asked), "SetReadOnly ran on the stalled primary: {steps:?}");
    let reached = |what: &str| record["timings"][what].as_u64().unwrap_or(u64::MAX);
    let (fenced_ms, writable_ms) = (reached("fenced"), reached("writable"));
    ensure!(
        fenced_ms < 1000 && writable_ms < FORCED_MS,
        "fenced after {fenced_ms} ms, writable after {writable_ms} ms"
    );
    let report = stage.judge(Expect::default()).await?;
    Ok(report
        .noting(format!("fenced after {fenced_ms} ms, writable after {writable_ms} ms; the pause includes the stall")))
}
