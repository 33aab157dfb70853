//! Faults in chained replication and with co-primaries.

use std::time::Duration;

use anyhow::ensure;
use baton::testing::topology::{Options, channel};
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

const NONE: (usize, usize) = (0, 0);

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario("F51", 90, "an intermediate primary dies: its replicas get another source", intermediate),
        scenario("F51-co-primary", 90, "a primary that also replicates from one of its replicas dies", co_primary),
        scenario(
            "F51-deeper",
            120,
            "0 <- 1 <- 2 <- 3, 0 <- 4: server 2 dies, and its replica gets another source",
            |name| deeper(name, 2),
        ),
        scenario(
            "F51-deeper-top",
            120,
            "like F51-deeper, but server 1 dies: only its direct replica is relocated",
            |name| deeper(name, 1),
        ),
        scenario(
            "F51-deeper-primary",
            120,
            "like F51-deeper, but the primary dies: a direct replica is promoted, and the chain replicates",
            deep_primary,
        ),
    ]
}

/// Configures and starts replication from `source` on a server that has no source.
pub async fn follow(bed: &Testbed, index: usize, source: usize) -> anyhow::Result<()> {
    let options = Options { connect_retry_s: Some(1), ..Options::new(bed.setup.series, 0) };
    for statement in channel(&options, bed.server(source).addr()) {
        bed.server(index).query(&statement).await?;
    }
    Ok(())
}

/// Kills a primary that also replicates from one of its replicas.
async fn co_primary(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    follow(&bed, 0, 1).await?;
    let of = bed.server(1).addr().to_string();
    let known = async |bed: &Testbed| {
        let status = bed.status().await?;
        let mut servers = status["servers"].as_array().into_iter().flatten();
        Ok(servers.any(|server| server["address"] == of.as_str() && server["role"] == "CoPrimary"))
    };
    bed.until("the status to show the co-primary", TIMEOUT, known).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.verify(Expect::default()).await
}

/// Points a replica to a different source.
pub async fn move_below(bed: &Testbed, index: usize, source: usize) -> anyhow::Result<()> {
    let follow = format!("CHANGE REPLICATION SOURCE TO SOURCE_HOST='{}'", bed.server(source).addr().host());
    bed.sql(index, &["STOP REPLICA", &follow, "START REPLICA"]).await
}

/// Returns the index of a replica's source, if its receiver is running.
async fn source(bed: &Testbed, index: usize) -> anyhow::Result<Option<usize>> {
    let words = |text: &str| bed.setup.series.words(text);
    let status = bed.server(index).query(&words("SHOW REPLICA STATUS")).await?;
    let text = |name: &str| {
        let value = status.first().and_then(|row| row.get::<String, _>(words(name).as_str()));
        value.unwrap_or_default()
    };
    let found = bed.topology.servers.iter().position(|server| server.addr().host() == text("Source_Host"));
    Ok(found.filter(|_| text("Replica_IO_Running") == "Yes"))
}

async fn intermediate(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    move_below(&bed, 3, 1).await?;
    bed.ready().await?;
    bed.mark_fault("kill");
    bed.server_mut(1).crash()?;
    let killed = Instant::now();
    let moved = async |bed: &Testbed| Ok(![None, Some(1)].contains(&source(bed, 3).await?));
    bed.until("the replica to get a new source", TIMEOUT, moved).await?;
    let moved_ms = killed.elapsed().as_millis();
    bed.server_mut(1).restart().await?;
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("relocated after {moved_ms} ms")))
}

/// Builds the replication chains 0 <- 1 <- 2 <- 3 and 0 <- 4, where server 0 is the primary.
async fn chain(name: &str) -> anyhow::Result<Testbed> {
    let bed = Testbed::new(name, Setup { replicas: 4, ..Setup::default() }).await?;
    move_below(&bed, 2, 1).await?;
    move_below(&bed, 3, 2).await?;
    let linked = async |bed: &Testbed| Ok(source(bed, 2).await? == Some(1) && source(bed, 3).await? == Some(2));
    bed.until("the chain to replicate", TIMEOUT, linked).await?;
    // Wait until the cluster status shows the chain too.
    let seen = async |bed: &Testbed| {
        let status = bed.status().await?;
        let source_of = |index: usize| {
            let addr = bed.server(index).addr().to_string();
            let mut servers = status["servers"].as_array().into_iter().flatten();
            servers.find(|server| server["address"] == addr.as_str()).map(|server| server["source"].clone())
        };
        let of = |index: usize| Some(bed.server(index).addr().to_string().into());
        Ok(source_of(2) == of(1) && source_of(3) == of(2))
    };
    bed.until("the status to show the chain", TIMEOUT, seen).await?;
    bed.ready().await?;
    Ok(bed)
}

async fn deeper(name: String, dies: usize) -> anyhow::Result<Report> {
    let mut bed = chain(&name).await?;
    let below = dies + 1;
    let others: Vec<_> = (1..=4).filter(|index| ![dies, below].contains(index)).collect();
    let sources = async |bed: &Testbed| {
        let mut all = Vec::new();
        for index in &others {
            all.push(source(bed, *index).await?);
        }
        anyhow::Ok(all)
    };
    let before = sources(&bed).await?;
    bed.mark_fault("kill");
    bed.server_mut(dies).crash()?;
    let killed = Instant::now();
    let moved = async |bed: &Testbed| Ok(![None, Some(dies)].contains(&source(bed, below).await?));
    bed.until("the replica to get a new source", TIMEOUT, moved).await?;
    let moved_ms = killed.elapsed().as_millis();
    sleep(Duration::from_secs(2)).await;
    let (after, to) = (sources(&bed).await?, source(&bed, below).await?.unwrap_or_default());
    ensure!(before == after, "the sources of servers {others:?} changed from {before:?} to {after:?}");
    bed.assert_writable().await?;
    bed.server_mut(dies).restart().await?;
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("server {below} replicates from {to} after {moved_ms} ms")))
}

async fn deep_primary(name: String) -> anyhow::Result<Report> {
    let mut bed = chain(&name).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let chosen = bed.primary().await?;
    ensure!([1, 4].contains(&chosen), "server {chosen} was promoted, but it was not a direct replica");
    bed.assert_writable().await?;
    let follows = async |bed: &Testbed| {
        let (one, two) = (source(bed, 2).await?, source(bed, 3).await?);
        Ok(one.is_some_and(|of| of != 0) && two.is_some_and(|of| of != 0))
    };
    bed.until("the chain to replicate again", TIMEOUT, follows).await?;
    let chain = [source(&bed, 2).await?, source(&bed, 3).await?].map(Option::unwrap_or_default);
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("promoted {chosen}; the source of 2 is {}, and of 3 is {}", chain[0], chain[1])))
}
