//! What each command of `kubectl baton` takes.

mod operator;

use clap::{Args, Subcommand, ValueEnum};
use jiff::{SignedDuration, Timestamp};

pub(super) use self::operator::Simulate;
use self::operator::{Logs, Report, Topology};
use crate::{
    api::common::Duration,
    plugin::{Output, Wait, ack, failover, maintenance, pause, status, switchover},
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Show the clusters of a namespace, or all that is known of one, with what to do about it.
    Status(Status),
    /// Draw who replicates from whom, with lag and transactions as the operator sees them now.
    Topology(Topology),
    /// Say whether Baton would fail over now and why, and what it did last.
    Explain {
        /// Name of the cluster.
        cluster: String,
        #[command(flatten)]
        print: Print,
    },
    /// Say what would happen; nothing is done.
    #[command(subcommand)]
    Simulate(Simulate),
    /// List what stands in the way of a failover or of durability, each with the statements that mend it; exit code 1: there
    /// is something.
    Doctor {
        /// Name of the cluster; all of the namespace when not given.
        cluster: Option<String>,
        #[command(flatten)]
        print: Print,
    },
    /// Have a healthy primary hand over; taken back if it fails.
    Switchover(Switchover),
    /// Force another server into the place of a primary that is not well.
    Failover(Failover),
    /// Have Baton do nothing by itself for a cluster.
    Pause(Pause),
    /// End a pause.
    Resume(Pause),
    /// Have Baton leave a server alone for a while.
    Maintenance(Maintenance),
    /// Take note of failovers, so that they do not hold the next one back.
    Ack(Ack),
    /// List failovers and switchovers, newest first, or tell one of them in order.
    History {
        /// Name of a cluster or of a record.
        target: String,
        #[command(flatten)]
        print: Print,
    },
    /// Print what the operator and its Jobs say about a cluster, or about one failover.
    Logs(Logs),
    /// Gather everything about a cluster in one file, without secrets.
    Report(Report),
    /// Print the completion script of a shell for `kubectl-baton`.
    Completion {
        /// The shell.
        shell: clap_complete::Shell,
    },
}

