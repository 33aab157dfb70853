//! Faults in which the primary crashes, hangs or is cut off.

use std::time::Duration;

use anyhow::ensure;
use baton::testing::{network::Cut, process::Signal, series::Series};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    judge::{Expect, Report, is_writable},
    kept::kept,
    pod::holder,
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
};

/// Targets for the write pause after a crash (`CRASH_MS`) and after a hang or partition (`HANG_MS`), in milliseconds.
/// They include the clients' own timeouts.
pub const CRASH_MS: f64 = 1200.0;
pub const HANG_MS: f64 = 2500.0;

pub fn scenarios() -> Vec<Scenario> {
    let old = |series| Setup { series, acks: None, ..Setup::default() };
    vec![
        scenario("F01", 90, "SIGKILL of the primary, 8 writers: the old one rejoins or is quarantined", |name| {
            killed(name, Setup::default())
        }),
        scenario("F01-idle", 90, "like F01, without writers", |name| {
            killed(name, Setup { writers: 0, ..Setup::default() })
        }),
        scenario("F01-64", 90, "like F01, with 64 writers", |name| {
            killed(name, Setup { writers: 64, ..Setup::default() })
        }),
        scenario("F01-5.6", 90, "like F01, MySQL 5.6.24, asynchronous", move |name| killed(name, old(Series::Mysql56))),
        scenario("F01-kept", 90, "like F01, and Baton manages semi-sync", |name| killed(name, kept(2))),
        scenario("F01-mariadb", 90, "like F01, MariaDB 10.11, asynchronous", move |name| {
            killed(name, old(Series::MariaDb1011))
        }),
        scenario("F01-mariadb-kept", 90, "like F01, MariaDB 10.11, and Baton manages semi-sync", |name| {
            killed(name, Setup { series: Series::MariaDb1011, ..kept(2) })
        }),
        scenario(
            "F01-asked",
            90,
            "like F01, with promotion rules and zones from queries that permit only one server",
            asked,
        ),
        scenario("F02", 120, "SIGKILL of the new primary just after the failover: a second failover", twice),
        scenario(
            "F02-found",
            150,
            "the spec lists only the first primary; it is replaced, both operators restart, then the new primary dies",
            found,
        ),
        scenario("F03", 120, "the primary hangs and wakes up after the failover: fenced within 1 s", |name| {
            woken(name, Setup::default())
        }),
        scenario("F03-5.6", 120, "like F03, MySQL 5.6.24, asynchronous", move |name| woken(name, old(Series::Mysql56))),
        scenario("F03-mariadb", 120, "like F03, MariaDB 10.11 with semi-sync, so that commits wait", |name| {
            // A stopping MariaDB receiver contacts its source and waits this long if the source hangs. The default is 5
            // s.
            let more = vec!["--max-connections=500", "--rpl-semi-sync-slave-kill-conn-timeout=1"];
            woken(name, Setup { series: Series::MariaDb1011, more, ..Setup::default() })
        }),
        scenario("F04", 90, "the primary hangs for 200 ms, five times: no failover", short),
        scenario("F04-long", 150, "the primary hangs for 1 s, then for 3 s: two failovers at most", long),
        scenario("F05-5.6", 90, "the primary's link is cut, MySQL 5.6.24, asynchronous", move |name| {
            cut_off(name, old(Series::Mysql56), Cut::Both)
        }),
        scenario("F05-mariadb", 90, "the primary's link is cut, MariaDB 10.11, asynchronous", move |name| {
            cut_off(name, old(Series::MariaDb1011), Cut::Both)
        }),
    ]
}

async fn killed(name: String, setup: Setup) -> anyhow::Result<Report> {
    let lossy = setup.acks.is_none();
    let mut stage = Stage::new(&name, setup).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.settled().await;
    stage.bring_back(0).await?;
    stage.judge(Expect { lossy, ..Expect::default() }).await
}

