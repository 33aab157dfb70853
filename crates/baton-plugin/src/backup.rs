//! `kubectl baton backup`, which makes a backup, tests a restore or restores a table, and prints the progress, and the
//! commands that read the repository.

use std::process::Command;

use baton_api::v1alpha1::{
    MysqlBackup, MysqlBackupSpec, MysqlCluster,
    mysql_backup::{BackupPhase, RestoreOnly, TestResult, TestTarget, Verify},
    mysql_cluster::{Backup, backup::archiver_name},
};
use kube::{ResourceExt, api::DeleteParams};

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Target, Wait,
    follow::{Progress, follow_created, pickup_warning},
    session::{POST, api_call},
    sql,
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
    /// The moment whose restore is tested in place of making a backup.
    pub test_only: Option<TestTarget>,
    /// The table or database that is restored in place of making a backup.
    pub restore_only: Option<RestoreOnly>,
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
    let mut spec = MysqlBackupSpec::new(args.cluster.clone());
    spec.verify = if args.test { Verify::Restore } else { Verify::Start };
    spec.keep = args.keep;
    (spec.test_only, spec.restore_only) = (args.test_only.clone(), args.restore_only.clone());
    let what = match (&spec.test_only, &spec.restore_only) {
        (Some(_), _) => "test",
        (_, Some(_)) => "restore",
        _ => "backup",
    };
    let mut object = MysqlBackup::new("", spec);
    (object.metadata.name, object.metadata.generate_name) = (None, Some(format!("{}-{what}-", args.cluster)));
    let (access, now) = (session.access.clone(), session.terminal.now);
    let created = api_call("create the MysqlBackup", access.api().create(&POST, &object)).await?;
    let name = created.name_any();
    if created.spec.restore_only != args.restore_only {
        let (api, params) = (access.api::<MysqlBackup>(), DeleteParams::default());
        api_call("delete the MysqlBackup", api.delete(&name, &params)).await?;
        return Err(PluginError::Usage(
            "the installed CRDs do not know this kind of restore; upgrade Baton".to_owned(),
        ));
    }
    let hint = format!("the {what} continues; check it with `kubectl -n {} get mysqlbackup {name}`", access.namespace);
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
        // An operator of an earlier release has made a backup instead.
        BackupPhase::Succeeded if backup.spec.restore_only.is_some() && !status.test_only => {
            Some(CommandOutcome::Failed)
        }
        BackupPhase::Succeeded if status.test.as_ref().is_none_or(|test| test.result == TestResult::Passed) => {
            Some(CommandOutcome::Done)
        }
        _ => Some(CommandOutcome::Failed),
    };
    Progress { lines, ended }
}

/// Builds the command that runs `baton repository` in the archiver's pod, which can reach the repository and has its key.
pub(crate) async fn repository_command(
    access: &Access,
    target: &Target,
    cluster: &str,
    arguments: Vec<String>,
) -> Result<Command, PluginError> {
    repository(&access.get(cluster).await?)?;
    let mut kubectl = sql::exec(access, target);
    kubectl.arg(format!("deployment/{}", archiver_name(cluster))).args(["-c", "archiver", "--", "/usr/bin/baton"]);
    kubectl.arg("repository").args(arguments);
    Ok(kubectl)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tests::now;

    #[test]
    fn restore_of_a_table_prints_its_warning_and_succeeds() {
        let message = "restored app.orders; warning: the archive may lack changes after 2026-01-01T00:00:00Z";
        let backup = json!({
            "metadata": { "name": "shop-1" },
            "spec": { "clusterName": "shop", "restoreOnly": { "database": "app", "into": "restored" } },
            "status": { "phase": "Succeeded", "message": message, "testOnly": true },
        });
        let expected = Progress { lines: vec![format!("Succeeded: {message}")], ended: Some(CommandOutcome::Done) };
        assert_eq!(progress(&serde_json::from_value(backup).unwrap(), now()), expected);
    }
}
