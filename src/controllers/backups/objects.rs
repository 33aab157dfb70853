//! The cached `MysqlCluster`, `MysqlBackup`s and `MysqlBackupSchedule`s of one cluster.

use std::sync::Arc;

use kube::{ResourceExt, core::DeserializeGuard};

use super::status;
use crate::api::{MysqlBackup, MysqlBackupSchedule, MysqlBackupStatus, MysqlCluster, mysql_backup::BackupPhase};

/// A cluster with its backups and schedules. They come from watch caches, and may be slightly stale.
#[derive(Debug, Clone, Default)]
pub(super) struct Objects {
    pub(super) cluster: Option<Arc<MysqlCluster>>,
    pub(super) backups: Vec<Arc<DeserializeGuard<MysqlBackup>>>,
    pub(super) schedules: Vec<Arc<DeserializeGuard<MysqlBackupSchedule>>>,
    /// Whether the backups and schedules have been listed. Until then, both lists are empty.
    pub(super) listed: bool,
}

pub(super) fn phase(backup: &MysqlBackup) -> BackupPhase {
    backup.status.as_ref().map(|status| status.phase).unwrap_or_default()
}

pub(super) fn is_finished(backup: &MysqlBackup) -> bool {
    !matches!(phase(backup), BackupPhase::Pending | BackupPhase::Running)
}

impl Objects {
    pub(super) fn has_work(&self) -> bool {
        let cluster = self.cluster.as_ref().is_some_and(|it| it.spec.backup.is_some() || status::has_status(it));
        cluster || !self.schedules.is_empty() || !self.queue().is_empty()
    }

    pub(super) fn backups(&self) -> impl Iterator<Item = &MysqlBackup> {
        self.backups.iter().filter_map(|guard| guard.0.as_ref().ok())
    }

    pub(super) fn schedules(&self) -> impl Iterator<Item = &MysqlBackupSchedule> {
        self.schedules.iter().filter_map(|guard| guard.0.as_ref().ok())
    }

    /// Returns the unfinished backups in the order in which they run.
    pub(super) fn queue(&self) -> Vec<&MysqlBackup> {
        let mut queue: Vec<_> = self.backups().filter(|backup| !is_finished(backup)).collect();
        queue.sort_by_key(|it| (phase(it) != BackupPhase::Running, it.creation_timestamp(), it.name_any()));
        queue
    }

    /// Returns the result of `finished` without the `testOnly` objects, which test a restore and store no backup.
    pub(super) fn attempted(&self, history: &str) -> Vec<(&MysqlBackup, &MysqlBackupStatus)> {
        self.finished(history).into_iter().filter(|(_, status)| !status.test_only).collect()
    }

    /// Returns the finished backups in the repository directory `history`, oldest first. An earlier cluster with the
    /// same name used another directory.
    pub(super) fn finished(&self, history: &str) -> Vec<(&MysqlBackup, &MysqlBackupStatus)> {
        let finished = self.backups().filter(|it| is_finished(it)).filter_map(|it| Some((it, it.status.as_ref()?)));
        let mut finished: Vec<_> = finished.filter(|(_, status)| status.history.as_deref() == Some(history)).collect();
        finished.sort_by_key(|(backup, status)| (status.completion_time.clone(), backup.name_any()));
        finished
    }
}
