//! Helpers that wait for a cluster state, or check that something does not happen for a while.

use std::time::Duration;

use anyhow::bail;
use baton::testing::wait::{Wait, ensure};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::testbed::{SHOP, TIMEOUT, Testbed};

impl Testbed {
    /// Waits until `holds` returns true, and returns the elapsed milliseconds.
    pub async fn until(
        &self,
        what: &str,
        bound: Duration,
        holds: impl AsyncFn(&Self) -> anyhow::Result<bool>,
    ) -> anyhow::Result<u128> {
        let started = Instant::now();
        let check = async || ensure(holds(self).await.map_err(|error| format!("{error:#}"))?, "");
        let Err(late) = Wait::new(what, bound).until(check).await else { return Ok(started.elapsed().as_millis()) };
        let mut state = self.kubernetes.state_of(SHOP).await;
        if let Some(record) = self.records().await?.last() {
            state.push_str(&format!("; last MysqlFailover: {} {}", record["phase"], record["message"]));
        }
        bail!("{late}; {state}; {}", self.logs())
    }

    /// Waits until the `FailoverReady` condition predicts that this server would be promoted.
    pub async fn predicts_promotion_of(&self, index: usize) -> anyhow::Result<()> {
        let wanted = format!("{} would be promoted", self.server(index).addr());
        let reported = async |bed: &Self| Ok(bed.condition("FailoverReady").await?.2.contains(&wanted));
        self.until(&format!("FailoverReady to report that {wanted}"), TIMEOUT, reported).await?;
        Ok(())
    }

    /// Waits until a failover away from `old` has succeeded.
    pub async fn failed_over(&self, old: usize, bound: Duration) -> anyhow::Result<()> {
        let old = self.server(old).addr().to_string();
        let done = async |bed: &Self| {
            let records = bed.records().await?;
            let moved = records.last().is_some_and(|record| record["phase"] == "Succeeded");
            let status = bed.status().await?;
            Ok(moved && status["primary"].as_str().is_some_and(|primary| primary != old))
        };
        self.until(&format!("a failover from {old}"), bound, done).await?;
        Ok(())
    }

    /// Checks for `seconds` that no failover starts.
    pub async fn quiet(&self, seconds: u64) -> anyhow::Result<()> {
        let before = self.records().await?;
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(seconds) {
            let records = self.records().await?;
            if records.len() != before.len() {
                bail!("an unnecessary failover started: {}; {}", records.last().unwrap_or(&Value::Null), self.logs());
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    /// Checks for `seconds` that no server is promoted. Failovers may start and fail.
    pub async fn assert_no_promotion(&self, seconds: u64) -> anyhow::Result<()> {
        let before = self.promotions().await?;
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(seconds) {
            if self.promotions().await? != before {
                bail!("a server was unexpectedly promoted: {:?}; {}", self.records().await?.last(), self.logs());
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }

    async fn promotions(&self) -> anyhow::Result<usize> {
        let promoted = |record: &&Value| {
            ["Writable", "Completing", "Succeeded"].contains(&record["phase"].as_str().unwrap_or_default())
        };
        Ok(self.records().await?.iter().filter(promoted).count())
    }
}
