//! Subcommands and arguments of `kubectl baton`.

mod backups;
mod hooks;
mod instances;
mod operator;
mod standby;

use clap::{Args, Subcommand, ValueEnum};
use jiff::{SignedDuration, Timestamp};

pub(super) use self::operator::Simulate;
use baton_api::v1alpha1::common::Duration;

use self::{
    backups::{Backup, Repository, Restore, RestoreTable, TestRestore},
    instances::{Load, Restart, Rollout, Sql},
    operator::{Logs, Recover, Report, Topology},
    standby::{CheckImport, Promote, Recopy, Side},
};
use crate::{Output, Wait, ack, failover, maintenance, pause, status, switchover};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// List the clusters of a namespace, or show one cluster's conditions, servers, instances and problems.
    Status(Status),
    /// Show the replication tree, with each server's current lag and its missing and errant transactions.
    Topology(Topology),
    /// Explain whether Baton would fail over now, what blocks a failover, and how the last one went.
    Explain {
        /// Name of the MysqlCluster.
        cluster: String,
        #[command(flatten)]
        print: OutputFlag,
    },
    /// Predict how Baton would react to a failure, without changing anything.
    #[command(subcommand)]
    Simulate(Simulate),
    /// List the problems that endanger failover or durability, with the statements that fix them.
    ///
    /// Exits with 1 if there are any, or if no operator runs.
    Doctor {
        /// Name of the MysqlCluster. Default: all clusters in the namespace.
        cluster: Option<String>,
        #[command(flatten)]
        print: OutputFlag,
    },
    /// Move the primary role from a healthy primary to a replica.
    ///
    /// Rolls back if it fails before the promotion.
    Switchover(Switchover),
    /// Force a failover from an unhealthy primary. For a healthy primary, use switchover.
    Failover(Failover),
    /// Resolve a blocked or refused failover, or a split brain.
    ///
    /// Compares the servers, proposes a primary, names what would be lost, and promotes that server after confirmation.
    Recover(Recover),
    /// Open a mysql session on the primary, or on another server that Baton runs.
    ///
    /// Requires kubectl.
    Sql(Sql),
    /// Load a dump from mysqldump or mariadb-dump into all instances, and print what was changed.
    ///
    /// Requires kubectl.
    Load(Load),
    /// Forward a local port to the primary, also after a failover, until Ctrl-C.
    ///
    /// Requires kubectl.
    PortForward {
        /// Name of the MysqlCluster.
        cluster: String,
        /// Port to listen on, on the loopback interface.
        #[arg(default_value_t = 3306, value_parser = clap::value_parser!(u16).range(1..))]
        local_port: u16,
    },
    /// Print the progress of creating, scaling or updating the instances, until they match the spec.
    Rollout(Rollout),
    /// Restart the instances one at a time, with one switchover, and print the progress.
    Restart(Restart),
    /// Print the obstacles, differences and expected duration of an import.
    ///
    /// Create the cluster with spec.import.dryRun to get them before any row is read.
    CheckImport(CheckImport),
    /// Make a standby or an import writable, once its source has stopped its writes.
    Promote(Promote),
    /// Stop the writes of the primary side, and make it the standby of the other side.
    Demote(Side),
    /// Replace the instances of a standby or an import with a new copy of its source.
    Recopy(Recopy),
    /// Request new passwords for the accounts that Baton generated.
    RotatePasswords {
        /// Name of the MysqlCluster.
        cluster: String,
    },
    /// Make a backup now, and print its progress.
    Backup(Backup),
    /// Create a new cluster from a cluster's backups, and print the progress.
    Restore(Restore),
    /// Find the archived transactions that dropped or truncated a table, newest first.
    ///
    /// Requires kubectl.
    FindDrop {
        /// Name of the MysqlCluster.
        cluster: String,
        #[command(flatten)]
        search: crate::cli::search::Drops,
    },
    /// Find the archived transactions that changed a table, with their row counts, newest first.
    ///
    /// Requires kubectl.
    FindChanges {
        /// Name of the MysqlCluster.
        cluster: String,
        #[command(flatten)]
        search: crate::cli::search::Changes,
    },
    /// Bring a table or a database back into the running cluster, and print the progress.
    ///
    /// It overwrites nothing, and goes on if you close the terminal.
    RestoreTable(RestoreTable),
    /// Test the restore of a backup or a time in a Job, and print the progress.
    TestRestore(TestRestore),
    /// List, verify or delete what a cluster's repository holds.
    ///
    /// Requires kubectl.
    Repository {
        /// Name of the MysqlCluster.
        cluster: String,
        #[command(subcommand)]
        command: Repository,
    },
    /// Suspend all automatic actions for a cluster, including failover.
    Pause(Pause),
    /// Resume automatic actions for a paused cluster.
    Resume(Pause),
    /// Start or end maintenance of a server.
    ///
    /// Baton does not promote, repair or automatically fail over a server under maintenance.
    Maintenance(Maintenance),
    /// Acknowledge failovers, which ends the cooldown that blocks the next automatic failover.
    Ack(Ack),
    /// Test a cluster's hooks, or run failed ones again.
    #[command(subcommand)]
    Hooks(hooks::Hooks),
    /// List a cluster's failovers and switchovers, newest first, or show the timeline of one.
    History {
        /// Name of a MysqlCluster or a MysqlFailover. If both exist, use myc/NAME or myf/NAME.
        target: String,
        #[command(flatten)]
        print: OutputFlag,
    },
    /// Print the logs of the operator and its Jobs for a cluster or a failover.
    Logs(Logs),
    /// Collect a cluster's resources, Events and logs in a support bundle, with secrets redacted.
    Report(Report),
    /// Print a shell completion script for `kubectl-baton`.
    ///
    /// For `kubectl baton <TAB>`, link this program as `kubectl_complete-baton` in a directory of PATH instead.
    Completion {
        /// Shell to generate the script for.
        shell: clap_complete::Shell,
    },
}

