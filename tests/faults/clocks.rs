//! Steps the wall clock of one process by an hour. The operator's deadlines must not depend on the wall clock.
//! Deadlines that a MySQL server evaluates have to use it, and a step must not make them unsafe.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use baton::testing::{
    clock::Clock,
    process::{Signal, run},
    writers::Writers,
};
use k8s_openapi::jiff::Timestamp;
use tokio::time::{Instant, sleep};

use super::{
    invariants::{Expect, Report, is_writable},
    pod::holder,
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

const HOUR_MS: i64 = 3_600_000;
/// Observation period after a clock step. It is longer than the Lease duration and than `replica_net_timeout` (5 s).
const OBSERVATION: Duration = Duration::from_secs(10);
/// Limits for a write pause after a clock step. A pause above `CALM_MS` is reported as slow. A pause above `STALL_MS`
/// is too long to blame on a busy machine and fails the scenario.
const CALM_MS: f64 = 500.0;
const STALL_MS: f64 = 4000.0;

/// Process whose clock is stepped.
#[derive(Clone, Copy)]
enum Process {
    Primary,
    Replica,
    Leader,
}

pub fn scenarios() -> Vec<Scenario> {
    let mut all = Vec::new();
    for (word, process) in [("primary", Process::Primary), ("replica", Process::Replica), ("operator", Process::Leader)]
    {
        for (side, by_ms) in [("ahead", HOUR_MS), ("behind", -HOUR_MS)] {
            let hours = by_ms / HOUR_MS;
            let when = if matches!(process, Process::Primary) { " while commits wait" } else { "" };
            let expects =
                format!("the {word}'s clock jumps by {hours:+} h{when}: no failover for 10 s; then the primary dies");
            let run = move |name| jumped(name, process, by_ms, Setup::default());
            all.push(scenario(&format!("F30-{word}-{side}"), 120, &expects, run));
        }
    }
    all.extend([
        scenario(
            "F30-primary-behind-idle",
            120,
            "like F30-primary-behind without writers, so that the next heartbeat is an hour away",
            |name| jumped(name, Process::Primary, -HOUR_MS, Setup { writers: 0, ..Setup::default() }),
        ),
        scenario(
            "F30-claim-ahead",
            90,
            "the chosen server's clock jumps by +1 h before it is writable: the leader retakes the promotion lock",
            |name| jump_during_promotion(name, HOUR_MS),
        ),
        scenario(
            "F30-claim-behind",
            90,
            "the chosen server's clock jumps by -1 h while the leader is frozen for longer than its Lease: one promotion",
            |name| jump_during_promotion(name, -HOUR_MS),
        ),
    ]);
    all
}

async fn jumped(name: String, process: Process, by_ms: i64, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { clocks: true, ..setup }).await?;
    bed.mark_fault("jump");
    match process {
        Process::Primary => primary_jumps(&mut bed, by_ms).await?,
        Process::Replica => server_jumps(&bed, 1, by_ms).await?,
        Process::Leader => leader_jumps(&bed, by_ms).await?,
    }
    let calm_ms = observe(&bed).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.settled().await;
    bed.bring_back(0).await?;
    let mut report = bed.verify(Expect::default()).await?;
    report.slow |= calm_ms > CALM_MS;
    Ok(report.with_note(format!("longest write pause between the clock jump and the crash: {calm_ms:.0} ms")))
}

fn clock(clock: Option<&Clock>) -> anyhow::Result<&Clock> {
    clock.context("the process has no adjustable clock")
}

fn now_ms() -> anyhow::Result<i64> {
    Ok(i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis())?)
}

/// Checks whether `seen_ms` differs from the test's clock by about `by_ms`.
fn off(seen_ms: i64, by_ms: i64) -> anyhow::Result<bool> {
    Ok((seen_ms - now_ms()? - by_ms).abs() < 10_000)
}

async fn server_jumps(bed: &Testbed, index: usize, by_ms: i64) -> anyhow::Result<()> {
    let server = bed.server(index);
    clock(server.clock())?.jump(by_ms)?;
    let seen_ms = server.value("SELECT CAST(UNIX_TIMESTAMP(SYSDATE(3)) * 1000 AS SIGNED)").await?.parse()?;
    ensure!(off(seen_ms, by_ms)?, "the server's clock did not jump: {seen_ms}");
    Ok(())
}

/// Steps the primary's clock while commits wait for an ACK. The semi-sync replicas are frozen briefly to cause that
/// wait.
async fn primary_jumps(bed: &mut Testbed, by_ms: i64) -> anyhow::Result<()> {
    for index in [1, 2] {
        bed.server_mut(index).freeze()?;
    }
    sleep(Duration::from_millis(150)).await;
    let jumped = server_jumps(bed, 0, by_ms).await;
    sleep(Duration::from_millis(50)).await;
    for index in [1, 2] {
        bed.server_mut(index).thaw()?;
    }
    jumped
}

