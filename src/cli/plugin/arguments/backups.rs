//! Arguments of the commands for backups and restores.

use clap::Args;
use jiff::Timestamp;

use super::{FollowFlags, OutputFlag};
use crate::{
    api::mysql_cluster::backup::RestoreTarget,
    plugin::{backup::BackupArgs, restore::RestoreArgs},
};

#[derive(Debug, Args)]
pub(in crate::cli::plugin) struct Backup {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Also restore the backup, check all its tables and replay the archive.
    #[arg(long)]
    test: bool,
    /// Exempt the backup from retention.
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    follow: FollowFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<Backup> for BackupArgs {
    fn from(args: Backup) -> Self {
        let (wait, output) = (args.follow.wait(), args.print.output());
        Self { cluster: args.cluster, test: args.test, keep: args.keep, wait, output }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli::plugin) struct Restore {
    /// Name of the MysqlCluster whose backups are restored. It is not changed.
    cluster: String,
    /// Name of the new MysqlCluster.
    new_name: String,
    /// Restore to this time, for example 2027-01-05T09:30:00Z. Default: the end of the archive.
    #[arg(long, group = "to", value_parser = super::time::parse)]
    time: Option<Timestamp>,
    /// Restore to just before this transaction, as find-drop prints it.
    #[arg(long, group = "to", value_name = "GTID")]
    before_gtid: Option<String>,
    /// Restore this backup, without the archive.
    #[arg(long, group = "to", value_name = "ID")]
    backup: Option<String>,
    /// Number of instances. Default: that of the cluster.
    #[arg(long)]
    count: Option<u32>,
    /// Size of each volume. Default: that of the cluster's instances.
    #[arg(long)]
    size: Option<String>,
    /// Print the manifest of the new cluster, and create nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    follow: FollowFlags,
}

impl From<Restore> for RestoreArgs {
    fn from(args: Restore) -> Self {
        let time = args.time.map(|time| time.to_string());
        let to = RestoreTarget { time, before_gtid: args.before_gtid, backup: args.backup };
        Self {
            source: args.cluster,
            name: args.new_name,
            to: Some(to).filter(|to| *to != RestoreTarget::default()),
            count: args.count,
            size: args.size,
            dry_run: args.dry_run,
            wait: args.follow.wait(),
        }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli::plugin) struct FindDrop {
    /// Name of the MysqlCluster.
    pub cluster: String,
    /// DATABASE.TABLE, or the name of a table or database. Default: any.
    pub name: Option<String>,
    /// Maximum number of transactions to print.
    #[arg(long, default_value_t = 5)]
    pub limit: usize,
}
