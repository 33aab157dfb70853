//! Network faults between the servers, or between the servers and the operators.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::{
    history::{Attempt, Outcome, ms},
    network::Cut,
    statistics::Sample,
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    judge::{Expect, Report},
    primary::cut_off,
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
};

const NONE: (usize, usize) = (0, 0);
/// Bandwidth of a slow link in kbit/s. Eight writers would need about four times as much, because each row goes to two
/// replicas, so the link is always saturated. About 10 kB of writes and two probes of 5 kB are then in flight and
/// arrive 0.1 to 0.2 s late. That is within the probe timeout of 300 ms. A commit is delayed twice, for its binary log
/// events and for its response, which is usually within the writers' timeout of 500 ms.
const SLOW_KBIT: u32 = 800;
/// Minimum median insert latency that shows that the link is really slow, in milliseconds.
const SLOW_MS: f64 = 40.0;

pub fn scenarios() -> Vec<Scenario> {
    let one_way = "the primary can send but not receive, so its commits get no ACK";
    vec![
        scenario("F05", 90, "the primary's link is cut both ways", |name| cut_off(name, Setup::default(), Cut::Both)),
        scenario("F06", 90, one_way, |name| cut_off(name, Setup::default(), Cut::Inbound)),
        scenario("F06-out", 90, "the primary can receive and not send", |name| {
            cut_off(name, Setup::default(), Cut::Outbound)
        }),
        scenario("F07", 90, "the replicas reach the primary, but no operator does: no failover", unreachable),
        scenario(
            "F08",
            120,
            "leader and primary are cut off from replicas and standby: promotion only after the standby takes over",
            sides,
        ),
        scenario(
            "F09",
            90,
            "the primary and one of two semi-sync replicas are isolated: no failover, and writes continue",
            island,
        ),
        scenario("F10", 120, "W=2 of 4 semi-sync replicas, and the primary reaches only one: failover", |name| {
            split(name, &[0, 1])
        }),
        scenario(
            "F10-refused",
            120,
            "W=2 of 4 semi-sync replicas, and the primary reaches only two: no failover, and writes continue",
            |name| split(name, &[0, 1, 2]),
        ),
        scenario("F42", 180, "the primary's link is 2 s up, 2 s down for a minute: at most one failover", flapping),
        scenario("F55-loss", 120, "5 % of the packets from and to the primary are lost, for 45 s: no failover", lossy),
        scenario(
            "F55-slow",
            120,
            "the primary's link is limited to 800 kbit/s for 45 s: no failover, and writes continue",
            slow,
        ),
    ]
}

async fn unreachable(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("part");
    for pod in &stage.pods {
        pod.host.part(&stage.ips(&[0]), Cut::Both)?;
    }
    let told = async |stage: &Stage| Ok(stage.shows("UnreachablePrimary").await?);
    let told_ms = stage.until("the analysis UnreachablePrimary", PATIENCE, told).await?;
    stage.quiet(8).await?;
    stage.writes_go_on().await?;
    stage.heal()?;
    stage.ready().await?;
    let report = stage.judge(Expect { failovers: NONE, pause_ms: Some(500.0), ..Expect::default() }).await?;
    Ok(report.noting(format!("UnreachablePrimary after {told_ms} ms")))
}

async fn sides(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    let leader = stage.leader().await?;
    let ackers = stage.ips(&[1, 2]);
    let standbys: Vec<_> = stage.pods.iter().filter(|pod| pod.number != leader.number).collect();
    let far: Vec<_> = ackers.iter().copied().chain(standbys.iter().map(|pod| pod.host.address())).collect();
    stage.host(0).part(&far, Cut::Both)?;
    leader.host.part(&ackers, Cut::Both)?;
    stage.strike("part");
    stage.unpromoted(6).await?;
    // Now cut the leader off from the API server too, so that the standby on the replicas' side takes over.
    let far: Vec<_> = ackers.into_iter().chain([stage.outside]).collect();
    leader.host.part(&far, Cut::Both)?;
    let lost = Instant::now();
    stage.failed_over(0, PATIENCE).await?;
    let took_ms = lost.elapsed().as_millis();
    stage.writes_go_on().await?;
    stage.heal()?;
    let report = stage.judge(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.noting(format!(
        "the pause includes 6 s without a failover; finished {took_ms} ms after the leader was cut off"
    )))
}

