//! The complete resource types, one module per kind. They are the only source of the schemas.
//!
//! Doc comments on fields become the descriptions that `kubectl explain` shows, so they are written for the DBA who
//! runs the cluster. Comments on enum variants do not reach the CRD, so a field's comment must explain its values.
//!
//! Checks that need only the object itself are schema constraints and CEL rules, so `kubectl apply` rejects an invalid
//! object with the reason. The cluster controller does the remaining validation.

pub mod common;
pub mod crds;
mod expected;
pub mod mysql_backup;
pub mod mysql_backup_schedule;
pub mod mysql_cluster;
pub mod mysql_database;
pub mod mysql_failover;
pub mod mysql_fleet;
pub mod mysql_operation;
pub mod mysql_registration;
pub mod mysql_switchover;
pub mod mysql_user;
mod patterns;
pub mod quantity;
mod storage_names;

pub use expected::Expected;
pub use mysql_backup::{MysqlBackup, MysqlBackupSpec, MysqlBackupStatus};
pub use mysql_backup_schedule::{MysqlBackupSchedule, MysqlBackupScheduleSpec, MysqlBackupScheduleStatus};
pub use mysql_cluster::{MysqlCluster, MysqlClusterSpec, MysqlClusterStatus};
pub use mysql_database::{MysqlDatabase, MysqlDatabaseSpec, MysqlDatabaseStatus};
pub use mysql_failover::{MysqlFailover, MysqlFailoverSpec, MysqlFailoverStatus};
pub use mysql_fleet::{MysqlFleet, MysqlFleetSpec, MysqlFleetStatus};
pub use mysql_operation::{MysqlOperation, MysqlOperationSpec, MysqlOperationStatus};
pub use mysql_registration::{MysqlRegistration, MysqlRegistrationSpec};
pub use mysql_switchover::{MysqlSwitchover, MysqlSwitchoverSpec, MysqlSwitchoverStatus};
pub use mysql_user::{MysqlUser, MysqlUserSpec, MysqlUserStatus};

/// API group of every kind.
pub const GROUP: &str = "mysql.baton.dev";
/// API version of every kind.
pub const VERSION: &str = "v1alpha1";
/// Field manager for all objects that the operator applies.
pub const FIELD_MANAGER: &str = "baton";
/// Finalizer on a `MysqlCluster` and a `MysqlFailover` while a recovery runs.
pub const FINALIZER_RECOVERY: &str = "mysql.baton.dev/recovery";
/// Label: name of the `MysqlCluster` that a managed object belongs to.
pub const LABEL_CLUSTER: &str = "mysql.baton.dev/cluster";
/// Label on a Service, an EndpointSlice or the pod of an instance: the role of its servers, `primary` or `replica`.
pub const LABEL_ROLE: &str = "mysql.baton.dev/role";
/// Label: name of the `MysqlFailover` that a managed object belongs to.
pub const LABEL_RECORD: &str = "mysql.baton.dev/record";
/// Label on a `MysqlFailover` that made the first primary of a new cluster writable. Its value is `true`.
pub const LABEL_FIRST_START: &str = "mysql.baton.dev/first-start";
/// Label: name of the hook that a Job runs.
pub const LABEL_HOOK: &str = "mysql.baton.dev/hook";
/// Label of a waiting Job and its pod. The value names the set of equal Jobs to which it belongs.
pub const LABEL_WAITING: &str = "mysql.baton.dev/waiting";
/// Annotation of a `MysqlFailover` with the comma-separated indexes of the failed entries of `status.hooks` to run again.
pub const ANNOTATION_RERUN_HOOKS: &str = "mysql.baton.dev/rerun-hooks";
/// Annotation that makes the dry run of a `MysqlSwitchover` test all hooks. It calls only those that the comma-separated
/// value names.
pub const ANNOTATION_TEST_HOOKS: &str = "mysql.baton.dev/test-hooks";
/// Label: name of the `MysqlFleet` that manages a `MysqlCluster`.
pub const LABEL_FLEET: &str = "mysql.baton.dev/fleet";
/// Label that the user sets on MySQL pods. With the value `SwitchOver`, Baton starts a switchover when the primary's
/// pod is being deleted.
pub const LABEL_ON_DELETION: &str = "mysql.baton.dev/on-deletion";
/// Annotation on a `MysqlFailover`: the user who acknowledged it. A non-empty value ends its failover cooldown.
pub const ANNOTATION_ACKNOWLEDGED_BY: &str = "mysql.baton.dev/acknowledged-by";
/// Annotation on a `MysqlFailover`: the comment given with the acknowledgment.
pub const ANNOTATION_ACKNOWLEDGED_COMMENT: &str = "mysql.baton.dev/acknowledged-comment";
/// Annotation on a forced `MysqlFailover` that makes it a guided recovery: the GTID set whose loss the user accepts.
/// An empty value accepts no loss.
pub const ANNOTATION_ACCEPT_LOSS: &str = "mysql.baton.dev/accept-loss";
/// Annotation on a `MysqlCluster`: free text with the user, time and reason of the latest pause or resume.
pub const ANNOTATION_PAUSE: &str = "mysql.baton.dev/pause";
