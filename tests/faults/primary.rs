//! Faults in which the primary crashes, hangs or is cut off.

use std::time::Duration;

use anyhow::ensure;
use baton::testing::{network::Cut, process::Signal, series::Series};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report, is_writable},
    managed::managed_semi_sync,
    pod::holder,
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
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
        scenario("F01-kept", 90, "like F01, and Baton manages semi-sync", |name| killed(name, managed_semi_sync(2))),
        scenario("F01-mariadb", 90, "like F01, MariaDB 10.11, asynchronous", move |name| {
            killed(name, old(Series::MariaDb1011))
        }),
        scenario("F01-mariadb-kept", 90, "like F01, MariaDB 10.11, and Baton manages semi-sync", |name| {
            killed(name, Setup { series: Series::MariaDb1011, ..managed_semi_sync(2) })
        }),
        scenario(
            "F01-asked",
            90,
            "like F01, with promotion rules and zones from queries that permit only one server",
            rules_from_queries,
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
    let mut bed = Testbed::new(&name, setup).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.settled().await;
    bed.bring_back(0).await?;
    bed.verify(Expect { lossy, ..Expect::default() }).await
}

/// Fails over with three replicas, of which queries mark one as `must_not` and place one in another zone.
async fn rules_from_queries(name: String) -> anyhow::Result<Report> {
    let only = 2;
    let spec = json!({ "promotion": { "within": "Zone" }, "queries": {
        "promotionRule": "SELECT IF(@@server_id = 2, 'must_not', 'neutral')",
        "zone": "SELECT IF(@@server_id = 4, 'b', 'a')",
    }});
    let mut bed = Testbed::new(&name, Setup { replicas: 3, spec, ..Setup::default() }).await?;
    bed.predicts_promotion_of(only).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let promoted = bed.primary().await?;
    ensure!(promoted == only, "server {promoted} was promoted");
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

async fn twice(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let second = bed.primary().await?;
    bed.server_mut(second).crash()?;
    bed.failed_over(second, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.server_mut(second).restart().await?;
    bed.verify(Expect { failovers: (2, 2), ..Expect::default() }).await
}

/// Restarts the operators after a failover and then kills the new primary. The spec lists only the dead first primary,
/// so the operators can learn the new primary only from the status.
async fn found(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, named: 1, ..Setup::default() }).await?;
    let all = async |bed: &Testbed| Ok(bed.status().await?["servers"].as_array().is_some_and(|all| all.len() == 4));
    bed.until("all servers to be discovered", TIMEOUT, all).await?;
    bed.ready().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let second = bed.primary().await?;
    let leader = async |bed: &Testbed| Ok(bed.kubernetes.get("Lease", "baton").await?.as_ref().and_then(holder));
    let before = leader(&bed).await?;
    for pod in &bed.pods {
        pod.signal(Signal::Kill)?;
    }
    let new_leader = async |bed: &Testbed| leader(bed).await.map(|now| now.is_some() && now != before);
    bed.until("a restarted operator to acquire the Lease", TIMEOUT, new_leader).await?;
    bed.assert_writable().await?;
    bed.server_mut(second).crash()?;
    bed.failed_over(second, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.server_mut(second).restart().await?;
    bed.verify(Expect { failovers: (2, 2), ..Expect::default() }).await
}

async fn woken(name: String, setup: Setup) -> anyhow::Result<Report> {
    let lossy = setup.acks.is_none();
    let mut bed = Testbed::new(&name, setup).await?;
    bed.mark_fault("freeze");
    bed.server_mut(0).freeze()?;
    bed.failed_over(0, TIMEOUT).await?;
    sleep(Duration::from_secs(5)).await;
    bed.server_mut(0).thaw()?;
    let thawed = Instant::now();
    let fenced = async |bed: &Testbed| Ok(!is_writable(bed.server(0)).await?);
    bed.until("the old primary to be fenced", TIMEOUT, fenced).await?;
    let fenced_ms = thawed.elapsed().as_millis();
    ensure!(fenced_ms <= 1000, "fenced {fenced_ms} ms after it woke up");
    let report = bed.verify(Expect { lossy, ..Expect::default() }).await?;
    Ok(report.with_note(format!("fenced {fenced_ms} ms after it woke up")))
}

async fn short(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("freeze");
    for _ in 0..5 {
        bed.server_mut(0).freeze()?;
        sleep(Duration::from_millis(200)).await;
        bed.server_mut(0).thaw()?;
        sleep(Duration::from_secs(1)).await;
    }
    bed.verify(Expect { failovers: (0, 0), pause_ms: Some(500.0), ..Expect::default() }).await
}

async fn long(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("freeze");
    for seconds in [1, 3] {
        let primary = bed.primary().await?;
        bed.server_mut(primary).freeze()?;
        sleep(Duration::from_secs(seconds)).await;
        bed.server_mut(primary).thaw()?;
        sleep(Duration::from_secs(5)).await;
    }
    // Baton may wait out the second hang instead of failing over, because a failover for the first one starts a
    // cooldown.
    bed.verify(Expect { failovers: (0, 2), waits: true, ..Expect::default() }).await
}

pub async fn cut_off(name: String, setup: Setup, cut: Cut) -> anyhow::Result<Report> {
    let lossy = setup.acks.is_none();
    let mut bed = Testbed::new(&name, setup).await?;
    bed.mark_fault("cut");
    bed.host(0).cut(cut)?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.host(0).heal()?;
    bed.verify(Expect { lossy, ..Expect::default() }).await
}
