//! Names, labels and annotations of the objects that Baton creates for a cluster with `spec.instances`.

/// Label on a pod or PersistentVolumeClaim: the name of the instance.
pub const LABEL_INSTANCE: &str = "mysql.baton.dev/instance";
/// Annotation on a `MysqlCluster`. A new value starts a rolling restart.
pub const ANNOTATION_RESTART: &str = "mysql.baton.dev/restart";
/// Annotation on a `MysqlCluster`. A new value rotates the generated passwords.
pub const ANNOTATION_ROTATE_PASSWORDS: &str = "mysql.baton.dev/rotate-passwords";
/// Annotation on a `MysqlCluster`. A new value renews the generated certificate.
pub const ANNOTATION_RENEW_CERTIFICATE: &str = "mysql.baton.dev/renew-certificate";
/// Name of the MySQL container.
pub const CONTAINER: &str = "mysql";
/// Path, in the MySQL container, of an option file with which the `mysql` client connects through the socket.
pub const CLIENT_OPTIONS: &str = "/run/baton/client.cnf";
/// User name of the account in the Secret `NAME-admin`.
pub const ADMINISTRATOR: &str = "baton_admin";
/// Type of the condition that is true when all instances run and match the spec.
pub const UP_TO_DATE: &str = "UpToDate";
/// Type of the condition that is true when the loss of one node would neither stop writes nor lose a confirmed commit.
pub const SURVIVES_NODE_LOSS: &str = "SurvivesNodeLoss";
/// The same for one zone.
pub const SURVIVES_ZONE_LOSS: &str = "SurvivesZoneLoss";
/// Annotation on a `MysqlFailover`: the transactions that the rewind of its old primary has cut, and their export.
pub const ANNOTATION_REWOUND: &str = "mysql.baton.dev/rewound";
/// Annotation on a `MysqlFailover`: the time at which all instances worked again, which ends its cooldown.
pub const ANNOTATION_HEALED_AT: &str = "mysql.baton.dev/healed-at";

/// Returns the name of an instance, which is also that of its pod and its PersistentVolumeClaim.
pub fn instance(cluster: &str, number: u32) -> String {
    format!("{cluster}-{number}")
}

/// Returns the number in the name of one of the cluster's instances.
pub fn number(cluster: &str, name: &str) -> Option<u32> {
    let number = name.strip_prefix(cluster)?.strip_prefix('-')?.parse().ok()?;
    (instance(cluster, number) == name).then_some(number)
}

/// Returns the name of the headless Service that gives each instance a DNS name.
pub fn instances_service(cluster: &str) -> String {
    format!("{cluster}-instances")
}

/// Returns the default name of the Service for reads. The Service for writes has the name of the cluster.
pub fn replica_service(cluster: &str) -> String {
    format!("{cluster}-replicas")
}

/// Returns the name of the Secret with Baton's own account and the replication account.
pub fn operator_secret(cluster: &str) -> String {
    format!("{cluster}-operator")
}

/// Returns the name of the Secret with the administrator's account.
pub fn admin_secret(cluster: &str) -> String {
    format!("{cluster}-admin")
}

/// Returns the name of the Secret with the generated CA and its key.
pub fn ca_secret(cluster: &str) -> String {
    format!("{cluster}-ca")
}

/// Returns the name of the Secret with the certificate that the servers use, and the CAs that clients must trust.
pub fn server_secret(cluster: &str) -> String {
    format!("{cluster}-server-tls")
}

/// Returns the name of the Secret with which the operator and the instance managers authenticate each other.
pub fn manager_secret(cluster: &str) -> String {
    format!("{cluster}-manager-tls")
}
