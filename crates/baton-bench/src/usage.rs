//! Reads the CPU time and the memory of a process.

use std::time::{Duration, Instant};

use anyhow::Context;

/// Clock ticks per second in `/proc`. The value is part of Linux's ABI.
const TICKS: f64 = 100.0;

/// What a process used during a measurement.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Usage {
    /// Percentage of one core.
    pub(crate) cpu: f64,
    /// Resident memory at the end, in KiB.
    pub(crate) memory_kib: f64,
    /// The part of it that is not a cached file, in KiB.
    pub(crate) anonymous_kib: f64,
}

/// Returns the highest of each value.
pub(crate) fn highest(all: &[Usage]) -> Usage {
    let most = |value: fn(&Usage) -> f64| all.iter().map(value).fold(0.0, f64::max);
    Usage { cpu: most(|it| it.cpu), memory_kib: most(|it| it.memory_kib), anonymous_kib: most(|it| it.anonymous_kib) }
}

pub(crate) async fn measure(pid: u32, duration: Duration) -> anyhow::Result<Usage> {
    let (started, before) = (Instant::now(), cpu_seconds(pid)?);
    tokio::time::sleep(duration).await;
    let cpu = (cpu_seconds(pid)? - before) / started.elapsed().as_secs_f64() * 100.0;
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let kib = |name: &str| {
        let value = status.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
        value.and_then(|value| value.parse().ok()).context("the process has exited")
    };
    Ok(Usage { cpu, memory_kib: kib("VmRSS:")?, anonymous_kib: kib("RssAnon:")? })
}

/// Returns the user and system time, which are fields 14 and 15 in proc(5).
fn cpu_seconds(pid: u32) -> anyhow::Result<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).context("the process has exited")?;
    let (_, fields) = stat.rsplit_once(") ").context("stat has no command")?;
    Ok(fields.split(' ').skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()? / TICKS)
}
