//! The promotion rules select a replica that is behind another one. It must fetch the missing transactions from that
//! replica and then be promoted.

use anyhow::ensure;
use serde_json::json;

use super::{
    judge::{Expect, Report},
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
};

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F25-preferred",
            90,
            "the preferred replica is behind: it catches up from the other replica and is promoted",
            |name| catches_up(name, "SELECT IF(@@server_id = 3, 'prefer', 'neutral')"),
        ),
        scenario(
            "F25-must-not",
            90,
            "the most advanced replica has the rule MustNot: the other one catches up from it and is promoted",
            |name| catches_up(name, "SELECT IF(@@server_id = 2, 'must_not', 'neutral')"),
        ),
    ]
}

/// Kills the primary when only server 1 has received its last writes. The query `rule` makes server 2 the promotion
/// candidate.
async fn catches_up(name: String, rule: &'static str) -> anyhow::Result<Report> {
    let spec = json!({ "queries": { "promotionRule": rule } });
    let mut stage = Stage::new(&name, Setup { spec, ..Setup::default() }).await?;
    stage.foretold(2).await?;
    stage.sql(2, &["STOP REPLICA IO_THREAD"]).await?;
    stage.writes_go_on().await?;
    let all = stage.value(1, "SELECT @@gtid_executed").await?;
    let lacks = stage.value(2, &format!("SELECT GTID_SUBTRACT('{all}', @@gtid_executed)")).await?;
    ensure!(!lacks.is_empty(), "the candidate is not behind");
    stage.strike("kill");
    stage.server_mut(0).crash()?;
    stage.failed_over(0, PATIENCE).await?;
    let promoted = stage.primary().await?;
    ensure!(promoted == 2, "server {promoted} was promoted");
    stage.bring_back(0).await?;
    let report = stage.judge(Expect::default()).await?;
    Ok(report.noting(format!("the candidate lacked {lacks}")))
}
