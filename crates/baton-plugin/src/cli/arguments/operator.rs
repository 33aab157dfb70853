//! Arguments of the `kubectl baton` commands that query the operator's pods or read their logs.

use std::path::PathBuf;

use baton_api::v1alpha1::common::Duration;
use clap::{Args, Subcommand};

use super::{FollowFlags, OutputFlag, lookback};
use crate::{logs, recover, report, simulate, topology};

/// Flags that locate the operator's pods.
#[derive(Debug, Args)]
pub(in crate::cli) struct Operator {
    /// Namespace of the operator's pods. Default: search all namespaces.
    #[arg(long, value_name = "NAMESPACE")]
    operator_namespace: Option<String>,
    /// Label selector for the operator's pods.
    #[arg(
        long,
        value_name = "SELECTOR",
        default_value = crate::presence::SELECTOR
    )]
    operator_selector: String,
}

impl From<Operator> for logs::Operator {
    fn from(flags: Operator) -> Self {
        Self { namespace: flags.operator_namespace, selector: flags.operator_selector }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Topology {
    /// Name of the MysqlCluster.
    cluster: String,
    #[command(flatten)]
    operator: Operator,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Topology> for topology::TopologyArgs {
    fn from(args: Topology) -> Self {
        Self { cluster: args.cluster, operator: args.operator.into(), output: args.print.output() }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Recover {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Server to promote, as a pod name, host or host:port. Default: the server that loses the fewest transactions.
    #[arg(long, value_name = "SERVER")]
    to: Option<String>,
    /// Declare an unreachable server permanently lost. If it still runs, two servers can confirm writes. Repeat the
    /// flag for several servers.
    #[arg(long, value_name = "SERVER")]
    gone: Vec<String>,
    /// Only print the comparison and the proposal.
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt, provided that nothing beyond this GTID set is lost. '' accepts no loss.
    #[arg(long, value_name = "GTIDS")]
    accept_loss: Option<String>,
    /// Skip the confirmation prompt, and accept whatever loss the proposal names.
    #[arg(short, long, conflicts_with = "accept_loss")]
    yes: bool,
    /// Reason to record for the recovery.
    #[arg(long, default_value = "guided recovery", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    reason: String,
    /// Do not run any hooks.
    #[arg(long)]
    skip_hooks: bool,
    #[command(flatten)]
    operator: Operator,
    #[command(flatten)]
    progress: FollowFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Recover> for recover::RecoverArgs {
    fn from(args: Recover) -> Self {
        Self {
            wait: args.progress.wait(),
            output: args.print.output(),
            operator: args.operator.into(),
            cluster: args.cluster,
            to: args.to,
            gone: args.gone,
            accept_loss: args.accept_loss,
            yes: args.yes,
            dry_run: args.dry_run,
            reason: args.reason,
            skip_hooks: args.skip_hooks,
        }
    }
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Simulate {
    /// Predict the result if a server's mysqld died now: the detected problems, the promoted replica, why others are
    /// not chosen, and possible data loss.
    Kill(Kill),
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Kill {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Server as a pod name or host:port. The port can be omitted if the host has only one server.
    server: String,
    #[command(flatten)]
    operator: Operator,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Kill> for simulate::SimulateArgs {
    fn from(args: Kill) -> Self {
        let (operator, output) = (args.operator.into(), args.print.output());
        Self { cluster: args.cluster, server: args.server, operator, output }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Logs {
    /// Name of a MysqlCluster or a MysqlFailover. For a failover, the logs begin one minute before its start.
    target: String,
    /// Keep printing new log lines.
    #[arg(short, long)]
    follow: bool,
    /// Maximum age of the log lines. Ignored for a MysqlFailover.
    #[arg(long, default_value = "1h")]
    since: Duration,
    #[command(flatten)]
    operator: Operator,
}

impl From<Logs> for logs::LogsArgs {
    fn from(args: Logs) -> Self {
        Self { target: args.target, operator: args.operator.into(), since: lookback(args.since), follow: args.follow }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Report {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Replace host names and IP addresses with placeholders that are consistent across the bundle.
    #[arg(long)]
    anonymise: bool,
    /// Output path, which must not exist yet: a .tar.gz file or a directory. Default: baton-report-CLUSTER-TIME.tar.gz
    /// in the current directory.
    #[arg(long, value_name = "PATH")]
    to: Option<PathBuf>,
    /// Maximum age of the log lines to include.
    #[arg(long, default_value = "24h")]
    since: Duration,
    #[command(flatten)]
    operator: Operator,
}

impl From<Report> for report::ReportArgs {
    fn from(args: Report) -> Self {
        Self {
            cluster: args.cluster,
            operator: args.operator.into(),
            since: lookback(args.since),
            anonymise: args.anonymise,
            to: args.to,
        }
    }
}
