//! `kubectl baton backup`, which makes a backup and prints its progress, and `kubectl baton find-drop`.

use std::process::Command;

use kube::{ResourceExt, api::PostParams};

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Target, Wait,
    follow::{Progress, follow_created, pickup_warning},
    session::{MANAGER, api_call},
    sql,
};
use crate::api::{
    MysqlBackup, MysqlBackupSpec, MysqlCluster,
    mysql_backup::{BackupPhase, TestResult, Verify, timeout},
    mysql_cluster::{Backup, backup::archiver_name},
};

/// Arguments of `backup`.
#[derive(Debug, Clone)]
pub(crate) struct BackupArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Whether the backup is also a restore test.
    pub test: bool,
    /// Whether retention must keep the backup.
    pub keep: bool,
    /// Whether and how long to print the progress.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Returns `spec.backup`, or an error that says how to get one.
pub(super) fn repository(cluster: &MysqlCluster) -> Result<&Backup, PluginError> {
    let missing = || format!("{} has no spec.backup; add one that names a bucket", cluster.name_any());
    cluster.spec.backup.as_ref().ok_or_else(|| PluginError::Usage(missing()))
}

/// Creates a `MysqlBackup`, and follows it.
pub(crate) async fn run(session: &mut Session, args: &BackupArgs) -> Result<CommandOutcome, PluginError> {
    repository(&session.access.get(&args.cluster).await?)?;
    let verify = if args.test { Verify::Restore } else { Verify::Start };
    let spec = MysqlBackupSpec { cluster_name: args.cluster.clone(), verify, keep: args.keep, timeout: timeout() };
    let mut object = MysqlBackup::new("", spec);
    (object.metadata.name, object.metadata.generate_name) = (None, Some(format!("{}-backup-", args.cluster)));
    let (access, now) = (session.access.clone(), session.terminal.now);
    let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let created = api_call("create the MysqlBackup", access.api::<MysqlBackup>().create(&params, &object)).await?;
    let name = created.name_any();
    let hint = format!("the backup continues; check it with `kubectl -n {} get mysqlbackup {name}`", access.namespace);
    let poll = || async { Ok(progress(&access.get(&name).await?, now())) };
    follow_created(session, &created, (args.wait, args.output), &hint, poll).await
}

fn progress(backup: &MysqlBackup, now: jiff::Timestamp) -> Progress {
    let Some(status) = &backup.status else {
        let warning = pickup_warning(backup.creation_timestamp().map(|time| time.0), now);
        return Progress { lines: warning.into_iter().collect(), ended: None };
    };
    let mut lines = vec![format!("{:?}: {}", status.phase, status.message)];
    lines.extend(status.test.as_ref().map(|test| format!("restore test {:?}: {}", test.result, test.message)));
    let ended = match status.phase {
        BackupPhase::Pending | BackupPhase::Running => None,
        BackupPhase::Succeeded if status.test.as_ref().is_none_or(|test| test.result == TestResult::Passed) => {
            Some(CommandOutcome::Done)
        }
        _ => Some(CommandOutcome::Failed),
    };
    Progress { lines, ended }
}

/// Builds the command that searches the archive in the archiver's pod, which can reach the repository and has its key.
pub(crate) async fn find_drop(
    access: &Access,
    target: &Target,
    cluster: &str,
    (name, limit): (Option<&str>, usize),
) -> Result<Command, PluginError> {
    repository(&access.get(cluster).await?)?;
    let mut kubectl = sql::exec(access, target);
    kubectl.arg(format!("deployment/{}", archiver_name(cluster))).args(["-c", "archiver", "--", "/usr/bin/baton"]);
    kubectl.args(["repository", "find-drop", &format!("--limit={limit}"), "--"]).args(name);
    Ok(kubectl)
}
