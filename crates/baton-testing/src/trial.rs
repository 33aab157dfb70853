//! Runs one failover under load: starts writers on a topology, injects a fault and reports what the writers observed.
//! The caller is responsible for the failover itself, either through the operator or in the test code.

use std::{fmt, str::FromStr, time::Duration};

use baton_core::model::id::ServerAddr;
use serde::Serialize;

use super::{
    history::{Errors, Gap, History, Verdict, ms},
    network::Cut,
    servers::{FixtureError, Server},
    topology::{Options, Topology},
    writers::{Config, WriterError, Writers, check},
};

/// Number of rows that must be confirmed before the fault, and again after a rollback.
const WARM_UP_ROWS: u64 = 200;
/// Timeout for the warm-up before the fault.
const WARM_UP_DEADLINE: Duration = Duration::from_secs(120);

/// Fault to inject into the primary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Fault {
    /// SIGKILL: the process exits and the kernel closes its connections.
    Kill,
    /// SIGSTOP: the process hangs and its connections stay open.
    Stop,
    /// The primary's link drops all packets in both directions.
    Cut,
    /// No fault. The primary stays healthy and the caller requests a switchover.
    Switchover,
    /// The caller requests a switchover and makes it fail. The old primary must become writable again.
    Rollback,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Cut => "cut",
            Self::Switchover => "switchover",
            Self::Rollback => "rollback",
        })
    }
}

impl FromStr for Fault {
    type Err = FixtureError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let all = [Self::Kill, Self::Stop, Self::Cut, Self::Switchover, Self::Rollback];
        let names = || all.map(|fault| fault.to_string()).join(", ");
        let unfit = || FixtureError::Unfit(format!("unknown fault {text:?}; expected one of {}", names()));
        all.into_iter().find(|fault| fault.to_string() == text).ok_or_else(unfit)
    }
}

/// Error that prevented a trial from producing a result.
#[derive(Debug, thiserror::Error)]
pub enum TrialError {
    /// A server fixture failed.
    #[error("the MySQL fixture failed")]
    Fixture(#[from] FixtureError),
    /// The writers failed.
    #[error("the test clients failed")]
    Writer(#[from] WriterError),
    /// Too few writes were confirmed before the fault.
    #[error("fewer than {WARM_UP_ROWS} writes were confirmed within {} s before the fault", WARM_UP_DEADLINE.as_secs())]
    Cold,
    /// No server accepted writes after the fault.
    #[error("no server accepted writes within {seconds} s after the fault")]
    NotWritable {
        /// Timeout in seconds.
        seconds: u64,
    },
}

/// A topology with running writers.
#[derive(Debug)]
pub struct Trial {
    /// The servers. The first one is the initial primary.
    pub topology: Topology,
    config: Config,
    writers: Writers,
    strike: Option<Strike>,
}

/// The injected fault, with its target and time.
#[derive(Debug, Clone)]
struct Strike {
    fault: Fault,
    server: ServerAddr,
    at_us: u64,
}

/// Result of a trial from the writers' point of view.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Gap from the old primary's last confirmed write to the new primary's first. After a rollback, the longest pause
    /// between confirmed writes.
    pub gap: Gap,
    /// Numbers of unconfirmed inserts.
    pub errors: Errors,
    /// Milliseconds from the fault to the new primary's first confirmed write.
    pub after_fault_ms: f64,
    /// Number of times that the server confirming writes changed. More than one change indicates a bug.
    pub changes: usize,
    /// Comparison of the final primary's rows with the confirmed writes.
    pub verdict: Verdict,
}

impl Trial {
    /// Starts writers on a running topology and waits for the warm-up rows to be confirmed.
    ///
    /// # Errors
    /// Fails if the writers cannot write.
    pub async fn begin(topology: Topology, config: Config) -> Result<Self, TrialError> {
        let writers = Writers::start(config.clone()).await?;
        if !writers.acknowledged(WARM_UP_ROWS, WARM_UP_DEADLINE).await {
            return Err(TrialError::Cold);
        }
        Ok(Self { topology, config, writers, strike: None })
    }

