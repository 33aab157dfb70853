//! Switchovers of a healthy primary, with and without a fault during the switchover.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::{process::Signal, series::Series, servers::Account};
use jiff::Timestamp;
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    api::{lose_api, slow_down_writes},
    invariants::{Expect, LEADER_MS, Report, is_writable},
    operators::frozen,
    scenario::{Scenario, scenario},
    testbed::{SHOP, Setup, Testbed},
};

/// Target (p99) for the write pause of a switchover without faults, in milliseconds.
pub const BLOCK_MS: f64 = 500.0;
/// Maximum write pause when the primary blocks for a second behind a running statement, in milliseconds. A writer times
/// out after half a second and then avoids that server for at least two seconds.
const HELD_MS: f64 = 3500.0;
/// Timeout for a switchover to report its result.
const FINISH_TIMEOUT: Duration = Duration::from_secs(120);

pub fn scenarios() -> Vec<Scenario> {
    let old = |series| Setup { series, acks: None, ..Setup::default() };
    vec![
        scenario("S01", 90, "switchover to the requested server", |name| plain_switchover(name, Setup::default())),
        scenario("S01-5.6", 90, "like S01, MySQL 5.6.24, asynchronous", move |name| {
            plain_switchover(name, old(Series::Mysql56))
        }),
        scenario("S01-mariadb", 90, "like S01, MariaDB 10.11, asynchronous", move |name| {
            plain_switchover(name, old(Series::MariaDb1011))
        }),
        scenario("S01-mariadb-acks", 90, "like S01, MariaDB 10.11, semi-sync", |name| {
            plain_switchover(name, Setup { series: Series::MariaDb1011, ..Setup::default() })
        }),
        scenario("S01-back", 90, "switchover to a replica and back", there_and_back),
        scenario("S02", 90, "a long-running statement would block all writers: refused, and writes continue", |name| {
            busy(name, false)
        }),
        scenario(
            "S02-late",
            90,
            "like S02, but the statement starts after the checks: rolled back after 1 s",
            |name| busy(name, true),
        ),
        scenario("S03", 90, "the target cannot catch up in time: refused, and writes continue", behind),
        scenario("S04", 120, "the target dies after writes are blocked: rolled back", |name| dies(name, 2)),
        scenario("S04-old", 120, "the old primary dies after writes are blocked: the target is promoted", |name| {
            dies(name, 0)
        }),
        scenario(
            "S36",
            120,
            "the API server is lost after writes are blocked: the old primary is writable before the Lease expires",
            |name| api_lost(name, false),
        ),
        scenario("S36-behind", 120, "like S36, and the target still lacks transactions", |name| api_lost(name, true)),
        scenario("S37", 180, "API writes start to take 3 s as the switchover is requested: it succeeds", slow_api),
    ]
}

impl Testbed {
    /// Creates a MysqlSwitchover to the server `to`, as a user would.
    pub async fn switch_over(&self, name: &str, to: usize) -> anyhow::Result<()> {
        self.request_switchover(name, to, None).await
    }

    /// Creates a MysqlSwitchover whose checks are retried for long enough to pass on a busy machine.
    async fn switch_over_when_ready(&self, name: &str, to: usize) -> anyhow::Result<()> {
        self.request_switchover(name, to, Some(Timestamp::from_second(Timestamp::now().as_second() + 90)?)).await
    }

    async fn request_switchover(&self, name: &str, to: usize, deadline: Option<Timestamp>) -> anyhow::Result<()> {
        let mut spec = json!({ "clusterName": SHOP, "to": self.server(to).addr().to_string(), "reason": name });
        if let Some(deadline) = deadline {
            spec["deadline"] = json!(deadline.to_string());
        }
        let request = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlSwitchover",
            "metadata": { "name": name }, "spec": spec });
        Ok(self.kubernetes.apply("MysqlSwitchover", request).await?)
    }

    /// Waits for the MysqlSwitchover `name` to finish and returns its status.
    pub async fn switchover_finished(&self, name: &str) -> anyhow::Result<Value> {
        let status = async |bed: &Self| {
            let found =
                bed.kubernetes.get("MysqlSwitchover", name).await?.context("the MysqlSwitchover does not exist")?;
            anyhow::Ok(found.data.get("status").cloned().unwrap_or_default())
        };
        let ends = ["Succeeded", "RolledBack", "Failed", "Refused"];
        let ended = async |bed: &Self| {
            let status = status(bed).await?;
            Ok(ends.iter().any(|end| status["phase"] == *end))
        };
        self.until(&format!("MysqlSwitchover {name} to finish"), FINISH_TIMEOUT, ended).await?;
        status(self).await
    }
}

