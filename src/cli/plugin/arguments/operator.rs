//! Arguments of the `kubectl baton` commands that query the operator's pods or read their logs.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{OutputFlag, lookback};
use crate::{
    api::common::Duration,
    plugin::{logs, report, simulate, topology},
};

/// Flags that locate the operator's pods.
#[derive(Debug, Args)]
pub(in crate::cli::plugin) struct Operator {
    /// Namespace of the operator's pods. Default: search all namespaces.
    #[arg(long, value_name = "NAMESPACE")]
    operator_namespace: Option<String>,
    /// Label selector for the operator's pods.
    #[arg(
        long,
        value_name = "SELECTOR",
        default_value = "app.kubernetes.io/name=baton,app.kubernetes.io/component=operator"
    )]
    operator_selector: String,
}

impl From<Operator> for logs::Operator {
    fn from(flags: Operator) -> Self {
        Self { namespace: flags.operator_namespace, selector: flags.operator_selector }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli::plugin) struct Topology {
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

#[derive(Debug, Subcommand)]
pub(in crate::cli::plugin) enum Simulate {
    /// Predict the result if a server's mysqld died now: the detected problems, the promoted replica, why others are
    /// not chosen, and possible data loss.
    Kill(Kill),
}

#[derive(Debug, Args)]
pub(in crate::cli::plugin) struct Kill {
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
pub(in crate::cli::plugin) struct Logs {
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
pub(in crate::cli::plugin) struct Report {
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