/// How something is printed.
#[derive(Debug, Args)]
pub(super) struct Print {
    /// How it is printed; as text for people when not given.
    #[arg(short, long)]
    output: Option<Form>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Form {
    Wide,
    Json,
    Yaml,
    Name,
}

impl Print {
    pub(super) fn output(&self) -> Output {
        match self.output {
            None => Output::Text,
            Some(Form::Wide) => Output::Wide,
            Some(Form::Json) => Output::Json,
            Some(Form::Yaml) => Output::Yaml,
            Some(Form::Name) => Output::Name,
        }
    }
}

fn exact(duration: Duration) -> std::time::Duration {
    std::time::Duration::from_millis(duration.as_ms())
}

fn back(duration: Duration) -> SignedDuration {
    // Longer than there is a calendar for: everything.
    SignedDuration::from_millis(i64::try_from(duration.as_ms()).unwrap_or(i64::MAX).min(3_600_000 * 24 * 365 * 100))
}

/// For what is followed unless one says no.
#[derive(Debug, Args)]
pub(super) struct Followed {
    /// Follow it until it has ended; that is the default.
    #[arg(long)]
    wait: bool,
    /// Do not follow it.
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Follow it for so long at most, for instance 5m.
    #[arg(long, conflicts_with = "no_wait")]
    timeout: Option<Duration>,
}

impl Followed {
    fn wait(&self) -> Wait {
        Wait { wait: self.wait || !self.no_wait, timeout: self.timeout.map(exact) }
    }
}

/// For what is done at once, and known to the operator a moment later.
#[derive(Debug, Args)]
pub(super) struct Known {
    /// Wait until the operator knows.
    #[arg(long)]
    wait: bool,
    /// For so long at most.
    #[arg(long, default_value = "1m")]
    timeout: Duration,
}

impl Known {
    fn wait(&self) -> Wait {
        Wait { wait: self.wait, timeout: Some(exact(self.timeout)) }
    }
}

#[derive(Debug, Args)]
pub(super) struct Status {
    /// Name of the cluster; all of the namespace when not given.
    cluster: Option<String>,
    /// The clusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "cluster")]
    all_namespaces: bool,
    #[command(flatten)]
    print: Print,
}

impl From<Status> for status::Ask {
    fn from(asked: Status) -> Self {
        Self { cluster: asked.cluster, everywhere: asked.all_namespaces, output: asked.print.output() }
    }
}

#[derive(Debug, Args)]
pub(super) struct Switchover {
    /// Name of the cluster.
    cluster: String,
    /// The new primary; whom a failover would promote when not given.
    #[arg(long, value_name = "SERVER")]
    to: Option<String>,
    /// Only check whether it could be done now.
    #[arg(long)]
    dry_run: bool,
    /// Why, for people.
    #[arg(long)]
    reason: Option<String>,
    /// Longest time in which nobody can write, for instance 500ms; 3s when not given.
    #[arg(long, value_name = "DURATION")]
    max_write_block: Option<Duration>,
    /// Not before this time, for instance 2026-12-24T02:00:00+01:00.
    #[arg(long, value_name = "TIME")]
    not_before: Option<Timestamp>,
    #[command(flatten)]
    followed: Followed,
    #[command(flatten)]
    print: Print,
}

impl From<Switchover> for switchover::Ask {
    fn from(asked: Switchover) -> Self {
        Self {
            wait: asked.followed.wait(),
            output: asked.print.output(),
            cluster: asked.cluster,
            to: asked.to,
            dry_run: asked.dry_run,
            reason: asked.reason,
            max_write_block: asked.max_write_block,
            not_before: asked.not_before,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Failover {
    /// Name of the cluster.
    cluster: String,
    /// Why, for people.
    #[arg(long)]
    reason: String,
    /// The new primary; Baton chooses when not given.
    #[arg(long, value_name = "SERVER")]
    candidate: Option<String>,
    /// A server that is gone for good: nobody waits for it, and what it alone had acknowledged is lost. For several, say it again.
    #[arg(long, value_name = "SERVER")]
    gone: Vec<String>,
    /// Run no hook.
    #[arg(long)]
    skip_hooks: bool,
    /// Do not ask whether it is meant.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    followed: Followed,
    #[command(flatten)]
    print: Print,
}

impl From<Failover> for failover::Ask {
    fn from(asked: Failover) -> Self {
        Self {
            wait: asked.followed.wait(),
            output: asked.print.output(),
            cluster: asked.cluster,
            reason: asked.reason,
            candidate: asked.candidate,
            gone: asked.gone,
            skip_hooks: asked.skip_hooks,
            yes: asked.yes,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Pause {
    /// Name of the cluster.
    cluster: String,
    /// Why, for people.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    known: Known,
    #[command(flatten)]
    print: Print,
}

impl Pause {
    pub(super) fn into_ask(self, paused: bool) -> pause::Ask {
        let (wait, output) = (self.known.wait(), self.print.output());
        pause::Ask { cluster: self.cluster, paused, reason: self.reason, wait, output }
    }
}

#[derive(Debug, Args)]
pub(super) struct Maintenance {
    /// Name of the cluster.
    cluster: String,
    /// The server as host:port, or a host: each of its servers.
    server: String,
    /// For how long, for instance 2h.
    #[arg(long = "for", value_name = "DURATION", required_unless_present = "end", requires = "reason")]
    length: Option<Duration>,
    /// Why, for people.
    #[arg(long)]
    reason: Option<String>,
    /// End it now.
    #[arg(long, conflicts_with_all = ["length", "reason"])]
    end: bool,
    #[command(flatten)]
    known: Known,
    #[command(flatten)]
    print: Print,
}

impl From<Maintenance> for maintenance::Ask {
    fn from(asked: Maintenance) -> Self {
        Self {
            wait: asked.known.wait(),
            output: asked.print.output(),
            cluster: asked.cluster,
            server: asked.server,
            rest: asked.length.zip(asked.reason),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Ack {
    /// Name of a record, or of a cluster: all of its failovers.
    target: String,
    /// What else there is to say about it.
    #[arg(long)]
    comment: Option<String>,
    #[command(flatten)]
    known: Known,
    #[command(flatten)]
    print: Print,
}

impl From<Ack> for ack::Ask {
    fn from(asked: Ack) -> Self {
        let (wait, output) = (asked.known.wait(), asked.print.output());
        Self { target: asked.target, comment: asked.comment, wait, output }
    }
}
