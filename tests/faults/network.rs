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
    invariants::{Expect, Report},
    primary::cut_off,
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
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
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("part");
    for pod in &bed.pods {
        pod.host.part(&bed.ips(&[0]), Cut::Both)?;
    }
    let reported = async |bed: &Testbed| Ok(bed.shows("UnreachablePrimary").await?);
    let reported_ms = bed.until("the analysis UnreachablePrimary", TIMEOUT, reported).await?;
    bed.quiet(8).await?;
    bed.assert_writable().await?;
    bed.heal()?;
    bed.ready().await?;
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(500.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("UnreachablePrimary after {reported_ms} ms")))
}

async fn sides(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?;
    let replica_ips = bed.ips(&[1, 2]);
    let standbys: Vec<_> = bed.pods.iter().filter(|pod| pod.number != leader.number).collect();
    let far: Vec<_> = replica_ips.iter().copied().chain(standbys.iter().map(|pod| pod.host.address())).collect();
    bed.host(0).part(&far, Cut::Both)?;
    leader.host.part(&replica_ips, Cut::Both)?;
    bed.mark_fault("part");
    bed.assert_no_promotion(6).await?;
    // Now cut the leader off from the API server too, so that the standby on the replicas' side takes over.
    let far: Vec<_> = replica_ips.into_iter().chain([bed.outside]).collect();
    leader.host.part(&far, Cut::Both)?;
    let lost = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = lost.elapsed().as_millis();
    bed.assert_writable().await?;
    bed.heal()?;
    let report = bed.verify(Expect { waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!(
        "the pause includes 6 s without a failover; finished {took_ms} ms after the leader was cut off"
    )))
}

async fn island(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("part");
    bed.part(&[0, 1], &[2], true)?;
    let reported = async |bed: &Testbed| Ok(bed.condition("FailoverReady").await?.0 != "True");
    let reported_ms = bed.until("FailoverReady to report the partition", TIMEOUT, reported).await?;
    bed.assert_no_promotion(8).await?;
    bed.assert_writable().await?;
    let (_, reason, _) = bed.condition("FailoverReady").await?;
    ensure!(reported_ms <= 5000, "FailoverReady took {reported_ms} ms to become False");
    bed.heal()?;
    bed.ready().await?;
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("FailoverReady False, {reason}, after {reported_ms} ms")))
}

async fn split(name: String, island: &[usize]) -> anyhow::Result<Report> {
    let setup = Setup { replicas: 4, acks: Some(2), ..Setup::default() };
    let mut bed = Testbed::new(&name, setup).await?;
    let others: Vec<_> = (0..5).filter(|index| !island.contains(index)).collect();
    bed.mark_fault("part");
    bed.part(island, &others, true)?;
    if island.len() == 2 {
        bed.failed_over(0, TIMEOUT).await?;
        bed.heal()?;
        return bed.verify(Expect::default()).await;
    }
    bed.assert_no_promotion(8).await?;
    bed.assert_writable().await?;
    bed.heal()?;
    bed.ready().await?;
    bed.verify(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await
}

async fn flapping(name: String) -> anyhow::Result<Report> {
    let spec = json!({ "failover": { "blockPeriod": "1h" } });
    let mut bed = Testbed::new(&name, Setup { spec, ..Setup::default() }).await?;
    bed.mark_fault("flap");
    for _ in 0..15 {
        bed.host(0).cut(Cut::Both)?;
        sleep(Duration::from_secs(2)).await;
        bed.host(0).heal()?;
        sleep(Duration::from_secs(2)).await;
    }
    bed.verify(Expect { failovers: (0, 1), ..Expect::default() }).await
}

async fn lossy(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("loss");
    bed.host(0).lose(5)?;
    bed.quiet(45).await?;
    bed.assert_writable().await?;
    bed.host(0).lose(0)?;
    bed.ready().await?;
    bed.verify(Expect { failovers: NONE, pause_ms: Some(2000.0), ..Expect::default() }).await
}

/// Returns the latencies of the confirmed inserts since the fault, in milliseconds.
fn took(bed: &Testbed) -> anyhow::Result<Sample> {
    let history = bed.writers.as_ref().context("the scenario has no writers")?.history();
    let reported = |one: &&Attempt| one.outcome == Outcome::Acknowledged && one.start_us >= bed.since.0;
    let all = history.attempts.iter().filter(reported).map(|one| ms(one.end_us - one.start_us));
    Sample::of(all).context("no write was confirmed")
}

async fn slow(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("slow");
    bed.host(0).slow(SLOW_KBIT)?;
    bed.quiet(45).await?;
    bed.assert_writable().await?;
    let Sample { median, max, .. } = took(&bed)?;
    ensure!(median > SLOW_MS, "the link is not slow: the median insert took {median:.0} ms");
    bed.heal()?;
    bed.ready().await?;
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(2000.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("insert latency: median {median:.0} ms, maximum {max:.0} ms")))
}
