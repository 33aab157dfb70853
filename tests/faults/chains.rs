//! Faults in chained replication and with co-primaries.

use std::time::Duration;

use anyhow::ensure;
use baton::testing::topology::{Options, channel};
use tokio::time::{Instant, sleep};

use super::{
    judge::{Expect, Report},
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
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
pub async fn follow(stage: &Stage, index: usize, source: usize) -> anyhow::Result<()> {
    let options = Options { connect_retry_s: Some(1), ..Options::new(stage.setup.series, 0) };
    for statement in channel(&options, stage.server(source).addr()) {
        stage.server(index).query(&statement).await?;
    }
    Ok(())
}

/// Kills a primary that also replicates from one of its replicas.
async fn co_primary(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup::default()).await?;
    follow(&stage, 0, 1).await?;
    let of = stage.server(1).addr().to_string();
    let known = async |stage: &Stage| {
        let status = stage.status().await?;
        let mut servers = status["servers"].as_array().into_iter().flatten();
        Ok(servers.any(|server| server["address"] == of.as_str() && server["role"] == "CoPrimary"))
    };
    stage.until("the status to show the co-primary", PATIENCE, known).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    stage.bring_back(0).await?;
    stage.judge(Expect::default()).await
}

/// Points a replica to a different source.
async fn move_below(stage: &Stage, index: usize, source: usize) -> anyhow::Result<()> {
    let follow = format!("CHANGE REPLICATION SOURCE TO SOURCE_HOST='{}'", stage.server(source).addr().host());
    stage.sql(index, &["STOP REPLICA", &follow, "START REPLICA"]).await
}

/// Returns the index of a replica's source, if its receiver is running.
async fn source(stage: &Stage, index: usize) -> anyhow::Result<Option<usize>> {
    let words = |text: &str| stage.setup.series.words(text);
    let status = stage.server(index).query(&words("SHOW REPLICA STATUS")).await?;
    let text = |name: &str| {
        let value = status.first().and_then(|row| row.get::<String, _>(words(name).as_str()));
        value.unwrap_or_default()
    };
    let found = stage.topology.servers.iter().position(|server| server.addr().host() == text("Source_Host"));
    Ok(found.filter(|_| text("Replica_IO_Running") == "Yes"))
}

async fn intermediate(name: String) -> anyhow::Result<Report> {
    let mut stage = Stage::new(&name, Setup { replicas: 3, ..Setup::default() }).await?;
    move_below(&stage, 3, 1).await?;
    stage.ready().await?;
    stage.strike("kill");
    stage.server_mut(1).crash()?;
    let killed = Instant::now();
    let moved = async |stage: &Stage| Ok(![None, Some(1)].contains(&source(stage, 3).await?));
    stage.until("the replica to get a new source", PATIENCE, moved).await?;
    let moved_ms = killed.elapsed().as_millis();
    stage.server_mut(1).restart().await?;
    let report = stage.judge(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.noting(format!("relocated after {moved_ms} ms")))
}

/// Builds the replication chains 0 <- 1 <- 2 <- 3 and 0 <- 4, where server 0 is the primary.
async fn chain(name: &str) -> anyhow::Result<Stage> {
    let stage = Stage::new(name, Setup { replicas: 4, ..Setup::default() }).await?;
    move_below(&stage, 2, 1).await?;
    move_below(&stage, 3, 2).await?;
    let linked = async |stage: &Stage| Ok(source(stage, 2).await? == Some(1) && source(stage, 3).await? == Some(2));
    stage.until("the chain to replicate", PATIENCE, linked).await?;
    // Wait until the cluster status shows the chain too.
    let seen = async |stage: &Stage| {
        let status = stage.status().await?;
        let source_of = |index: usize| {
            let addr = stage.server(index).addr().to_string();
            let mut servers = status["servers"].as_array().into_iter().flatten();
            servers.find(|server| server["address"] == addr.as_str()).map(|server| server["source"].clone())
        };
        let of = |index: usize| Some(stage.server(index).addr().to_string().into());
        Ok(source_of(2) == of(1) && source_of(3) == of(2))
    };
    stage.until("the status to show the chain", PATIENCE, seen).await?;
    stage.ready().await?;
    Ok(stage)
}

async fn deeper(name: String, dies: usize) -> anyhow::Result<Report> {
    let mut stage = chain(&name).await?;
    let below = dies + 1;
    let others: Vec<_> = (1..=4).filter(|index| ![dies, below].contains(index)).collect();
    let sources = async |stage: &Stage| {
        let mut all = Vec::new();
        for index in &others {
            all.push(source(stage, *index).await?);
        }
        anyhow::Ok(all)
    };
    let before = sources(&stage).await?;
    stage.strike("kill");
    stage.server_mut(dies).crash()?;
    let killed = Instant::now();
    let moved = async |stage: &Stage| Ok(![None, Some(dies)].contains(&source(stage, below).await?));
    stage.until("the replica to get a new source", PATIENCE, moved).await?;
    let moved_ms = killed.elapsed().as_millis();
    sleep(Duration::from_secs(2)).await;
    let (after, to) = (sources(&stage).await?, source(&stage, below).await?.unwrap_or_default());
    ensure!(before == after, "the sources of servers {others:?} changed from {before:?} to {after:?}");
    stage.writes_go_on().await?;
    stage.server_mut(dies).restart().await?;
    let report = stage.judge(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.noting(format!("server {below} replicates from {to} after {moved_ms} ms")))
}

async fn deep_primary(name: String) -> anyhow::Result<Report> {
    let mut stage = chain(&name).await?;
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let chosen = stage.primary().await?;
    ensure!([1, 4].contains(&chosen), "server {chosen} was promoted, but it was not a direct replica");
    stage.writes_go_on().await?;
    let follows = async |stage: &Stage| {
        let (one, two) = (source(stage, 2).await?, source(stage, 3).await?);
        Ok(one.is_some_and(|of| of != 0) && two.is_some_and(|of| of != 0))
    };
    stage.until("the chain to replicate again", PATIENCE, follows).await?;
    let chain = [source(&stage, 2).await?, source(&stage, 3).await?].map(Option::unwrap_or_default);
    stage.bring_back(0).await?;
    let report = stage.judge(Expect::default()).await?;
    Ok(report.noting(format!("promoted {chosen}; the source of 2 is {}, and of 3 is {}", chain[0], chain[1])))
}
