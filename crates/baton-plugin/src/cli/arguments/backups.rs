//! Arguments of the commands for backups and restores.

use baton_api::v1alpha1::{
    mysql_backup::{RestoreOnly, TestTarget},
    mysql_cluster::backup::RestoreTarget,
};
use clap::{Args, Subcommand};
use jiff::Timestamp;

use super::{FollowFlags, OutputFlag};
use crate::{backup::BackupArgs, restore::RestoreArgs};

#[derive(Debug, Args)]
pub(in crate::cli) struct Backup {
    /// Name of the MysqlCluster.
    cluster: String,
    /// Also restore the backup, check its tables, and compare it with the backup before and the archive.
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
        Self {
            cluster: args.cluster,
            test: args.test,
            keep: args.keep,
            test_only: None,
            restore_only: None,
            wait,
            output,
        }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct Restore {
    /// Name of the MysqlCluster whose backups are restored. It is not changed.
    cluster: String,
    /// Name of the new MysqlCluster.
    new_name: String,
    #[command(flatten)]
    moment: Moment,
    /// Leave out these transactions, for example one that cannot be replayed.
    #[arg(long, value_name = "GTIDS")]
    skip_gtids: Option<String>,
    /// Restore although the status does not promise the exact data.
    #[arg(long)]
    inexact: bool,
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
        let to = RestoreTarget::from(args.moment);
        Self {
            source: args.cluster,
            name: args.new_name,
            to: Some(to).filter(|to| *to != RestoreTarget::default()),
            skip_gtids: args.skip_gtids,
            inexact: args.inexact,
            count: args.count,
            size: args.size,
            dry_run: args.dry_run,
            wait: args.follow.wait(),
        }
    }
}

#[derive(Debug, Args)]
struct Moment {
    /// Restore to this time, for example 2027-01-05T09:30:00Z. Default: the end of the archive.
    #[arg(long, group = "to", value_parser = crate::cli::time::parse)]
    time: Option<Timestamp>,
    /// Restore to just before this transaction, as find-drop and find-changes print it.
    #[arg(long, group = "to", value_name = "GTID")]
    before_gtid: Option<String>,
    /// Restore this backup, without the archive.
    #[arg(long, group = "to", value_name = "ID")]
    backup: Option<String>,
}

impl From<Moment> for RestoreTarget {
    fn from(Moment { time, before_gtid, backup }: Moment) -> Self {
        Self { time: time.map(|time| time.to_string()), before_gtid, backup }
    }
}

impl From<Moment> for TestTarget {
    fn from(moment: Moment) -> Self {
        let RestoreTarget { time, before_gtid, backup } = moment.into();
        Self { time, before_gtid, backup }
    }
}