/// Checks that a switchover ended in `phase` and, unless it succeeded, has a message.
pub fn ended(status: &Value, phase: &str) -> anyhow::Result<()> {
    ensure!(status["phase"] == phase, "expected {phase}: {status}");
    let has_message = status["message"].as_str().is_some_and(|message| !message.is_empty());
    ensure!(phase == "Succeeded" || has_message, "the MysqlSwitchover has no message: {status}");
    Ok(())
}

async fn plain_switchover(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.mark_fault("switchover");
    bed.switch_over_when_ready("drill", 2).await?;
    let status = bed.switchover_finished("drill").await?;
    ended(&status, "Succeeded")?;
    bed.until("the status to show the new primary", FINISH_TIMEOUT, async |bed| Ok(bed.primary().await? == 2)).await?;
    let block_ms = status["writeBlockMs"].as_i64().context("the MysqlSwitchover has no writeBlockMs")?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("writeBlockMs is {block_ms}")))
}

async fn slow_api(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    slow_down_writes(&bed, 3000, 3000);
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    ended(&bed.switchover_finished("drill").await?, "Succeeded").with_context(|| bed.logs())?;
    bed.verify(Expect { report_within_s: None, waits: true, ..Expect::default() }).await
}

async fn there_and_back(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("switchover");
    for (drill, to) in [("there", 1), ("back", 0)] {
        bed.switch_over(drill, to).await?;
        ended(&bed.switchover_finished(drill).await?, "Succeeded")?;
        bed.ready().await?;
    }
    bed.verify(Expect { failovers: (2, 2), ..Expect::default() }).await
}

/// Requests a switchover while a long write runs on the primary. The write starts before the request or, if `late`,
/// after the preflight checks have passed.
async fn busy(name: String, late: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?.number;
    let mut session = bed.server(0).connect(Account::App).await?;
    if late {
        bed.pods[leader].arm(&["STOP after:Claim".to_owned()])?;
        bed.mark_fault("switchover");
        bed.switch_over("drill", 2).await?;
        frozen(&bed, leader, "after:Claim").await?;
    }
    let long = "UPDATE app.writes SET seq = seq + SLEEP(12) LIMIT 1";
    let statement = tokio::spawn(async move { session.query_drop(long).await });
    if late {
        // Keep the statement too young for the check for long-running statements.
        sleep(Duration::from_millis(300)).await;
        bed.pods[leader].signal(Signal::Continue)?;
    } else {
        sleep(Duration::from_secs(2)).await;
        bed.mark_fault("switchover");
        bed.switch_over("drill", 2).await?;
    }
    let status = bed.switchover_finished("drill").await?;
    ensure!(!statement.is_finished(), "the long-running statement finished before the switchover");
    ended(&status, if late { "RolledBack" } else { "Refused" })?;
    statement.abort();
    let pause_ms = late.then_some(HELD_MS);
    let report = bed.verify(Expect { failovers: (0, 0), pause_ms, ..Expect::default() }).await?;
    Ok(report.with_note(format!("message: {}", status["message"].as_str().unwrap_or_default())))
}

