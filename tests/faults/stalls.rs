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
    invariants::{Expect, Report, is_writable, quarantined},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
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
    pub async fn now(bed: &Testbed, index: usize) -> anyhow::Result<Self> {
        let server = bed.server(index);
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
    let mut bed = Testbed::new(&name, volumes(&[1])).await?;
    bed.mark_fault("stall");
    let frozen = Frozen::now(&bed, 0).await?;
    bed.failed_over(0, TIMEOUT).await?;
    drop(frozen);
    bed.verify(Expect::default()).await
}

/// An insert whose client, unlike the writers, waits indefinitely. `answer` yields whether the commit was confirmed.
struct Patient {
    row: usize,
    answer: JoinHandle<bool>,
}

impl Patient {
    async fn all(bed: &Testbed) -> anyhow::Result<Vec<Self>> {
        let mut all = Vec::new();
        for row in 0..PATIENT {
            let mut session = bed.server(0).connect(Account::App).await?;
            let insert = format!("INSERT INTO app.writes (run, writer, seq) VALUES (0, {row}, 1)");
            let answer = tokio::spawn(async move { session.query_drop(insert).await.is_ok() });
            all.push(Self { row, answer });
        }
        Ok(all)
    }

    /// Checks that the current primary has each of these inserts that was confirmed. Returns the number of confirmed
    /// ones.
    async fn kept(all: Vec<Self>, bed: &Testbed) -> anyhow::Result<usize> {
        let mut acknowledged = 0;
        for Self { row, answer } in all {
            let confirmed = timeout(TIMEOUT, answer).await.context("a commit got no response")??;
            acknowledged += usize::from(confirmed);
            let found = format!("SELECT COUNT(*) FROM app.writes WHERE run = 0 AND writer = {row}");
            let found = bed.server(bed.primary().await?).value(&found).await?;
            ensure!(!confirmed || found == "1", "the new primary lacks a waiting commit that was confirmed");
        }
        Ok(acknowledged)
    }
}

/// Thaws the stalled disk while the leader is frozen at `point` of the failover.
async fn healed(name: String, point: &'static str) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, volumes(&[1])).await?;
    let leader = bed.leader().await?.number;
    bed.pods[leader].arm(&[format!("STOP {point}")])?;
    bed.mark_fault("stall");
    let frozen = Frozen::now(&bed, 0).await?;
    let patient = Patient::all(&bed).await?;
    let is_stopped = async |bed: &Testbed| Ok(bed.pods[leader].is_frozen());
    bed.until(&format!("the leader to freeze at failpoint {point}"), TIMEOUT, is_stopped).await?;
    let record = bed.records().await?.pop().context("no MysqlFailover exists")?;
    ensure!(record["timings"]["writable"].is_null(), "the new primary was already writable: {record}");
    ensure!(shows_stall(&record), "the failover's evidence does not report hanging commits: {}", record["evidence"]);
    drop(frozen);
    sleep(Duration::from_millis(300)).await;
    bed.pods[leader].signal(Signal::Continue)?;
    bed.failed_over(0, TIMEOUT).await?;
    let fenced = async |bed: &Testbed| Ok(!is_writable(bed.server(0)).await?);
    bed.until("the old primary to be fenced", Duration::from_secs(5), fenced).await?;
    let acknowledged = Patient::kept(patient, &bed).await?;
    let left = quarantined(&bed.status().await?, bed.server(0).addr());
    let report = bed.verify(Expect::default()).await?;
    let left = if left { "quarantined" } else { "not quarantined" };
    let phase = record["phase"].as_str().unwrap_or_default();
    Ok(report.with_note(format!(
        "the disk recovered in phase {phase}; {acknowledged} of {PATIENT} waiting commits were confirmed; the old primary is {left}"
    )))
}

/// Forces a failover of a stalled primary. The operator must not wait for the hung server: fencing must finish at once,
/// and the new primary must be writable soon after.
async fn forced(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    let frozen = Frozen::now(&bed, 0).await?;
    let shown = async |bed: &Testbed| bed.shows("StalledPrimary").await;
    bed.until("the analysis StalledPrimary", TIMEOUT, shown).await?;
    bed.quiet(8).await?;
    bed.mark_fault("force");
    bed.force("stalls", None).await?;
    bed.failed_over(0, TIMEOUT).await?;
    drop(frozen);
    let record = bed.records().await?.pop().unwrap_or_default();
    let asked = |step: &Value| step["step"] == "SetReadOnly" && step["server"] == record["oldPrimary"];
    let steps = record["steps"].as_array().cloned().unwrap_or_default();
    ensure!(!steps.iter().any(asked), "SetReadOnly ran on the stalled primary: {steps:?}");
    let reached = |what: &str| record["timings"][what].as_u64().unwrap_or(u64::MAX);
    let (fenced_ms, writable_ms) = (reached("fenced"), reached("writable"));
    ensure!(
        fenced_ms < 1000 && writable_ms < FORCED_MS,
        "fenced after {fenced_ms} ms, writable after {writable_ms} ms"
    );
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!(
        "fenced after {fenced_ms} ms, writable after {writable_ms} ms; the pause includes the stall"
    )))
}
