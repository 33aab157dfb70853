//! Arguments of the commands for the servers that Baton runs.

use std::{
    ffi::OsString,
    io::{self, IsTerminal},
};

use baton_api::v1alpha1::common::Duration;
use clap::Args;

use super::to_std;
use crate::{
    load::LoadArgs,
    sql::{Server, SqlArgs},
};

#[derive(Debug, Args)]
pub(in crate::cli) struct Sql {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Connect to a working replica instead of the primary.
    #[arg(long)]
    replica: bool,
    /// Connect to this instance instead of the primary, for example shop-2.
    #[arg(long, value_name = "NAME", conflicts_with = "replica")]
    instance: Option<String>,
    /// Arguments for the mysql client, for example: -- -e 'SELECT 1'
    #[arg(last = true, value_name = "MYSQL-ARGS")]
    mysql: Vec<OsString>,
}

impl From<Sql> for SqlArgs {
    fn from(args: Sql) -> Self {
        let unnamed = if args.replica { Server::Replica } else { Server::Primary };
        let server = args.instance.map_or(unnamed, Server::Instance);
        Self { cluster: args.cluster, server, terminal: io::stdin().is_terminal(), mysql: args.mysql }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Load {
    /// Name of the MysqlCluster.
    cluster: String,
    /// The dump, which may be compressed with gzip or zstd. Default: standard input.
    file: Option<std::path::PathBuf>,
    /// Database for a dump that names none. It is created if it does not exist.
    #[arg(short = 'D', long, value_name = "NAME")]
    database: Option<String>,
    /// Stop waiting for a replica after this time. It keeps applying the dump.
    #[arg(long, default_value = "1h")]
    timeout: Duration,
}

impl From<Load> for LoadArgs {
    fn from(args: Load) -> Self {
        Self { cluster: args.cluster, file: args.file, database: args.database, timeout: to_std(args.timeout) }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Rollout {
    /// Name of the MysqlCluster.
    pub cluster: String,
    /// Stop waiting after this time. The rollout continues.
    #[arg(long, default_value = "1h")]
    timeout: Duration,
}

impl Rollout {
    pub(in crate::cli) fn timeout(&self) -> std::time::Duration {
        to_std(self.timeout)
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Restart {
    #[command(flatten)]
    pub rollout: Rollout,
    /// Return as soon as the restart is requested.
    #[arg(long, conflicts_with = "timeout")]
    pub no_wait: bool,
}
