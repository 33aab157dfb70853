//! Runs many seeds in parallel and summarizes their outcomes.

use std::{
    collections::BTreeMap,
    fmt,
    ops::RangeInclusive,
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use super::run::{Outcome, run};

/// Maximum number of failures that the summary lists.
const FAILURES_SHOWN: usize = 50;
/// Number of seeds between two progress messages.
const PROGRESS_INTERVAL: u64 = 1000;
/// Number of failures after which the remaining seeds are skipped.
const FAILURES_MAX: usize = 500;

#[derive(Debug, Default)]
pub struct Summary {
    pub seeds: u64,
    pub failures: Vec<(u64, String)>,
    pub failovers: usize,
    pub stalled: usize,
    reopened: usize,
    pub handed_over: usize,
    given_up: usize,
    acknowledged: u64,
    pub unanswered: (u64, u64),
    without_failover: u64,
    /// Number of seeds that reached each situation of `coverage`.
    pub situations: BTreeMap<&'static str, u64>,
    /// Reasons for ending without a writable primary, each with its number of seeds and an example seed.
    why_not: BTreeMap<String, (u64, u64)>,
    simulated_ms: u64,
    took: Duration,
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: Outcome) {
        self.seeds += 1;
        if let Some(failure) = outcome.failure {
            println!("FAILED seed {seed}: {failure}");
            self.failures.push((seed, failure));
        }
        if self.seeds.is_multiple_of(PROGRESS_INTERVAL) {
            println!("{} seeds, {} failed", self.seeds, self.failures.len());
        }
        self.failovers += outcome.failovers;
        self.stalled += outcome.stalled;
        self.without_failover += u64::from(outcome.failovers == 0);
        self.reopened += outcome.reopened;
        self.handed_over += outcome.handed_over;
        self.given_up += outcome.given_up;
        self.acknowledged += outcome.acknowledged;
        let (found, missed) = outcome.unanswered;
        self.unanswered = (self.unanswered.0 + found, self.unanswered.1 + missed);
        self.simulated_ms += outcome.simulated_ms;
        for (situation, reached) in outcome.situations {
            *self.situations.entry(situation).or_default() += u64::from(reached);
        }
        if let Some(why_not) = outcome.why_not {
            self.why_not.entry(why_not).or_insert((0, seed)).0 += 1;
        }
    }
}

pub fn sweep(seeds: RangeInclusive<u64>, threads: usize) -> Summary {
    let (next, last) = (AtomicU64::new(*seeds.start()), *seeds.end());
    let summary = Mutex::new(Summary::default());
    let began = Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed > last || summary.lock().unwrap().failures.len() >= FAILURES_MAX {
                        return;
                    }
                    // A panic in a run counts as a failure of its seed.
                    let outcome = std::panic::catch_unwind(|| run(seed, false))
                        .unwrap_or_else(|_| Outcome { failure: Some("panicked".to_owned()), ..Outcome::default() });
                    summary.lock().unwrap().add(seed, outcome);
                }
            });
        }
    });
    let mut summary = summary.into_inner().unwrap();
    summary.took = began.elapsed();
    summary.failures.sort();
    summary
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.took.as_secs_f64();
        writeln!(
            f,
            "{} seeds in {seconds:.1} s: {:.1} seeds/s, {:.0} simulated seconds each",
            self.seeds,
            self.seeds as f64 / seconds,
            self.simulated_ms as f64 / 1000.0 / self.seeds.max(1) as f64
        )?;
        writeln!(
            f,
            "{} failovers, {} switchovers, {} primaries made writable again, {} recoveries aborted, \
             {} seeds without a failover, {} confirmed writes",
            self.failovers, self.handed_over, self.reopened, self.given_up, self.without_failover, self.acknowledged
        )?;
        writeln!(f, "{} of the failovers were caused by stalled commits", self.stalled)?;
        let (found, missed) = self.unanswered;
        writeln!(f, "{} writes with an unknown outcome, {found} found later", found + missed)?;
        for (situation, count) in self.situations.iter().filter(|(_, count)| **count > 0) {
            writeln!(f, "{count} seeds in which {situation}")?;
        }
        for (why, (count, seed)) in &self.why_not {
            writeln!(f, "{count} seeds end without a writable primary, as seed {seed} does: {why}")?;
        }
        for (seed, failure) in self.failures.iter().take(FAILURES_SHOWN) {
            writeln!(f, "FAILED seed {seed}: {failure}")?;
        }
        write!(f, "{} seeds failed", self.failures.len())
    }
}