/// The `--output` flag.
#[derive(Debug, Args)]
pub(super) struct OutputFlag {
    /// Output format. Default: human-readable text.
    #[arg(short, long)]
    output: Option<Format>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Wide,
    Json,
    Yaml,
    Name,
}

impl OutputFlag {
    pub(super) fn output(&self) -> Output {
        match self.output {
            None => Output::Text,
            Some(Format::Wide) => Output::Wide,
            Some(Format::Json) => Output::Json,
            Some(Format::Yaml) => Output::Yaml,
            Some(Format::Name) => Output::Name,
        }
    }
}

fn to_std(duration: Duration) -> std::time::Duration {
    std::time::Duration::from_millis(duration.as_ms())
}

fn lookback(duration: Duration) -> SignedDuration {
    // Cap the duration at 100 years, so that subtracting it from the current time cannot overflow. That still covers
    // all logs.
    SignedDuration::from_millis(i64::try_from(duration.as_ms()).unwrap_or(i64::MAX).min(3_600_000 * 24 * 365 * 100))
}

/// Wait flags of the commands that follow the progress by default.
#[derive(Debug, Args)]
pub(super) struct FollowFlags {
    /// Print the progress until the request has finished. This is the default.
    #[arg(long)]
    wait: bool,
    /// Return as soon as the request is created.
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Stop waiting after this time, for example 5m. The request is not canceled. Default: no limit.
    #[arg(long, conflicts_with = "no_wait")]
    timeout: Option<Duration>,
}

impl FollowFlags {
    fn wait(&self) -> Wait {
        Wait { wait: self.wait || !self.no_wait, timeout: self.timeout.map(to_std) }
    }
}

/// Wait flags of the commands that only update an object and by default return before the operator has observed the
/// update.
#[derive(Debug, Args)]
pub(super) struct WaitFlags {
    /// Wait until the operator has observed the change.
    #[arg(long)]
    wait: bool,
    /// Time limit for --wait.
    #[arg(long, default_value = "1m")]
    timeout: Duration,
}

impl WaitFlags {
    fn wait(&self) -> Wait {
        Wait { wait: self.wait, timeout: Some(to_std(self.timeout)) }
    }
}

