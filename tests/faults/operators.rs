//! Faults in the operator: a leader that crashes, is cut off or freezes during a failover, and a standby that wrongly
//! believes it is the leader.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use baton::testing::{api_proxy::Trouble, network::Cut, process::Signal, process::run};
use tokio::time::sleep;

use super::{
    ackers::open_by_hand,
    judge::{Expect, Report, is_writable},
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
};

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario("F33", 90, "the standby sees a stale Lease and also acts as the leader: one promotion", forged),
        scenario(
            "F39",
            90,
            "the leader loses the API server but reaches the servers, then the primary dies: one promotion",
            deaf,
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
            "F53-operators",
            90,
            "no operator runs when the primary dies: failover as soon as one starts",
            unwatched,
        ),
    ]
}

/// Sets up a cluster whose leader will freeze at the failpoint `point`.
async fn set(name: &str, point: &str) -> anyhow::Result<Stage> {
    let mut stage = Stage::new(name, Setup::default()).await?;
    ensure!(stage.leader().await?.number == 0, "operator 0 is not the leader");
    stage.pods[0].arm(&[format!("STOP {point}")])?;
    stage.strike("kill");
    Ok(stage)
}

/// Waits until the leader is frozen.
pub async fn frozen(stage: &Stage, leader: usize, point: &str) -> anyhow::Result<()> {
    let struck = async |stage: &Stage| Ok(stage.pods[leader].is_frozen());
    stage.until(&format!("the leader to freeze at failpoint {point}"), Duration::from_secs(10), struck).await?;
    Ok(())
}

async fn forged(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    let standby = &stage.pods[1];
    ensure!(stage.leader().await?.number == 0, "operator 0 is not the leader");
    standby.api.trouble(|call| (call.resource == "leases").then_some(Trouble::Forged));
    standby.api.cut_watches();
    let url = format!("http://{}:9090/metrics", standby.host.address());
    let leads = async |_: &Stage| Ok(run("curl", &["-s", &url])?.contains("baton_leader 1"));
    stage.until("both operators to report leadership", PATIENCE, leads).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.writes_go_on().await?;
    stage.pods[1].api.calm();
    stage.bring_back(0).await?;
    stage.judge(Expect::of_another_leader()).await
}

async fn deaf(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    let leader = stage.leader().await?;
    leader.host.part(&[stage.outside], Cut::Both)?;
    sleep(Duration::from_millis(500)).await;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.heal()?;
    stage.bring_back(0).await?;
    stage.judge(Expect::of_another_leader()).await
}

/// Kills the promotion candidate while the leader is frozen at `point`.
async fn candidate(name: String, point: &'static str) -> anyhow::Result<Report> {
    let mut stage = set(&name, point).await?;
    stage.server_mut(0).crash()?;
    frozen(&stage, 0, point).await?;
    let addresses = [1, 2].map(|index| stage.server(index).addr().to_string());
    // The record names the candidate unless the choice is not persisted yet. In that case assume the first of the
    // equivalent replicas.
    let record = stage.records().await?.pop().context("no MysqlFailover exists")?;
    let chosen = record["newPrimary"].as_str().unwrap_or(&addresses[0]);
    let chosen = stage.index_of(chosen).context("the chosen server is not part of the test")?;
    stage.server_mut(chosen).crash()?;
    sleep(Duration::from_millis(300)).await;
    stage.pods[0].signal(Signal::Continue)?;
    sleep(Duration::from_secs(4)).await;
    stage.server_mut(chosen).restart().await?;
    if point == "after:Unfence" {
        // The candidate restarts read-only, as recommended. Only one other replica is left, so no other server can be
        // promoted, and a user must make the candidate writable.
        let named = async |stage: &Stage| {
            let records = stage.records().await?;
            Ok(records
                .iter()
                .any(|record| record["message"].as_str().is_some_and(|told| told.contains("make it writable"))))
        };
        stage.until("the MysqlFailover to advise making the server writable", PATIENCE, named).await?;
        open_by_hand(&stage, chosen).await?;
    }
    let settled = async |stage: &Stage| {
        let records = stage.records().await?;
        Ok(records.iter().any(|record| record["phase"] == "Succeeded") && stage.primary().await? != 0)
    };
    stage.until("the failover to succeed", PATIENCE, settled).await?;
    stage.bring_back(0).await?;
    let report = stage.judge(Expect { failovers: (1, 2), waits: true, ..Expect::default() }).await?;
    Ok(report.noting("the chosen server was down for 4 s"))
}

