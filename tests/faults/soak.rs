//! Soak test that injects faults that do not justify a failover for hours: packet loss, brief link outages, replica
//! restarts, isolated operators and API server outages. No failover may start, the operators must not write to the API
//! server during quiet intervals, and their memory use must not grow.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, ensure};
use baton::testing::network::Cut;
use tokio::time::{Instant, sleep};

use super::{
    invariants::Expect,
    testbed::{Setup, Testbed},
    writes::differences,
};

/// Duration of a round of packet loss or link outages.
const NOISE: Duration = Duration::from_secs(8);
/// Number of fault rounds between two quiet intervals.
const ROUNDS: u32 = 12;
/// Time to let the cluster settle before a quiet interval.
const SETTLE: Duration = Duration::from_secs(20);
/// Duration of a quiet interval.
const CALM: Duration = Duration::from_secs(30);
/// Tolerated memory growth: `GROWTH_KIB` KiB or 1/`GROWTH_PART` of the earlier usage, whichever is larger.
const GROWTH_KIB: u64 = 2048;
const GROWTH_PART: u64 = 10;
/// Number of samples after which a process has run long enough to evaluate its memory growth.
const LONG: usize = 12;

/// Whether the faults may cost the leading operator its Lease. An operator replaces all its tasks after another has led.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Leader {
    /// The leader changes often. Shows that a leader change causes no failover.
    Changes,
    /// The first operator leads for the whole run. Shows that a long-lived process does not leak memory.
    Stays,
}

/// Seeded pseudo-random number generator.
struct Random(u64);

impl Random {
    /// Returns a number from `low` to `high`, inclusive.
    fn roll(&mut self, low: u64, high: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        low + (self.0 >> 33) % (high - low + 1)
    }

    fn index(&mut self, low: usize, high: usize) -> usize {
        usize::try_from(self.roll(low as u64, high as u64)).unwrap_or_default()
    }
}

/// Resident memory samples of each operator process in KiB, by pod number and start count.
type Memory = BTreeMap<(usize, u32), Vec<u64>>;

fn sample(bed: &Testbed, memory: &mut Memory) {
    for pod in &bed.pods {
        let status = pod.proc("status");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        if let Some(kib) = line.and_then(|line| line.trim().trim_end_matches(" kB").parse().ok()) {
            memory.entry((pod.number, pod.starts())).or_default().push(kib);
        }
    }
}

async fn noise(bed: &mut Testbed, random: &mut Random, leader: Leader) -> anyhow::Result<&'static str> {
    let until = Instant::now() + NOISE;
    let kind = random.roll(0, 4);
    match kind {
        0 => {
            for index in 0..bed.topology.servers.len() {
                bed.host(index).lose(u32::try_from(random.roll(1, 5))?)?;
            }
            sleep(NOISE).await;
            for index in 0..bed.topology.servers.len() {
                bed.host(index).lose(0)?;
            }
        }
        1 => {
            while Instant::now() < until {
                let index = random.index(0, bed.topology.servers.len() - 1);
                bed.host(index).cut(Cut::Both)?;
                sleep(Duration::from_millis(random.roll(20, 150))).await;
                bed.host(index).heal()?;
                sleep(Duration::from_millis(random.roll(300, 800))).await;
            }
        }
        2 => {
            let index = random.index(1, bed.topology.servers.len() - 1);
            bed.server_mut(index).crash()?;
            sleep(Duration::from_millis(random.roll(100, 3000))).await;
            bed.server_mut(index).restart().await?;
        }
        3 => {
            let first = usize::from(leader == Leader::Stays);
            let pod = random.index(first, bed.pods.len() - 1);
            bed.pods[pod].host.cut(Cut::Both)?;
            sleep(Duration::from_millis(random.roll(1000, 15_000))).await;
            bed.heal()?;
        }
        _ => {
            for pod in &bed.pods {
                pod.host.part(&[bed.outside], Cut::Both)?;
            }
            // One short outage and TCP's retransmissions fit within the renew deadline of 2 s. Two in a row do not.
            let (longest_ms, pause_ms) = if leader == Leader::Stays { (300, 2000) } else { (3000, 0) };
            sleep(Duration::from_millis(random.roll(200, longest_ms))).await;
            bed.heal()?;
            sleep(Duration::from_millis(pause_ms)).await;
        }
    }
    Ok(["packet loss", "link outages", "restart of a replica", "operator cut off", "API server outage"][kind as usize])
}

/// Runs a quiet interval and returns the number of API server writes in it, excluding Lease renewals.
async fn quiet_interval(bed: &mut Testbed, memory: &mut Memory) -> anyhow::Result<usize> {
    bed.heal()?;
    bed.ready().await?;
    sleep(SETTLE).await;
    let since = Instant::now();
    let mut seen = bed.status().await?;
    while since.elapsed() < CALM {
        sleep(Duration::from_millis(500)).await;
        let now = bed.status().await?;
        let mut summary = Vec::new();
        differences("", &seen, &now, &mut summary);
        for one in summary {
            println!("  {one}");
        }
        seen = now;
    }
    sample(bed, memory);
    let mut writes = bed.written();
    writes.retain(|one| one.at >= since);
    for one in &writes {
        println!("  API write in a quiet interval: {:?}", one.call);
    }
    Ok(writes.len())
}

