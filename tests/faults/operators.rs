//! Faults in the operator: a leader that crashes, is cut off or freezes during a failover, and a standby that wrongly
//! believes it is the leader.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use baton::testing::{
    api_proxy::Trouble,
    network::Cut,
    process::{Signal, run},
};
use tokio::time::sleep;

use super::{
    api::slow_down_writes,
    invariants::{Expect, Report, is_writable},
    scenario::{Scenario, scenario},
    semi_sync::make_writable,
    testbed::{Setup, TIMEOUT, Testbed},
};

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario("F33", 90, "the standby sees a stale Lease and also acts as the leader: one promotion", forged),
        scenario(
            "F39",
            90,
            "the leader loses the API server but reaches the servers, then the primary dies: one promotion",
            leader_without_api,
        ),
        scenario("F40-choice", 120, "the chosen server dies before its relay log is applied", |name| {
            candidate(name, "before:Save:Promoting")
        }),
        scenario("F40-applied", 120, "the chosen server dies before it is made writable", |name| {
            candidate(name, "before:WriteEpoch")
        }),
        scenario(
            "F40-writable",
            120,
            "the chosen server dies just after it became writable: it stays the primary, and a user makes it writable",
            |name| candidate(name, "after:Unfence"),
        ),
        scenario("F41-fencing", 90, "the old primary returns while the receivers are being stopped", |name| {
            back(name, "before:StopReceiver")
        }),
        scenario("F41-promoting", 90, "the old primary returns before the promotion lock is taken", |name| {
            back(name, "before:Claim")
        }),
        scenario("F41-writable", 90, "the old primary returns just after the new one became writable", |name| {
            back(name, "after:Unfence")
        }),
        scenario("F53", 90, "leader and primary die together", |name| both(name, Signal::Kill)),
        scenario(
            "F53-cut",
            120,
            "leader and primary are cut off without a FIN or RST, and return after the failover: the primary is fenced",
            |name| cut_off(name, false),
        ),
        scenario(
            "F53-gone",
            120,
            "like F53-cut, but both also die, as with a lost machine, and the primary restarts later",
            |name| cut_off(name, true),
        ),
        scenario("F53-freeze", 90, "leader and primary freeze together", |name| both(name, Signal::Stop)),
        scenario(
            "F53-slow",
            120,
            "slow API writes have extended the Lease when leader and primary die: the standby waits for all of it",
            both_under_extended_lease,
        ),
        scenario(
            "F53-operators",
            90,
            "no operator runs when the primary dies: failover as soon as one starts",
            unwatched,
        ),
    ]
}

/// Sets up a cluster whose leader will freeze at the failpoint `point`.
async fn set(name: &str, point: &str) -> anyhow::Result<Testbed> {
    let mut bed = Testbed::new(name, Setup::default()).await?;
    ensure!(bed.leader().await?.number == 0, "operator 0 is not the leader");
    bed.pods[0].arm(&[format!("STOP {point}")])?;
    bed.mark_fault("kill");
    Ok(bed)
}

/// Waits until the leader is frozen.
pub async fn frozen(bed: &Testbed, leader: usize, point: &str) -> anyhow::Result<()> {
    let is_stopped = async |bed: &Testbed| Ok(bed.pods[leader].is_frozen());
    bed.until(&format!("the leader to freeze at failpoint {point}"), TIMEOUT, is_stopped).await?;
    Ok(())
}

async fn forged(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let standby = &bed.pods[1];
    ensure!(bed.leader().await?.number == 0, "operator 0 is not the leader");
    standby.api.trouble(|call| (call.resource == "leases").then_some(Trouble::Forged));
    standby.api.cut_watches();
    let url = format!("http://{}:9090/metrics", standby.host.address());
    let leads = async |_: &Testbed| Ok(run("curl", &["-s", &url])?.contains("baton_leader 1"));
    bed.until("both operators to report leadership", TIMEOUT, leads).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.assert_writable().await?;
    bed.pods[1].api.calm();
    bed.bring_back(0).await?;
    bed.verify(Expect::of_another_leader()).await
}

async fn leader_without_api(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?;
    leader.host.part(&[bed.outside], Cut::Both)?;
    sleep(Duration::from_millis(500)).await;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.heal()?;
    bed.bring_back(0).await?;
    bed.verify(Expect::of_another_leader()).await
}

/// Kills the promotion candidate while the leader is frozen at `point`.
async fn candidate(name: String, point: &'static str) -> anyhow::Result<Report> {
    let mut bed = set(&name, point).await?;
    bed.server_mut(0).crash()?;
    frozen(&bed, 0, point).await?;
    let addresses = [1, 2].map(|index| bed.server(index).addr().to_string());
    // The record names the candidate unless the choice is not persisted yet. In that case assume the first of the
    // equivalent replicas.
    let record = bed.records().await?.pop().context("no MysqlFailover exists")?;
    let chosen = record["newPrimary"].as_str().unwrap_or(&addresses[0]);
    let chosen = bed.index_of(chosen).context("the chosen server is not part of the test")?;
    bed.server_mut(chosen).crash()?;
    sleep(Duration::from_millis(300)).await;
    bed.pods[0].signal(Signal::Continue)?;
    sleep(Duration::from_secs(4)).await;
    bed.server_mut(chosen).restart().await?;
    if point == "after:Unfence" {
        // The candidate restarts read-only, as recommended. Only one other replica is left, so no other server can be
        // promoted, and a user must make the candidate writable.
        let named = async |bed: &Testbed| {
            let records = bed.records().await?;
            Ok(records
                .iter()
                .any(|record| record["message"].as_str().is_some_and(|text| text.contains("make it writable"))))
        };
        bed.until("the MysqlFailover to advise making the server writable", TIMEOUT, named).await?;
        make_writable(&bed, chosen).await?;
    }
    let settled = async |bed: &Testbed| {
        let records = bed.records().await?;
        Ok(records.iter().any(|record| record["phase"] == "Succeeded") && bed.primary().await? != 0)
    };
    bed.until("the failover to succeed", TIMEOUT, settled).await?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { failovers: (1, 2), waits: true, ..Expect::default() }).await?;
    Ok(report.with_note("the chosen server was down for 4 s"))
}