#[derive(Debug, Args)]
pub(super) struct Status {
    /// Name of the MysqlCluster. Default: all clusters in the namespace.
    cluster: Option<String>,
    /// List the clusters of all namespaces.
    #[arg(short = 'A', long, conflicts_with = "cluster")]
    all_namespaces: bool,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Status> for status::StatusArgs {
    fn from(args: Status) -> Self {
        Self { cluster: args.cluster, everywhere: args.all_namespaces, output: args.print.output() }
    }
}

#[derive(Debug, Args)]
pub(super) struct Switchover {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Primary to replace, as a pod name, host or host:port. The request is refused if another server is the primary.
    #[arg(long, value_name = "SERVER")]
    from: Option<String>,
    /// Server to promote, as a pod name, host or host:port. Default: the replica that a failover would promote.
    #[arg(long, value_name = "SERVER")]
    to: Option<String>,
    /// Only run the checks, without changing any server.
    #[arg(long)]
    dry_run: bool,
    /// Reason to record for the switchover.
    #[arg(long)]
    reason: Option<String>,
    /// Maximum time for which writes may be blocked before Baton rolls back, for example 500ms. Default: 3s.
    #[arg(long, value_name = "DURATION")]
    max_write_block: Option<Duration>,
    /// Earliest start time in RFC 3339 format, for example 2026-12-24T02:00:00+01:00.
    #[arg(long, value_name = "TIME", value_parser = crate::cli::time::parse)]
    not_before: Option<Timestamp>,
    #[command(flatten)]
    progress: FollowFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Switchover> for switchover::SwitchoverArgs {
    fn from(args: Switchover) -> Self {
        Self {
            wait: args.progress.wait(),
            output: args.print.output(),
            cluster: args.cluster,
            from: args.from,
            to: args.to,
            dry_run: args.dry_run,
            reason: args.reason,
            max_write_block: args.max_write_block,
            not_before: args.not_before,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Failover {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Reason to record for the failover.
    #[arg(long)]
    reason: String,
    /// Primary to replace, as a pod name, host or host:port. The request is refused if another server is the primary.
    #[arg(long, value_name = "SERVER")]
    from: Option<String>,
    /// Server to promote, as a pod name, host or host:port. Default: Baton chooses.
    #[arg(long, value_name = "SERVER")]
    candidate: Option<String>,
    /// Declare a server permanently lost, so that the failover does not wait for it. Confirmed commits that only this
    /// server had are lost. Repeat the flag for several servers.
    #[arg(long, value_name = "SERVER")]
    gone: Vec<String>,
    /// Do not run any hooks.
    #[arg(long)]
    skip_hooks: bool,
    /// Skip the confirmation prompt.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    progress: FollowFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Failover> for failover::FailoverArgs {
    fn from(args: Failover) -> Self {
        Self {
            wait: args.progress.wait(),
            output: args.print.output(),
            cluster: args.cluster,
            reason: args.reason,
            from: args.from,
            candidate: args.candidate,
            gone: args.gone,
            skip_hooks: args.skip_hooks,
            yes: args.yes,
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Pause {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Reason to record in the cluster's pause annotation.
    #[arg(long)]
    reason: Option<String>,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl Pause {
    pub(super) fn into_args(self, paused: bool) -> pause::PauseArgs {
        let (wait, output) = (self.waiting.wait(), self.print.output());
        pause::PauseArgs { cluster: self.cluster, paused, reason: self.reason, wait, output }
    }
}

#[derive(Debug, Args)]
pub(super) struct Maintenance {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Server as a pod name or host:port. A host without a port means all servers on that host. A pod name stands for
    /// the pod's current address.
    server: String,
    /// Duration of the maintenance, for example 2h. Requires --reason.
    #[arg(long = "for", value_name = "DURATION", required_unless_present = "end", requires = "reason")]
    length: Option<Duration>,
    /// Reason to record for the maintenance.
    #[arg(long)]
    reason: Option<String>,
    /// End the server's maintenance now, including downtimes set through the orchestrator-compatible API.
    #[arg(long, conflicts_with_all = ["length", "reason"])]
    end: bool,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Maintenance> for maintenance::MaintenanceArgs {
    fn from(args: Maintenance) -> Self {
        Self {
            wait: args.waiting.wait(),
            output: args.print.output(),
            cluster: args.cluster,
            server: args.server,
            rest: args.length.zip(args.reason),
        }
    }
}

#[derive(Debug, Args)]
pub(super) struct Ack {
    /// Name of a MysqlFailover, or of a MysqlCluster to acknowledge all its failovers.
    target: String,
    /// Comment to record with the acknowledgment.
    #[arg(long)]
    comment: Option<String>,
    #[command(flatten)]
    waiting: WaitFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Ack> for ack::AckArgs {
    fn from(args: Ack) -> Self {
        let (wait, output) = (args.waiting.wait(), args.print.output());
        Self { target: args.target, comment: args.comment, wait, output }
    }
}
