//! The script format of the contract tests, its interpreter, and the state that is compared.

use std::time::Duration;

use baton::core::model::{
    action::{Action, ActionError},
    id::ServerAddr,
    observation::{Observation, Receiver},
};
use tokio::time::{Instant, sleep};

/// Maximum wait for a real server to reach the state of the simulated one.
const PATIENCE: Duration = Duration::from_secs(10);
/// Time for which an observed state must stay unchanged.
const STAYS: Duration = Duration::from_millis(300);

/// Topology of a script. Server 0 is the primary, and the others are its replicas. With semi-sync, all replicas send
/// ACKs.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub replicas: usize,
    /// Number of semi-sync ACKs that a commit waits for. 0 means asynchronous replication.
    pub acks: u32,
    pub relay_log_recovery: bool,
}

/// Event that is applied to a server process.
#[derive(Debug, Clone, Copy)]
pub enum ProcessEvent {
    /// SIGKILL.
    Crash,
    /// Restart, read-only and with replication stopped.
    Boot,
    Freeze,
    Thaw,
}

pub type BuildAction = fn(&[ServerAddr]) -> Action;

/// One step of a script. The number is the index of a server.
#[derive(Debug, Clone, Copy)]
pub enum Line {
    /// Runs an action on a server and records its result.
    Act(usize, BuildAction),
    /// Runs an action as a second executor and records its result.
    Other(usize, BuildAction),
    /// Starts a client write on a server.
    Write(usize),
    /// Records the outcome of the latest client write.
    WriteOutcome,
    /// Probes a server and records its state.
    Probe(usize),
    /// Records whether a server is writable, read-only or in offline mode.
    Access(usize),
    /// Records whether a server has a source, and how many received transactions are unapplied.
    Follows(usize),
    StopApplier(usize),
    Process(usize, ProcessEvent),
    Pause(u64),
}

pub trait Bench {
    fn addresses(&self) -> Vec<ServerAddr>;
    async fn act(&mut self, executor: usize, server: usize, action: Action) -> Result<(), ActionError>;
    async fn write(&mut self, server: usize);
    /// Returns the outcome of the latest write: `waiting`, `confirmed`, `refused` or `disconnected`.
    async fn write_outcome(&mut self) -> String;
    /// Returns a probe of the server, and the number of transactions that it had executed before the script started.
    async fn probe(&mut self, server: usize) -> Option<(Box<Observation>, u64)>;
    async fn stop_applier(&mut self, server: usize);
    async fn process(&mut self, server: usize, event: ProcessEvent);
}

/// Runs a script and returns one result line per step. If `wanted` has the expected lines, each read waits for its
/// expected value.
pub async fn play(bench: &mut impl Bench, script: &[Line], wanted: Option<&[String]>) -> Vec<String> {
    let addresses = bench.addresses();
    let mut seen = Vec::new();
    for (number, line) in script.iter().enumerate() {
        let answer = match line {
            Line::Act(server, build) => ended(&bench.act(0, *server, build(&addresses)).await),
            Line::Other(server, build) => ended(&bench.act(1, *server, build(&addresses)).await),
            Line::WriteOutcome | Line::Probe(_) | Line::Access(_) | Line::Follows(_) => {
                read(bench, *line, wanted.map(|wanted| wanted[number].as_str())).await
            }
            Line::Write(server) => {
                bench.write(*server).await;
                String::new()
            }
            Line::StopApplier(server) => {
                bench.stop_applier(*server).await;
                String::new()
            }
            Line::Process(server, event) => {
                bench.process(*server, *event).await;
                String::new()
            }
            Line::Pause(ms) => {
                sleep(Duration::from_millis(*ms)).await;
                String::new()
            }
        };
        let what = match line {
            Line::Act(server, build) | Line::Other(server, build) => {
                format!("{} on {server}", build(&addresses).name())
            }
            other => format!("{other:?}"),
        };
        seen.push(if answer.is_empty() { what } else { format!("{what}: {answer}") });
    }
    seen
}

async fn read(bench: &mut impl Bench, line: Line, wanted: Option<&str>) -> String {
    if wanted.is_none() {
        // This run uses a simulated clock, so the sleep costs no time and lets all pending work finish.
        sleep(PATIENCE).await;
    }
    let began = Instant::now();
    let mut right_since: Option<Instant> = None;
    loop {
        let found = match line {
            Line::Probe(server) => {
                bench.probe(server).await.map_or("unreachable".to_owned(), |(seen, before)| describe(&seen, before))
            }
            Line::Access(server) => {
                bench.probe(server).await.map_or("unreachable".to_owned(), |(seen, _)| access(&seen).to_owned())
            }
            Line::Follows(server) => {
                bench.probe(server).await.map_or("unreachable".to_owned(), |(seen, _)| follows(&seen))
            }
            _ => bench.write_outcome().await,
        };
        let right = wanted.is_none_or(|wanted| wanted.ends_with(&format!(": {found}")));
        right_since = right_since.or_else(|| right.then(Instant::now)).filter(|_| right);
        let stays = right_since.is_some_and(|since| since.elapsed() >= STAYS);
        if stays || began.elapsed() > PATIENCE {
            return found;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

fn ended(result: &Result<(), ActionError>) -> String {
    match result {
        Ok(()) => "done".to_owned(),
        Err(ActionError::Contact { .. }) => "no response".to_owned(),
        Err(ActionError::Refused { code, .. }) => format!("refused with {code}"),
        Err(ActionError::Precondition { .. }) => "precondition failed".to_owned(),
        Err(ActionError::Locked { .. }) => "locked".to_owned(),
    }
}

/// Formats the parts of a probe that are compared.
fn describe(seen: &Observation, before: u64) -> String {
    let mut words = vec![access(seen).to_owned(), format!("executed {}", seen.executed.count().saturating_sub(before))];
    for channel in &seen.channels {
        let unapplied = channel.received.subtract(&seen.executed).count();
        let receiver = match channel.receiver {
            Receiver::Running => "receiver running",
            Receiver::Connecting => "receiver connecting",
            Receiver::Stopped => "receiver stopped",
        };
        let applier = if channel.applier_running { "applier running" } else { "applier stopped" };
        words.push(format!("{receiver}, {applier}, {unapplied} to apply"));
    }
    if let Some(source) = seen.semi_sync.source.as_ref().filter(|source| source.enabled) {
        words.push(format!(
            "{} ACKs required, {} semi-sync replicas, {} commits waiting",
            source.wait_count, source.clients, source.waiting
        ));
    }
    words.join("; ")
}

fn follows(seen: &Observation) -> String {
    let unapplied = seen.channels.iter().map(|channel| channel.received.subtract(&seen.executed).count());
    seen.channels.first().map_or("no source".to_owned(), |_| format!("{} to apply", unapplied.sum::<u64>()))
}

fn access(seen: &Observation) -> &'static str {
    match () {
        () if seen.settings.offline_mode => "offline",
        () if seen.settings.super_read_only => "super_read_only",
        () if seen.settings.read_only => "read_only",
        () => "writable",
    }
}
