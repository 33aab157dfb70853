//! `spec.backup` and `spec.restore`: the repository of backups and archived binary logs.

pub mod status;

use kube::{KubeSchema, core::Rule};
use serde::{Deserialize, Serialize};

use super::instances::Resources;
use crate::v1alpha1::{common::Duration, quantity::Quantity, storage_names};

/// Type of the condition that is true when a current backup exists.
pub const BACKED_UP: &str = "BackedUp";
/// Type of the condition that is true when new transactions reach the repository.
pub const ARCHIVING: &str = "Archiving";

/// Returns the name of a cluster's archiver Deployment.
pub fn archiver_name(cluster: &str) -> String {
    format!("{cluster}-archiver")
}

/// Returns a rule that refuses an object for which the CEL expression `condition` holds, unless it held before the update.
///
/// The API server's own ratcheting is not enough. It ends with any change of the object, and before Kubernetes 1.33 it does
/// not apply to writes of the status.
pub(super) fn newly(condition: &str, message: &str) -> Rule {
    let before = condition.replace("self", "oldSelf.value()");
    Rule::new(format!("!({condition}) || oldSelf.hasValue() && {before}")).message(message).optional_old_self(true)
}

/// The rule that an object with the fields `encryption` and `unencrypted` uses only one.
pub(super) const ONE_CHOICE: (&str, &str) = (
    "!has(self.encryption) || !has(self.unencrypted) || !self.unencrypted",
    "encryption and unencrypted: true contradict each other; remove one",
);

/// Settings for backups and the binary log archive.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(x, x)", "exactly one of s3, gcs, azure and volume must be set"))]
#[x_kube(validation = ("has(self.serviceAccountName) || has(self.volume) || has(self.s3) && has(self.s3.secretName) || has(self.gcs) && has(self.gcs.secretName) || has(self.azure) && has(self.azure.secretName)", "the repository needs credentials: set its secretName, or serviceAccountName for workload identity"))]
#[x_kube(validation = ("!has(self.backUpNearLimit) || !self.backUpNearLimit || has(self.restoreTimeLimit)", "backUpNearLimit needs restoreTimeLimit"))]
#[x_kube(validation = ONE_CHOICE)]
#[x_kube(validation = newly("!has(self.volume) && !has(self.encryption) && !(has(self.unencrypted) && self.unencrypted)", "backups would reach the bucket in clear text; add one line to spec.backup: `encryption: {secretName: NAME}` for an age key, or `unencrypted: true`. Earlier backups without encryption can be restored with either"))]
pub struct Backup {
    /// Location, credentials and key of the repository.
    #[serde(flatten)]
    pub repository: Repository,

    /// If true, backups and binary logs are stored without encryption. A bucket needs either this or encryption.
    /// Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unencrypted: bool,

    /// Settings for the binary log archive.
    #[serde(default)]
    pub archive: Archive,

    /// Rules for deleting old backups and binary logs.
    #[serde(default)]
    pub retention: Retention,

    /// MySQL image of the backup Jobs. Its version must be able to clone the servers. Default: the image of the
    /// instances; required without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^\S+$"))]
    pub image: Option<String>,

    /// Temporary volume of a backup Job, which holds one copy of the data.
    #[serde(default)]
    pub scratch: Scratch,

    /// Bytes per second that a backup reads from its server, for example 50Mi; at least 1Mi. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_rate: Option<Quantity>,

    /// CPU and memory of a backup Job, which runs mysqld. The memory sets the buffer pool of a restore test. Default: requests of 100m CPU and 512Mi of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// If true, a new cluster restores the newest state of the last cluster with its namespace and name from this
    /// repository, and starts empty only if the repository shows that there was none. spec.restore takes precedence.
    /// Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_restore: bool,

    /// Longest acceptable time for restoring the latest state, for example 4h. The alert BatonRestoreTooSlow fires when
    /// status.backup.expectedRestoreTime is longer. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_time_limit: Option<Duration>,

    /// If true, Baton takes a backup whenever status.backup.expectedRestoreTime reaches 80% of restoreTimeLimit. A large,
    /// quiet database then needs no nightly schedule. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub back_up_near_limit: bool,
}

