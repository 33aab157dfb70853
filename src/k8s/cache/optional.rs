//! The fields that the operator keeps of the kinds that a chart value enables. For users and databases, the cache only
//! triggers reconciliations and finds objects with the same name. A reconciliation reads the complete object.

use kube::{Resource, core::DeserializeGuard};

use super::{
    Trim, metadata,
    parse::{Parser, guard},
};
use crate::v1alpha1::{
    MysqlBackup, MysqlBackupSchedule, MysqlDatabase, MysqlDatabaseStatus, MysqlUser, MysqlUserStatus,
};

impl Trim for DeserializeGuard<MysqlUser> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
        let Ok(user) = &mut self.0 else { return };
        user.spec.grants = Vec::new();
        user.spec.copy_secret_to = Vec::new();
        user.status = user.status.take().map(|all| MysqlUserStatus { origin: all.origin, ..Default::default() });
    }
}

impl Trim for DeserializeGuard<MysqlDatabase> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
        let Ok(database) = &mut self.0 else { return };
        database.status =
            database.status.take().map(|all| MysqlDatabaseStatus { origin: all.origin, ..Default::default() });
    }
}

impl Trim for DeserializeGuard<MysqlBackup> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
    }
}

impl Trim for DeserializeGuard<MysqlBackupSchedule> {
    const PARSE: Parser<Self> = guard;

    fn trim(&mut self) {
        metadata::trim(self.meta_mut());
    }
}
