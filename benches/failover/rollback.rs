//! Makes a switchover fail by killing its target just after writes are blocked on the old primary.

use std::time::{Duration, Instant};

use anyhow::ensure;
use baton::testing::{kubernetes::Operator, process::Signal, servers::Server};
use serde_json::Value;
use tokio::time::sleep;

/// Failpoint at which the operator sends itself SIGSTOP (`src/controllers/cluster/failpoint.rs`). Without it, the switchover would advance
/// before the target is dead.
pub(super) const FAILPOINT: &str = "STOP after:BlockWrites";
/// Timeout for the operator to reach the failpoint.
const FAILPOINT_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits until the operator has stopped at the failpoint, kills the target `next`, and resumes the operator.
pub(super) async fn kill(next: &mut Server, operator: &mut Operator) -> anyhow::Result<()> {
    let begun = Instant::now();
    while !is_stopped(operator.pid())? {
        let hint = "hint: the operator must be built with --features testing";
        ensure!(
            begun.elapsed() < FAILPOINT_TIMEOUT,
            "the operator did not {FAILPOINT} within {} s; {hint}",
            FAILPOINT_TIMEOUT.as_secs()
        );
        sleep(Duration::from_millis(1)).await;
    }
    let killed = next.crash();
    operator.signal(Signal::Continue)?;
    Ok(killed?)
}

fn is_stopped(pid: u32) -> anyhow::Result<bool> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    Ok(stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T')))
}

/// Returns the milliseconds from the end of the first failed step until `old` was writable again, according to the
/// record's steps.
pub(super) fn took_ms(steps: &Value, old: &str) -> Option<f64> {
    let ended_ms = |step: &Value| Some(step["startedMs"].as_f64()? + step["tookMs"].as_f64()?);
    let steps = steps.as_array()?;
    let failed = steps.iter().find(|step| step["outcome"] == "Failed")?;
    let opens = |step: &&Value| step["step"] == "Unfence" && step["server"] == old && step["outcome"] == "Done";
    Some(ended_ms(steps.iter().find(opens)?)? - ended_ms(failed)?)
}