async fn island(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("part");
    stage.part(&[0, 1], &[2], true)?;
    let told = async |stage: &Stage| Ok(stage.condition("FailoverReady").await?.0 != "True");
    let told_ms = stage.until("FailoverReady to report the partition", PATIENCE, told).await?;
    stage.unpromoted(8).await?;
    stage.writes_go_on().await?;
    let (_, reason, _) = stage.condition("FailoverReady").await?;
    ensure!(told_ms <= 5000, "FailoverReady took {told_ms} ms to become False");
    stage.heal()?;
    stage.ready().await?;
    let report = stage.judge(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.noting(format!("FailoverReady False, {reason}, after {told_ms} ms")))
}

async fn split(name: String, island: &[usize]) -> anyhow::Result<Report> {
    let setup = Setup { replicas: 4, acks: Some(2), ..Setup::default() };
    let mut stage = Stage::new(&name, setup).await?;
    let others: Vec<_> = (0..5).filter(|index| !island.contains(index)).collect();
    stage.strike("part");
    stage.part(island, &others, true)?;
    if island.len() == 2 {
        stage.failed_over(0, PATIENCE).await?;
        stage.heal()?;
        return stage.judge(Expect::default()).await;
    }
    stage.unpromoted(8).await?;
    stage.writes_go_on().await?;
    stage.heal()?;
    stage.ready().await?;
    stage.judge(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await
}

async fn flapping(name: String) -> anyhow::Result<Report> {
    let spec = json!({ "failover": { "blockPeriod": "1h" } });
    let mut stage = Stage::new(&name, Setup { spec, ..Setup::default() }).await?;
    stage.strike("flap");
    for _ in 0..15 {
        stage.host(0).cut(Cut::Both)?;
        sleep(Duration::from_secs(2)).await;
        stage.host(0).heal()?;
        sleep(Duration::from_secs(2)).await;
    }
    stage.judge(Expect { failovers: (0, 1), ..Expect::default() }).await
}

async fn lossy(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("loss");
    stage.host(0).lose(5)?;
    stage.quiet(45).await?;
    stage.writes_go_on().await?;
    stage.host(0).lose(0)?;
    stage.ready().await?;
    stage.judge(Expect { failovers: NONE, pause_ms: Some(2000.0), ..Expect::default() }).await
}

/// Returns the latencies of the confirmed inserts since the fault, in milliseconds.
fn took(stage: &Stage) -> anyhow::Result<Sample> {
    let history = stage.writers.as_ref().context("the scenario has no writers")?.history();
    let told = |one: &&Attempt| one.outcome == Outcome::Acknowledged && one.start_us >= stage.since.0;
    let all = history.attempts.iter().filter(told).map(|one| ms(one.end_us - one.start_us));
    Sample::of(all).context("no write was confirmed")
}

async fn slow(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("slow");
    stage.host(0).slow(SLOW_KBIT)?;
    stage.quiet(45).await?;
    stage.writes_go_on().await?;
    let Sample { median, max, .. } = took(&stage)?;
    ensure!(median > SLOW_MS, "the link is not slow: the median insert took {median:.0} ms");
    stage.heal()?;
    stage.ready().await?;
    let report = stage.judge(Expect { failovers: NONE, pause_ms: Some(2000.0), ..Expect::default() }).await?;
    Ok(report.noting(format!("insert latency: median {median:.0} ms, maximum {max:.0} ms")))
}