#[derive(Debug, Args)]
pub(in crate::cli) struct TestRestore {
    /// Name of the MysqlCluster.
    cluster: String,
    #[command(flatten)]
    moment: Moment,
    #[command(flatten)]
    follow: FollowFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<TestRestore> for BackupArgs {
    fn from(args: TestRestore) -> Self {
        let (wait, output) = (args.follow.wait(), args.print.output());
        let test_only = Some(args.moment.into());
        Self { cluster: args.cluster, test: false, keep: false, test_only, restore_only: None, wait, output }
    }
}

#[derive(Debug, Args)]
#[command(mut_arg("time", |time| time.help("Restore to this time, for example 2027-01-05T09:30:00Z. Default: just before the last drop or truncation")))]
pub(in crate::cli) struct RestoreTable {
    /// Name of the MysqlCluster.
    cluster: String,
    /// DATABASE.TABLE, or DATABASE for all its tables. Put the name of a database with a dot in backquotes.
    name: String,
    /// Database that gets the tables. Default: DATABASE_restored, or DATABASE with --replace.
    #[arg(long, value_name = "DATABASE")]
    into: Option<String>,
    /// Put the tables in the place of those that are in use, with their foreign keys and triggers.
    #[arg(long)]
    replace: bool,
    /// Database that keeps the replaced tables until you drop them. Default: DATABASE_replaced.
    #[arg(long, value_name = "DATABASE", requires = "replace")]
    keep_replaced_in: Option<String>,
    #[command(flatten)]
    moment: Moment,
    #[command(flatten)]
    follow: FollowFlags,
    #[command(flatten)]
    print: OutputFlag,
}

impl From<RestoreTable> for BackupArgs {
    fn from(args: RestoreTable) -> Self {
        let (database, table) = split_name(&args.name);
        let restore_only = Some(RestoreOnly {
            database: database.to_owned(),
            table: table.map(str::to_owned),
            into: args
                .into
                .unwrap_or_else(|| if args.replace { database.to_owned() } else { format!("{database}_restored") }),
            keep_replaced_in: args.keep_replaced_in.or_else(|| args.replace.then(|| format!("{database}_replaced"))),
            to: Some(args.moment.into()).filter(|to| *to != TestTarget::default()),
        });
        let (wait, output) = (args.follow.wait(), args.print.output());
        Self { cluster: args.cluster, test: false, keep: false, test_only: None, restore_only, wait, output }
    }
}

/// Splits `DATABASE.TABLE` at the first dot that is not in backquotes.
fn split_name(name: &str) -> (&str, Option<&str>) {
    let quoted = name.strip_prefix('`').and_then(|rest| rest.split_once('`'));
    let (database, table) = match quoted {
        Some((database, rest)) => (database, Some(rest.trim_start_matches('.')).filter(|it| !it.is_empty())),
        None => name.split_once('.').map_or((name, None), |(database, table)| (database, Some(table))),
    };
    (database, table.map(|table| table.trim_matches('`')))
}

/// The commands that run `baton repository` in the archiver's pod.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Repository {
    /// List the histories with their backups, and the times to which each can be restored.
    List,
    /// Read every object of a history, and compare it with its hash. The exit code is 1 if any is damaged.
    Verify {
        /// ID of the history. Default: that of the cluster.
        #[arg(long)]
        history: Option<String>,
    },
    /// Delete a backup, or with --history alone a whole history. Without --yes, only print what would be deleted.
    Delete {
        /// ID of the backup.
        #[arg(long, required_unless_present = "history")]
        backup: Option<String>,
        /// ID of the history. Default: that of the cluster.
        #[arg(long)]
        history: Option<String>,
        /// Delete it.
        #[arg(long)]
        yes: bool,
    },
}

impl Repository {
    /// Returns the arguments of `baton repository`.
    pub(in crate::cli) fn arguments(self) -> Vec<String> {
        let (command, history, backup, yes) = match self {
            Self::List => ("list", None, None, false),
            Self::Verify { history } => ("verify", history, None, false),
            Self::Delete { backup, history, yes } => ("delete", history, backup, yes),
        };
        let flags = [
            history.map(|id| format!("--history={id}")),
            backup.map(|id| format!("--backup={id}")),
            yes.then(|| "--yes".to_owned()),
        ];
        [command.to_owned()].into_iter().chain(flags.into_iter().flatten()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replace_restores_under_the_own_name_and_keeps_the_replaced_tables() {
        let databases = |flags: &[&str]| {
            let words = ["restore-table", "shop", "app.orders"].iter().chain(flags);
            let matches =
                RestoreTable::augment_args(clap::Command::new("restore-table")).try_get_matches_from(words).ok()?;
            let args: RestoreTable = clap::FromArgMatches::from_arg_matches(&matches).unwrap();
            BackupArgs::from(args).restore_only.map(|it| format!("{} {:?}", it.into, it.keep_replaced_in))
        };
        assert_eq!(databases(&[]).unwrap(), "app_restored None");
        assert_eq!(databases(&["--replace"]).unwrap(), r#"app Some("app_replaced")"#);
        assert_eq!(databases(&["--replace", "--keep-replaced-in=old"]).unwrap(), r#"app Some("old")"#);
        assert_eq!(databases(&["--keep-replaced-in=old"]), None);
    }

    #[test]
    fn backquotes_keep_a_dot_in_the_name_of_a_database() {
        let split = ["a", "a.b.c", "`a.b`", "`a.b`.c", "`a`.`b`"].map(split_name);
        assert_eq!(split, [("a", None), ("a", Some("b.c")), ("a.b", None), ("a.b", Some("c")), ("a", Some("b"))]);
    }
}