/// The place where backups and binary logs are stored.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Repository {
    /// Bucket on AWS S3 or on compatible storage, such as MinIO, Ceph or Garage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3>,

    /// Bucket on Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<Gcs>,

    /// Container on Azure Blob Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<Azure>,

    /// PersistentVolumeClaim in this namespace. It is deleted with the namespace, so prefer a bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<Volume>,

    /// Key of the data in the repository. A backup holds all data and the password of the replication account, so
    /// spec.backup with a bucket needs either this or unencrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,

    /// ServiceAccount in this namespace for the pods that use the repository. Without a secretName, they log in to the
    /// bucket with its workload identity. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub service_account_name: Option<String>,

    /// URL of an HTTP proxy for the requests to the bucket, for example `http://proxy:3128`. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = storage_names::ENDPOINT)]
    pub proxy_url: Option<String>,
}

const NAME: &str = r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$";
const CONTAINER: &str = r"^[a-z0-9][-a-z0-9._]*[a-z0-9]$";

/// Location and credentials of an S3 bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct S3 {
    /// Name of an existing bucket.
    #[serde(deserialize_with = "storage_names::bucket")]
    #[schemars(length(min = 3, max = 63))]
    #[x_kube(validation = storage_names::S3_BUCKET)]
    pub bucket: String,

    /// URL of the S3 service without a path, for example `https://minio:9000`. Default: AWS.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = storage_names::ENDPOINT)]
    pub endpoint: Option<String>,

    /// Region of the bucket. Default: us-east-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = NAME))]
    pub region: Option<String>,

    /// Prefix of the object keys, for example mysql/shop. Default: none.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = storage_names::PREFIX)]
    pub prefix: Option<String>,

    /// Name of a Secret in this namespace with the keys access-key-id and secret-access-key. Optional keys:
    /// session-token, and ca.crt for a private CA. Default: workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub secret_name: Option<String>,
}

/// Location and credentials of a Google Cloud Storage bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Gcs {
    /// Name of an existing bucket.
    #[serde(deserialize_with = "storage_names::bucket")]
    #[schemars(length(min = 3, max = 222))]
    #[x_kube(validation = storage_names::GCS_BUCKET)]
    pub bucket: String,

    /// Prefix of the object names, for example mysql/shop. Default: none.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = storage_names::PREFIX)]
    pub prefix: Option<String>,

    /// Name of a Secret in this namespace with the key service-account.json, and optionally ca.crt. Default: workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub secret_name: Option<String>,

    /// URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
    /// account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = storage_names::SERVICE_URL)]
    pub endpoint: Option<String>,
}

/// Location and credentials of an Azure Blob Storage container.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Azure {
    /// Name of the storage account.
    #[schemars(length(min = 3, max = 24), regex(pattern = r"^[a-z0-9]+$"))]
    pub account: String,

    /// Name of an existing container.
    #[schemars(length(min = 3, max = 63), regex(pattern = CONTAINER))]
    pub container: String,

    /// Prefix of the blob names, for example mysql/shop. Default: none.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = storage_names::PREFIX)]
    pub prefix: Option<String>,

    /// Name of a Secret in this namespace with the key account-key or sas-token, and optionally ca.crt. Default: workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub secret_name: Option<String>,

    /// URL of the service, for a private endpoint, another cloud or an emulator. For Azure it is that of the storage
    /// account, for example `https://shop.blob.core.chinacloudapi.cn`. Default: the provider's public service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = storage_names::SERVICE_URL)]
    pub endpoint: Option<String>,
}

/// A repository on a volume.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// Name of the PersistentVolumeClaim. Several pods mount it at once, so it needs the access mode ReadWriteMany
    /// unless all of them run on one node.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub claim_name: String,

    /// Directory on the volume, for example mysql/shop. Default: none.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = storage_names::PREFIX)]
    pub prefix: Option<String>,
}

