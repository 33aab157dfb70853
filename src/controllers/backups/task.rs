//! The work that a `MysqlBackup` asks of its Job.

use serde_json::json;

use crate::{
    backup::{plan::Target, protocol::PartialRestore},
    controllers::model::repository,
    v1alpha1::{MysqlBackupSpec, mysql_backup::TestTarget, mysql_cluster::backup::RestoreTarget},
};

#[derive(Debug, PartialEq)]
pub(super) enum Task {
    Backup,
    Test(Target),
    Restore(PartialRestore),
}

fn target(to: TestTarget, field: &str) -> Result<Target, String> {
    repository::target(&RestoreTarget { time: to.time, before_gtid: to.before_gtid, backup: to.backup })
        .map_err(|why| format!("spec.{field} is invalid: {why}"))
}

impl Task {
    pub(super) fn of(spec: &MysqlBackupSpec) -> Result<Self, String> {
        Ok(match (spec.restore_only.clone(), spec.test_only.clone()) {
            (Some(part), _) => Self::Restore(PartialRestore {
                target: part.to.map(|to| target(to, "restoreOnly.to")).transpose()?,
                database: part.database,
                table: part.table,
                into: part.into,
                keep_replaced_in: part.keep_replaced_in,
            }),
            (None, Some(to)) => Self::Test(target(to, "testOnly")?),
            (None, None) => Self::Backup,
        })
    }

    /// Returns the argument of `baton instance backup` that selects the task.
    pub(super) fn argument(&self) -> Option<String> {
        match self {
            Self::Backup => None,
            Self::Test(target) => Some(format!("--test-only={}", json!(target))),
            // Kubernetes would expand `$(NAME)` and `$$` in the name of a table.
            Self::Restore(part) => Some(format!("--restore-only={}", json!(part)).replace('$', "$$")),
        }
    }
}