/// Steps the leader's clock and waits until the Lease's `renewTime`, which is only informational, shows the step.
async fn leader_jumps(bed: &Testbed, by_ms: i64) -> anyhow::Result<()> {
    clock(bed.leader().await?.clock.as_ref())?.jump(by_ms)?;
    let reported = async |bed: &Testbed| {
        let lease = bed.kubernetes.get("Lease", "baton").await?.context("there is no Lease")?;
        let time: Timestamp =
            lease.data["spec"]["renewTime"].as_str().context("the Lease has no renewTime")?.parse()?;
        off(time.as_millisecond(), by_ms)
    };
    bed.until("the Lease's renewTime to show the clock jump", TIMEOUT, reported).await?;
    Ok(())
}

/// Checks for a while that the leader does not change, no failover starts, and semi-sync does not fall back to
/// asynchronous replication. Returns the longest write pause since the clock step.
async fn observe(bed: &Testbed) -> anyhow::Result<f64> {
    let (before, started) = (led_by(bed).await?, Instant::now());
    while started.elapsed() < OBSERVATION {
        ensure!(bed.records().await?.is_empty(), "an unnecessary failover started: {:?}", bed.records().await?.last());
        let now = led_by(bed).await?;
        ensure!(now == before, "the leader changed from {before:?} to {now:?} after the clock jump");
        let (status, reason, message) = bed.condition("Durable").await?;
        ensure!(status == "True", "Durable is {status}: {reason}: {message}");
        sleep(Duration::from_millis(100)).await;
    }
    // Number of times that semi-sync was turned off because no ACK arrived in time.
    let fallbacks = "SELECT VARIABLE_VALUE FROM performance_schema.global_status \
                     WHERE VARIABLE_NAME = 'Rpl_semi_sync_source_no_times'";
    let fallbacks = bed.value(0, fallbacks).await?;
    ensure!(fallbacks == "0", "semi-sync fell back to asynchronous replication {fallbacks} times");
    let history = bed.writers.as_ref().map(Writers::history);
    let pause_ms = history.and_then(|history| history.longest_pause_ms(bed.since.0)).unwrap_or_default();
    ensure!(pause_ms < STALL_MS, "writes paused for {pause_ms} ms after the jump");
    Ok(pause_ms)
}

/// Returns the Lease's holder identity, which is unique per process start, and the operators whose metrics say that
/// they are the leader.
async fn led_by(bed: &Testbed) -> anyhow::Result<(Option<String>, Vec<usize>)> {
    let lease = bed.kubernetes.get("Lease", "baton").await?.context("there is no Lease")?;
    let mut leading = Vec::new();
    for pod in &bed.pods {
        let url = format!("http://{}:9090/metrics", pod.host.address());
        if run("curl", &["-s", "--max-time", "5", &url])?.contains("baton_leader 1") {
            leading.push(pod.number);
        }
    }
    Ok((holder(&lease), leading))
}

/// Steps the candidate's clock after the leader has taken the promotion lock and written the epoch, but before it makes
/// the server writable. The lock's deadline is evaluated on that server's wall clock.
async fn jump_during_promotion(name: String, by_ms: i64) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { clocks: true, ..Setup::default() }).await?;
    bed.pods[0].arm(&["STOP before:Unfence".to_owned()])?;
    ensure!(bed.leader().await?.number == 0 && bed.pods[0].starts() == 1, "operator 0 is not the leader");
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    let frozen = async |bed: &Testbed| Ok(bed.pods[0].is_frozen());
    bed.until("the leader to freeze before Unfence", TIMEOUT, frozen).await?;
    let froze = Instant::now();
    let record = bed.records().await?.pop().context("no MysqlFailover exists")?;
    let chosen = record["newPrimary"].as_str().context("the MysqlFailover has no newPrimary")?;
    let chosen = bed.index_of(chosen).context("the chosen server is not part of the test")?;
    // On a busy machine, a process keeps running briefly after it requests SIGSTOP for itself, so the server may
    // already be writable.
    let late = is_writable(bed.server(chosen)).await?;
    server_jumps(&bed, chosen, by_ms).await?;
    if by_ms < 0 {
        // The standby operator takes over while the old leader is frozen.
        bed.failed_over(0, TIMEOUT).await?;
        sleep(Duration::from_secs(6).saturating_sub(froze.elapsed())).await;
    }
    bed.pods[0].signal(Signal::Continue)?;
    bed.failed_over(0, TIMEOUT).await?;
    sleep(Duration::from_secs(2)).await;
    let log = std::fs::read_to_string(bed.pods[0].log_file())?;
    let made_writable =
        log.lines().any(|line| line.contains("recovery step succeeded") && line.contains(r#""step":"Unfence""#));
    ensure!(by_ms > 0 || late || !made_writable, "the frozen former leader made a server writable; {}", bed.logs());
    // The server checks two deadlines: first whether the statement arrived in time, then whether the promotion lock is
    // still valid.
    let refused = log.contains("the promotion lock has expired on the server's clock")
        || log.contains("SET GLOBAL read_only = OFF had no effect because it arrived after its deadline");
    let ended = refused || log.contains("the promotion lock has expired or was lost");
    ensure!(by_ms < 0 || late || ended, "the promotion lock outlived its deadline; {}", bed.logs());
    let seen = match () {
        () if late => "the leader froze after the server was already writable",
        () if refused => "the server rejected the late statement",
        () => "no late statement was sent",
    };
    bed.bring_back(0).await?;
    let report = bed.verify(Expect::of_another_leader()).await?;
    Ok(report.with_note(seen))
}