async fn behind(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let mut session = bed.server(2).connect(Account::Baton).await?;
    session.query_drop("LOCK TABLES app.writes READ").await?;
    sleep(Duration::from_secs(6)).await;
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    let status = bed.switchover_finished("drill").await?;
    ended(&status, "Refused")?;
    session.query_drop("UNLOCK TABLES").await?;
    let report = bed.verify(Expect { failovers: (0, 0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("message: {}", status["message"].as_str().unwrap_or_default())))
}

/// Kills server `who` just after writes are blocked on the old primary. The target of the switchover is server 2.
async fn dies(name: String, who: usize) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?.number;
    bed.pods[leader].arm(&["STOP after:BlockWrites".to_owned()])?;
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    frozen(&bed, leader, "after:BlockWrites").await?;
    bed.server_mut(who).crash()?;
    bed.pods[leader].signal(Signal::Continue)?;
    let status = bed.switchover_finished("drill").await?;
    let rolled_back = who != 0;
    ended(&status, if rolled_back { "RolledBack" } else { "Succeeded" })?;
    bed.assert_writable().await?;
    bed.bring_back(who).await?;
    let failovers = if rolled_back { (0, 0) } else { (1, 1) };
    bed.verify(Expect { failovers, ..Expect::default() }).await
}

/// Cuts off the API server just after writes are blocked on the old primary, so that the leader can neither persist the
/// record nor renew its Lease. The target is server 2. If `behind`, it lacks the latest writes.
async fn api_lost(name: String, behind: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?.number;
    let points: &[&str] = if behind { &["after:Claim", "after:BlockWrites"] } else { &["after:BlockWrites"] };
    bed.pods[leader].arm(&points.iter().map(|point| format!("STOP {point}")).collect::<Vec<_>>())?;
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    if behind {
        frozen(&bed, leader, "after:Claim").await?;
        // Partition the target only now. It must catch up first, or the operator would never block writes on the old
        // primary.
        bed.part(&[0], &[2], false)?;
        bed.assert_writable().await?;
        bed.pods[leader].signal(Signal::Continue)?;
    }
    frozen(&bed, leader, "after:BlockWrites").await?;
    lose_api(&bed)?;
    ensure!(!is_writable(bed.server(0)).await?, "the old primary is still writable after BlockWrites");
    bed.pods[leader].signal(Signal::Continue)?;
    let back_ms = wait_for_rollback(&bed).await?;
    bed.assert_writable().await?;

    bed.heal()?;
    // The next leader must not restart the switchover.
    ended(&bed.switchover_finished("drill").await?, "RolledBack")?;
    bed.ready().await?;
    bed.switch_over_when_ready("again", 1).await?;
    ended(&bed.switchover_finished("again").await?, "Succeeded")?;
    let expect = Expect { pause_ms: Some(LEADER_MS), report_within_s: None, ..Expect::default() };
    let report = bed.verify(expect).await?;
    Ok(report.with_note(format!("writable again {back_ms} ms after the API server was lost")))
}

/// Observes the servers until the Lease expires, and returns the milliseconds until the old primary was writable again.
/// Fails if another server becomes writable, because that promotion could not have been persisted.
async fn wait_for_rollback(bed: &Testbed) -> anyhow::Result<u128> {
    let (lost, over) = (Instant::now(), lease_ends(bed).await?);
    let mut back_ms = None;
    while Timestamp::now() < over {
        for index in [1, 2] {
            let opened = matches!(is_writable(bed.server(index)).await, Ok(true));
            ensure!(!opened, "server {index} is writable, but no promotion was persisted; {}", bed.logs());
        }
        if back_ms.is_none() && matches!(is_writable(bed.server(0)).await, Ok(true)) {
            back_ms = Some(lost.elapsed().as_millis());
        }
        sleep(Duration::from_millis(50)).await;
    }
    back_ms.with_context(|| format!("the Lease has expired, and the old primary is still read-only; {}", bed.logs()))
}

/// Returns the time at which the Lease expires unless it is renewed.
async fn lease_ends(bed: &Testbed) -> anyhow::Result<Timestamp> {
    let lease = bed.kubernetes.get("Lease", "baton").await?.context("there is no Lease")?;
    let spec = &lease.data["spec"];
    let renewed: Timestamp = spec["renewTime"].as_str().context("the Lease has no renewTime")?.parse()?;
    let seconds = spec["leaseDurationSeconds"].as_u64().context("the Lease has no duration")?;
    Ok(renewed + Duration::from_secs(seconds))
}
