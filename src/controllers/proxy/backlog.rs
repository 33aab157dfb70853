//! Waits for the target of a switchover before any client is held. It can fall behind while many idle connections leave
//! the primary, and slow clients would otherwise be held for as long as it catches up.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    core::{
        failover::recovery::LAG_MAX_MS,
        model::{action::Action, id::ServerAddr},
    },
    engine::ports::Servers,
};

/// Longest wait for the lag to fall below [`CAUGHT_UP_MS`].
const WAIT_MAX: Duration = Duration::from_secs(7);
const CAUGHT_UP_MS: u64 = 250;
/// Timeout of a probe, in milliseconds.
const PROBE_MS: u64 = 1000;

/// Returns the reason if the switchover must be refused. With a longer `max_block_ms`, the recovery decides that.
pub(super) async fn await_target(
    servers: &impl Servers,
    primary: &ServerAddr,
    target: &ServerAddr,
    max_block_ms: u64,
) -> Result<(), String> {
    let lags = |wait_ms| Box::pin(lags(servers, primary, target, wait_ms));
    // The recovery deals with a server that does not respond.
    let end = Instant::now() + WAIT_MAX;
    while Instant::now() < end {
        if lags(CAUGHT_UP_MS).await != Some(true) {
            return Ok(());
        }
    }
    match lags(LAG_MAX_MS).await {
        Some(true) if max_block_ms <= LAG_MAX_MS => Err(format!(
            "{target} has fallen more than {} s behind while idle connections left the primary; try again when the \
             servers are less busy",
            LAG_MAX_MS / 1000
        )),
        _ => Ok(()),
    }
}

/// Checks whether `target` needs more than `wait_ms` to apply what `primary` has now.
async fn lags(servers: &impl Servers, primary: &ServerAddr, target: &ServerAddr, wait_ms: u64) -> Option<bool> {
    let set = servers.act(primary, Action::Look, PROBE_MS).await.ok()?.executed;
    let wait = Action::WaitApplied { set: set.clone(), wait_ms };
    Some(!servers.act(target, wait, wait_ms + PROBE_MS).await.ok()?.executed.contains(&set))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::model::{action::ActionError, observation::Observation},
        testing::snapshot::{Cluster, addr, transactions},
    };

    /// A target whose lag is `lag_ms` until `until`.
    struct Lagging {
        lag_ms: u64,
        until: Instant,
    }

    impl Servers for Lagging {
        async fn act(&self, server: &ServerAddr, action: Action, _: u64) -> Result<Box<Observation>, ActionError> {
            let mut probe = Cluster::primary_and_replicas(1).look().last(server).cloned().unwrap();
            if let Action::WaitApplied { wait_ms, .. } = action {
                let lag_ms = if Instant::now() < self.until { self.lag_ms } else { 0 };
                tokio::time::sleep(Duration::from_millis(lag_ms.min(wait_ms))).await;
                probe.executed = if lag_ms > wait_ms { transactions(1, 1) } else { probe.executed };
            }
            Ok(Box::new(probe))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn switchover_waits_for_a_backlog_and_is_refused_only_for_a_long_one() {
        for (lag_ms, lasts_s, expected) in
            [(0, 0, (true, 0)), (5000, 3, (true, 3)), (2000, 99, (true, 9)), (5000, 99, (false, 11))]
        {
            let start = Instant::now();
            let servers = Lagging { lag_ms, until: start + Duration::from_secs(lasts_s) };
            let result = await_target(&servers, &addr("p"), &addr("r1"), 3000).await;
            assert_eq!((result.is_ok(), start.elapsed().as_secs()), expected, "{lag_ms} ms for {lasts_s} s");
        }
    }
}