    /// Starts a topology, and writers with the default configuration.
    ///
    /// # Errors
    /// Fails if the topology or the writers do not start.
    pub async fn start(options: &Options) -> Result<Self, TrialError> {
        let topology = Topology::start(options).await?;
        let config = Config::new(topology.addresses());
        Self::begin(topology, config).await
    }

    /// Injects `fault` into the first server.
    ///
    /// # Errors
    /// Fails if the fault cannot be injected. Cutting a link requires servers with their own network namespaces.
    pub fn strike(&mut self, fault: Fault) -> Result<(), FixtureError> {
        let Some(primary) = self.topology.servers.first_mut() else { return Ok(()) };
        let at_us = self.writers.mark(&fault.to_string());
        self.strike = Some(Strike { fault, server: primary.addr().clone(), at_us });
        apply(primary, fault)
    }

    /// Waits until another server confirms writes or, after a rollback, the old primary does. Lets the writers continue
    /// for half a second, then compares the confirmed writes with the stored rows.
    ///
    /// # Errors
    /// Fails if no server accepts writes within `bound` or the rows cannot be read.
    pub async fn finish(self, bound: Duration) -> Result<(Report, Topology), TrialError> {
        let not_writable = TrialError::NotWritable { seconds: bound.as_secs() };
        let Some(strike) = self.strike else { return Err(not_writable) };
        let old = strike.server.to_string();
        let written = match strike.fault {
            Fault::Rollback => self.writers.acknowledged(WARM_UP_ROWS, bound).await,
            _ => self.writers.written_elsewhere(&old, strike.at_us, bound).await.is_some(),
        };
        if !written {
            return Err(not_writable);
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
        let history = self.writers.stop().await;
        let change = history.gaps().into_iter().find(|gap| gap.from == old);
        let Some(gap) = change.or_else(|| pause(&history, &strike)) else { return Err(not_writable) };
        let errors = history.errors(&gap);
        let verdict = verdict(&self.config, &self.topology, &history).await?;
        let after_fault_ms = ms(gap.first_us.saturating_sub(strike.at_us));
        let changes = history.gaps().len();
        Ok((Report { gap, errors, after_fault_ms, changes, verdict }, self.topology))
    }
}

/// Returns the longest pause between confirmed writes after the fault. Used if the primary did not change.
fn pause(history: &History, strike: &Strike) -> Option<Gap> {
    let pauses = history.pauses(strike.at_us).into_iter();
    let (last_us, first_us) = pauses.max_by_key(|(last_us, first_us)| first_us - last_us)?;
    let server = strike.server.to_string();
    Some(Gap { from: server.clone(), to: server, last_us, first_us, gap_ms: ms(first_us - last_us) })
}

/// Compares the history with the rows on the server that confirmed the last write.
async fn verdict(config: &Config, topology: &Topology, history: &History) -> Result<Verdict, TrialError> {
    let last = history.reigns().last().and_then(|reign| history.servers.get(usize::from(reign.server)).cloned());
    let server = topology.servers.iter().find(|server| Some(server.addr().to_string()) == last);
    let unfit = || FixtureError::Unfit("the last writable server is not part of the topology".to_owned());
    Ok(check(config, server.ok_or_else(unfit)?.addr(), history).await?)
}

fn apply(primary: &mut Server, fault: Fault) -> Result<(), FixtureError> {
    match fault {
        Fault::Kill => primary.crash()?,
        Fault::Stop => primary.freeze()?,
        Fault::Cut => {
            let unfit = || FixtureError::Unfit("the cut fault requires Place::Network".to_owned());
            primary.host().ok_or_else(unfit)?.cut(Cut::Both)?;
        }
        Fault::Switchover | Fault::Rollback => {}
    }
    Ok(())
}