/// Makes the old primary reachable again while the leader is frozen at `point`.
async fn back(name: String, point: &'static str) -> anyhow::Result<Report> {
    let stage = set(&name, point).await?;
    stage.host(0).cut(Cut::Both)?;
    frozen(&stage, 0, point).await?;
    stage.host(0).heal()?;
    sleep(Duration::from_millis(300)).await;
    stage.pods[0].signal(Signal::Continue)?;
    let settled = async |stage: &Stage| {
        let records = stage.records().await?;
        Ok(records
            .iter()
            .all(|record| ["Succeeded", "Failed", "Refused"].iter().any(|phase| record["phase"] == *phase)))
    };
    stage.until("every MysqlFailover to finish", PATIENCE, settled).await?;
    stage.judge(Expect { failovers: (0, 1), ..Expect::of_another_leader() }).await
}

async fn both(name: String, signal: Signal) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    let leader = stage.leader().await?;
    stage.strike("both");
    if signal == Signal::Kill {
        leader.kill()?;
        stage.server_mut(0).crash()?;
    } else {
        leader.signal(signal)?;
        stage.server_mut(0).freeze()?;
    }
    stage.failed_over(0, PATIENCE).await?;
    if signal == Signal::Kill {
        stage.bring_back(0).await?;
    } else {
        leader.signal(Signal::Continue)?;
        stage.server_mut(0).thaw()?;
    }
    stage.judge(Expect::of_another_leader()).await
}

async fn unwatched(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    for pod in &stage.pods {
        pod.kill()?;
    }
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    sleep(Duration::from_secs(6)).await;
    stage.pods.iter().for_each(|pod| pod.rest(false));
    let back = Instant::now();
    stage.failed_over(0, PATIENCE).await?;
    let took_ms = back.elapsed().as_millis();
    stage.bring_back(0).await?;
    let report = stage.judge(Expect { told_s: None, waits: true, ..Expect::default() }).await?;
    Ok(report.noting(format!("the pause includes 6 s without an operator; finished {took_ms} ms later")))
}

/// Cuts off the leader and the primary at the same time, as if their shared host had failed. Their peers receive no FIN
/// or RST.
async fn cut_off(name: String, gone: bool) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    let leader = stage.leader().await?;
    let starts = leader.starts();
    stage.strike("cut both");
    leader.host.cut(Cut::Both)?;
    stage.host(0).cut(Cut::Both)?;
    if gone {
        leader.kill()?;
        stage.server_mut(0).crash()?;
    }
    stage.failed_over(0, PATIENCE).await?;
    ensure!(stage.leader().await?.number != leader.number, "the isolated operator still holds the Lease");
    let expect = Expect::of_another_leader();
    if gone {
        stage.heal()?;
        stage.bring_back(0).await?;
        return stage.judge(expect).await;
    }
    let ended = async |_: &Stage| Ok(leader.starts() > starts);
    stage.until("the old leader to exit", PATIENCE, ended).await?;
    stage.heal()?;
    let healed = Instant::now();
    let fenced = async |stage: &Stage| Ok(!is_writable(stage.server(0)).await?);
    stage.until("the old primary to be fenced", PATIENCE, fenced).await?;
    let fenced_ms = healed.elapsed().as_millis();
    let report = stage.judge(expect).await?;
    Ok(report.noting(format!("fenced {fenced_ms} ms after it returned")))
}