/// The key that encrypts a repository or an export.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Name of a Secret in this namespace whose key identity holds the output of age-keygen. With several keys, the
    /// first encrypts and all decrypt. Keep a copy outside Kubernetes: without it, the data cannot be read.
    #[schemars(length(min = 1, max = 253), regex(pattern = NAME))]
    pub secret_name: String,
}

/// Settings for the binary log archive.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Archive {
    /// Time between uploads, from 1s to 10m. If all servers are lost, so are the transactions since the last upload.
    /// Default: 10s.
    #[serde(default = "interval")]
    #[x_kube(validation = ("self.matches('^([0-9]+([.][0-9]+)?(ms|s|m|h))+$') && duration(self) >= duration('1s') && duration(self) <= duration('10m')", "archive.interval must be between 1s and 10m"))]
    pub interval: Duration,
}

impl Default for Archive {
    fn default() -> Self {
        Self { interval: interval() }
    }
}

fn interval() -> Duration {
    Duration::from_ms(10_000)
}

/// Rules for deleting old backups and binary logs.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Retention {
    /// Time before the newest backup within which every moment stays restorable. Default: 336h, which is 14 days.
    #[serde(default = "window")]
    pub window: Duration,

    /// Number of the newest backups that are kept whatever their age. Default: 2.
    #[serde(default = "min_backups")]
    #[schemars(range(min = 1, max = 1000))]
    pub min_backups: u32,
}

impl Default for Retention {
    fn default() -> Self {
        Self { window: window(), min_backups: min_backups() }
    }
}

fn window() -> Duration {
    Duration::from_ms(336 * 3_600_000)
}

fn min_backups() -> u32 {
    2
}

/// The temporary volume of a backup Job.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
pub struct Scratch {
    /// Size, which must exceed the data by the redo log and 500Mi. Default: the largest size of the instances' volumes.
    /// Without instances, the default is an emptyDir on the node's disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<Quantity>,

    /// Name of the StorageClass. Default: that of the instances, or else the default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,
}

/// The repository and the moment from which a new cluster gets its data.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(x, x)", "exactly one of s3, gcs, azure and volume must be set"))]
#[x_kube(validation = ("has(self.serviceAccountName) || has(self.volume) || has(self.s3) && has(self.s3.secretName) || has(self.gcs) && has(self.gcs.secretName) || has(self.azure) && has(self.azure.secretName)", "the repository needs credentials: set its secretName, or serviceAccountName for workload identity"))]
pub struct Restore {
    /// Location, credentials and key of the repository.
    #[serde(flatten)]
    pub repository: Repository,

    /// The cluster to restore, as its status.backup.history names it, for example shop-7f3c9a1e. Required if several
    /// clusters have written to the prefix; the error then lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = NAME))]
    pub history: Option<String>,

    /// The moment to restore. Default: the end of the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<RestoreTarget>,

    /// GTID set of archived transactions to leave out, for example one that cannot be replayed. They count as executed.
    /// Later transactions that depend on them fail. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 38, max = 4096))]
    pub skip_gtids: Option<String>,
}

impl Restore {
    /// Returns the request for the latest state in `repository`.
    pub fn new(repository: Repository) -> Self {
        Self { repository, history: None, to: None, skip_gtids: None }
    }
}

/// The moment to restore.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, Default)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.time), has(self.beforeGtid), has(self.backup)].exists_one(x, x)", "exactly one of time, beforeGtid and backup must be set"))]
pub struct RestoreTarget {
    /// Time in RFC 3339 format, for example 2027-01-05T09:30:00Z. The restore ends before the first later commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), extend("format" = "date-time"))]
    pub time: Option<String>,

    /// GTID of the first transaction to leave out, as UUID:NUMBER. kubectl baton find-drop and find-changes print
    /// those.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(max = 100),
        regex(pattern = r"^[0-9a-fA-F-]{36}(:[a-zA-Z_][a-zA-Z0-9_]{0,31})?:[1-9][0-9]{0,18}$")
    )]
    pub before_gtid: Option<String>,

    /// ID of a backup, or the name that its MysqlBackup had. No binary log is replayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub backup: Option<String>,
}
