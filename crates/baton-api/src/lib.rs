//! The custom resources: what people write and read with `kubectl`, and nothing else.
//!
//! One file per kind. Doc comments of fields are the text of `kubectl explain`, so they speak to the
//! owner of a cluster. What one object alone can decide is decided here by schema and CEL rules, so
//! that `kubectl apply` refuses it with the reason; the rest is decided by `k8s::controller`.
// The schema derive repeats each struct inside a function, where `pub` is unreachable; columns of one
// type are not duplicates.
#![allow(unreachable_pub, clippy::duplicated_attributes)]

pub mod common;
pub mod crds;
pub mod mysql_cluster;
pub mod mysql_failover;
pub mod mysql_fleet;
pub mod mysql_operation;
pub mod mysql_registration;
pub mod mysql_switchover;
pub mod unserved;

pub use mysql_cluster::{MysqlCluster, MysqlClusterSpec, MysqlClusterStatus};
pub use mysql_failover::{MysqlFailover, MysqlFailoverSpec, MysqlFailoverStatus};
pub use mysql_fleet::{MysqlFleet, MysqlFleetSpec, MysqlFleetStatus};
pub use mysql_operation::{MysqlOperation, MysqlOperationSpec, MysqlOperationStatus};
pub use mysql_registration::{MysqlRegistration, MysqlRegistrationSpec};
pub use mysql_switchover::{MysqlSwitchover, MysqlSwitchoverSpec, MysqlSwitchoverStatus};

/// API group of every kind.
pub const GROUP: &str = "mysql.baton.dev";
/// API version of every kind.
pub const VERSION: &str = "v1alpha1";
/// The one field manager of everything Baton applies.
pub const FIELD_MANAGER: &str = "baton";
/// Finalizer on a `MysqlCluster` and a `MysqlFailover` while a recovery runs.
pub const FINALIZER_RECOVERY: &str = "mysql.baton.dev/recovery";
/// Label: name of the `MysqlCluster` that a managed object belongs to.
pub const LABEL_CLUSTER: &str = "mysql.baton.dev/cluster";
/// Label: what a Service or EndpointSlice leads to, `primary` or `replica`.
pub const LABEL_ROLE: &str = "mysql.baton.dev/role";
/// Label: name of the `MysqlFailover` that a managed object belongs to.
pub const LABEL_RECORD: &str = "mysql.baton.dev/record";
/// Label: name of the hook that a Job runs.
pub const LABEL_HOOK: &str = "mysql.baton.dev/hook";
/// Label: name of the `MysqlFleet` that a `MysqlCluster` was made for.
pub const LABEL_FLEET: &str = "mysql.baton.dev/fleet";
/// Label on the pod of a server, by its owner: `SwitchOver` has a primary hand over before it is deleted.
pub const LABEL_ON_DELETION: &str = "mysql.baton.dev/on-deletion";
/// Annotation on a `MysqlFailover`: who has taken note of it.
pub const ANNOTATION_ACKNOWLEDGED_BY: &str = "mysql.baton.dev/acknowledged-by";
/// Annotation on a `MysqlFailover`: what they said about it.
pub const ANNOTATION_ACKNOWLEDGED_COMMENT: &str = "mysql.baton.dev/acknowledged-comment";
/// Annotation on a `MysqlCluster`: who paused or resumed it last, when and why, as a sentence for people.
pub const ANNOTATION_PAUSE: &str = "mysql.baton.dev/pause";
