//! The promotion rules select a replica that is behind another one. It must fetch the missing transactions from that
//! replica and then be promoted.

use anyhow::ensure;
use serde_json::json;

use super::{
    invariants::{Expect, Report},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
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
    let mut bed = Testbed::new(&name, Setup { spec, ..Setup::default() }).await?;
    bed.predicts_promotion_of(2).await?;
    bed.sql(2, &["STOP REPLICA IO_THREAD"]).await?;
    bed.assert_writable().await?;
    let all = bed.value(1, "SELECT @@gtid_executed").await?;
    let lacks = bed.value(2, &format!("SELECT GTID_SUBTRACT('{all}', @@gtid_executed)")).await?;
    ensure!(!lacks.is_empty(), "the candidate is not behind");
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    let promoted = bed.primary().await?;
    ensure!(promoted == 2, "server {promoted} was promoted");
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::default()).await?;
    Ok(report.with_note(format!("the candidate lacked {lacks}")))
}