/// Fails over with three replicas, of which queries mark one as `must_not` and place one in another zone.
async fn asked(name: String) -> anyhow::Result<Report> {
    let only = 2;
    let spec = json!({ "promotion": { "within": "Zone" }, "queries": {
        "promotionRule": "SELECT IF(@@server_id = 2, 'must_not', 'neutral')",
        "zone": "SELECT IF(@@server_id = 4, 'b', 'a')",
    }});
    let mut stage = Stage::new(&name, Setup { replicas: 3, spec, ..Setup::default() }).await?;
    stage.foretold(only).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let promoted = stage.primary().await?;
    ensure!(promoted == only, "server {promoted} was promoted");
    stage.bring_back(0).await?;
    stage.judge(Expect::default()).await
}

async fn twice(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let second = stage.primary().await?;
    stage.server_mut(second).crash()?;
    stage.failed_over(second, PATIENCE).await?;
    stage.bring_back(0).await?;
    stage.server_mut(second).restart().await?;
    stage.judge(Expect { failovers: (2, 2), ..Expect::default() }).await
}

/// Restarts the operators after a failover and then kills the new primary. The spec lists only the dead first primary,
/// so the operators can learn the new primary only from the status.
async fn found(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup { replicas: 3, named: 1, ..Setup::default() }).await?;
    let all = async |stage: &Stage| Ok(stage.status().await?["servers"].as_array().is_some_and(|all| all.len() == 4));
    stage.until("all servers to be discovered", PATIENCE, all).await?;
    stage.ready().await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let second = stage.primary().await?;
    let leader = async |stage: &Stage| Ok(stage.kubernetes.get("Lease", "baton").await?.as_ref().and_then(holder));
    let before = leader(&stage).await?;
    for pod in &stage.pods {
        pod.signal(Signal::Kill)?;
    }
    let anew = async |stage: &Stage| leader(stage).await.map(|now| now.is_some() && now != before);
    stage.until("a restarted operator to acquire the Lease", PATIENCE, anew).await?;
    stage.writes_go_on().await?;
    stage.server_mut(second).crash()?;
    stage.failed_over(second, PATIENCE).await?;
    stage.bring_back(0).await?;
    stage.server_mut(second).restart().await?;
    stage.judge(Expect { failovers: (2, 2), ..Expect::default() }).await
}

async fn woken(name: String, setup: Setup) -> anyhow::Result<Report> {
    let lossy = setup.acks.is_none();
    let mut stage = Stage::new(&name, setup).await?;
    stage.strike("freeze");
    stage.server_mut(0).freeze()?;
    stage.failed_over(0, PATIENCE).await?;
    sleep(Duration::from_secs(5)).await;
    stage.server_mut(0).thaw()?;
    let thawed = Instant::now();
    let fenced = async |stage: &Stage| Ok(!is_writable(stage.server(0)).await?);
    stage.until("the old primary to be fenced", PATIENCE, fenced).await?;
    let fenced_ms = thawed.elapsed().as_millis();
    ensure!(fenced_ms <= 1000, "fenced {fenced_ms} ms after it woke up");
    let report = stage.judge(Expect { lossy, ..Expect::default() }).await?;
    Ok(report.noting(format!("fenced {fenced_ms} ms after it woke up")))
}

async fn short(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("freeze");
    for _ in 0..5 {
        stage.server_mut(0).freeze()?;
        sleep(Duration::from_millis(200)).await;
        stage.server_mut(0).thaw()?;
        sleep(Duration::from_secs(1)).await;
    }
    stage.judge(Expect { failovers: (0, 0), pause_ms: Some(500.0), ..Expect::default() }).await
}

async fn long(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    stage.strike("freeze");
    for seconds in [1, 3] {
        let primary = stage.primary().await?;
        stage.server_mut(primary).freeze()?;
        sleep(Duration::from_secs(seconds)).await;
        stage.server_mut(primary).thaw()?;
        sleep(Duration::from_secs(5)).await;
    }
    // Baton may wait out the second hang instead of failing over, because a failover for the first one starts a
    // cooldown.
    stage.judge(Expect { failovers: (0, 2), waits: true, ..Expect::default() }).await
}

pub async fn cut_off(name: String, setup: Setup, cut: Cut) -> anyhow::Result<Report> {
    let lossy = setup.acks.is_none();
    let mut stage = Stage::new(&name, setup).await?;
    stage.strike("cut");
    stage.host(0).cut(cut)?;
    stage.failed_over(0, PATIENCE).await?;
    stage.host(0).heal()?;
    stage.judge(Expect { lossy, ..Expect::default() }).await
}