/// Makes the old primary reachable again while the leader is frozen at `point`.
async fn back(name: String, point: &'static str) -> anyhow::Result<Report> {
    let bed = set(&name, point).await?;
    bed.host(0).cut(Cut::Both)?;
    frozen(&bed, 0, point).await?;
    bed.host(0).heal()?;
    sleep(Duration::from_millis(300)).await;
    bed.pods[0].signal(Signal::Continue)?;
    let settled = async |bed: &Testbed| {
        let records = bed.records().await?;
        Ok(records
            .iter()
            .all(|record| ["Succeeded", "Failed", "Refused"].iter().any(|phase| record["phase"] == *phase)))
    };
    bed.until("every MysqlFailover to finish", TIMEOUT, settled).await?;
    bed.verify(Expect { failovers: (0, 1), ..Expect::of_another_leader() }).await
}

async fn both(name: String, signal: Signal) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?;
    bed.mark_fault("both");
    if signal == Signal::Kill {
        leader.kill()?;
        bed.server_mut(0).crash()?;
    } else {
        leader.signal(signal)?;
        bed.server_mut(0).freeze()?;
    }
    bed.failed_over(0, TIMEOUT).await?;
    if signal == Signal::Kill {
        bed.bring_back(0).await?;
    } else {
        leader.signal(Signal::Continue)?;
        bed.server_mut(0).thaw()?;
    }
    bed.verify(Expect::of_another_leader()).await
}

async fn both_under_extended_lease(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    slow_down_writes(&bed, 2000, 2000);
    let is_extended = async |bed: &Testbed| {
        let lease = bed.kubernetes.get("Lease", "baton").await?.context("there is no Lease")?;
        Ok(lease.data["spec"]["leaseDurationSeconds"].as_u64() >= Some(12))
    };
    bed.until("a Lease of 12 s", TIMEOUT, is_extended).await?;
    bed.pods.iter().for_each(|pod| pod.api.calm());
    bed.ready().await?;
    bed.mark_fault("both");
    bed.leader().await?.kill()?;
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { waits: true, ..Expect::of_another_leader() }).await?;
    // The last renewal was sent some time before the leader died.
    ensure!(report.pause_ms > 9000.0, "the standby took over after only {:.0} ms", report.pause_ms);
    Ok(report)
}

async fn unwatched(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    for pod in &bed.pods {
        pod.kill()?;
    }
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    sleep(Duration::from_secs(6)).await;
    bed.pods.iter().for_each(|pod| pod.rest(false));
    let back = Instant::now();
    bed.failed_over(0, TIMEOUT).await?;
    let took_ms = back.elapsed().as_millis();
    bed.bring_back(0).await?;
    let report = bed.verify(Expect { report_within_s: None, waits: true, ..Expect::default() }).await?;
    Ok(report.with_note(format!("the pause includes 6 s without an operator; finished {took_ms} ms later")))
}

/// Cuts off the leader and the primary at the same time, as if their shared host had failed. Their peers receive no FIN
/// or RST.
async fn cut_off(name: String, gone: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let leader = bed.leader().await?;
    let starts = leader.starts();
    bed.mark_fault("cut both");
    leader.host.cut(Cut::Both)?;
    bed.host(0).cut(Cut::Both)?;
    if gone {
        leader.kill()?;
        bed.server_mut(0).crash()?;
    }
    bed.failed_over(0, TIMEOUT).await?;
    ensure!(bed.leader().await?.number != leader.number, "the isolated operator still holds the Lease");
    let expect = Expect::of_another_leader();
    if gone {
        bed.heal()?;
        bed.bring_back(0).await?;
        return bed.verify(expect).await;
    }
    bed.heal()?;
    let healed = Instant::now();
    let fenced = async |bed: &Testbed| Ok(!is_writable(bed.server(0)).await?);
    bed.until("the old primary to be fenced", TIMEOUT, fenced).await?;
    let fenced_ms = healed.elapsed().as_millis();
    let standby =
        async |_: &Testbed| Ok(std::fs::read_to_string(leader.log_file())?.contains("continuing as a standby"));
    bed.until("the old leader to become a standby", TIMEOUT, standby).await?;
    ensure!(leader.starts() == starts, "the old leader has restarted");
    let report = bed.verify(expect).await?;
    Ok(report.with_note(format!("fenced {fenced_ms} ms after it returned")))
}