/// Runs the soak test for `hours` with the faults that `seed` determines, and prints the results.
pub async fn run(hours: f64, seed: u64, leader: Leader) {
    println!("seed {seed}");
    let result = soak(Duration::from_secs_f64(hours * 3600.0), Random(seed), leader).await;
    result.unwrap_or_else(|error| panic!("FAILED with seed {seed}: {error:#}"));
}

async fn soak(length: Duration, mut random: Random, leader: Leader) -> anyhow::Result<()> {
    let mut bed = Testbed::new("soak", Setup { rate: 10, ..Setup::default() }).await?;
    let (mut memory, mut kinds) = (Memory::new(), BTreeMap::<&str, u32>::new());
    let (mut calm_writes, mut calms) = (0, 0);
    bed.mark_fault("soak");
    let started = Instant::now();
    while started.elapsed() < length {
        for _ in 0..ROUNDS {
            let kind = noise(&mut bed, &mut random, leader).await?;
            *kinds.entry(kind).or_default() += 1;
            sample(&bed, &mut memory);
            let records = bed.records().await?;
            let logs = bed.logs();
            ensure!(records.is_empty(), "an unnecessary failover started after {kind}: {}; {logs}", records[0]);
        }
        let writes = quiet_interval(&mut bed, &mut memory).await?;
        (calm_writes, calms) = (calm_writes + writes, calms + 1);
        println!("{:.0} s: {kinds:?}, {writes} API writes in the quiet interval", started.elapsed().as_secs_f64());
    }
    let minutes = started.elapsed().as_secs_f64() / 60.0;
    let (operators, restarts) = (bed.pods.len(), bed.pods[0].starts() - 1);
    let report = bed.verify(Expect { failovers: (0, 0), ..Expect::default() }).await?;
    println!("soak of {minutes:.1} minutes: {kinds:?}");
    println!(
        "unnecessary failovers {}, confirmed rows {}, lost {}, longest write pause {:.0} ms, {calm_writes} API writes in {calms} quiet intervals of {} s",
        report.failovers,
        report.acknowledged,
        report.lost,
        report.pause_ms,
        CALM.as_secs()
    );
    let grown = memory_growth(&memory, operators)?;
    ensure!(calm_writes == 0, "{calm_writes} API writes in quiet intervals");
    ensure!(grown.is_empty(), "memory grows: {}", grown.join(", "));
    ensure!(leader == Leader::Changes || restarts == 0, "the leader restarted {restarts} times, which can hide a leak");
    Ok(())
}

/// Returns the processes whose mean memory use grew from the second third of their samples to the last third. Evaluates
/// every process with enough samples, and always the longest-lived process of each operator.
fn memory_growth(memory: &Memory, operators: usize) -> anyhow::Result<Vec<String>> {
    let mut grown = Vec::new();
    for number in 0..operators {
        let of = || memory.iter().filter(|((pod, _), _)| *pod == number);
        let longest = of().map(|(_, samples)| samples.len()).max();
        let longest = longest.with_context(|| format!("no memory of operator {number} was sampled"))?;
        for ((_, start), samples) in of().filter(|(_, samples)| samples.len() >= longest.min(LONG)) {
            let third = samples.len() / 3;
            let mean = |part: &[u64]| part.iter().sum::<u64>() / u64::try_from(part.len().max(1)).unwrap_or(1);
            let (first, last) = (mean(&samples[third..2 * third]), mean(&samples[2 * third..]));
            let summary = format!(
                "operator {number}, start {start}: {} samples, {first} KiB in the second third, {last} KiB in the last",
                samples.len()
            );
            println!("memory of {summary}");
            if third > 0 && last > first + (first / GROWTH_PART).max(GROWTH_KIB) {
                grown.push(summary);
            }
        }
    }
    Ok(grown)
}

#[test]
fn memory_growth_is_detected_in_every_operator() {
    let flat = vec![40_000; 30];
    let grows: Vec<u64> = (0..30).map(|sample| 40_000 + 1000 * sample).collect();
    let memory =
        |second: &Vec<u64>| Memory::from([((0, 1), flat.clone()), ((1, 3), second.clone()), ((1, 4), vec![1])]);
    assert!(memory_growth(&memory(&flat), 2).unwrap().is_empty());
    assert_eq!(memory_growth(&memory(&grows), 2).unwrap().len(), 1);
    assert!(memory_growth(&memory(&flat), 3).is_err(), "the third operator was never sampled");
}

#[test]
fn seed_determines_the_random_sequence() {
    let rolls = |seed| {
        let mut random = Random(seed);
        (0..20).map(|_| random.roll(0, 4)).collect::<Vec<_>>()
    };
    assert_eq!(rolls(7), rolls(7));
    assert_ne!(rolls(7), rolls(8));
}
