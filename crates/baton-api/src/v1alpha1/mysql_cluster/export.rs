//! `spec.failover.export`: the volume or S3 bucket to which errant transactions are exported.

use kube::{KubeSchema, core::Rule};
use serde::{Deserialize, Serialize};

use super::backup::{Encryption, ONE_CHOICE, newly};
use crate::v1alpha1::storage_names;

/// Returns the rule for a cluster's spec that an export to a bucket has a key, or is declared to have none.
pub(super) fn key_rule() -> Rule {
    newly(
        "has(self.failover.export) && has(self.failover.export.s3) && !has(self.failover.export.encryption) && \
         !(has(self.failover.export.unencrypted) && self.failover.export.unencrypted) && \
         !(has(self.backup) && has(self.backup.encryption))",
        "exports would reach the bucket in clear text; add one line to spec.failover.export: \
         `encryption: {secretName: NAME}` for an age key, or `unencrypted: true`",
    )
}

/// Destination for exported errant transactions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.volumeClaimName) != has(self.s3)", "failover.export must have exactly one of volumeClaimName and s3"))]
#[x_kube(validation = ONE_CHOICE)]
pub struct Export {
    /// Name of a PersistentVolumeClaim in this namespace to export to. The export Job writes as user and group 65532,
    /// unless the operator is configured with another security context for Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "export.volumeClaimName must be the name of a PersistentVolumeClaim in this namespace"))]
    pub volume_claim_name: Option<String>,

    /// Bucket to export to, on AWS S3 or compatible storage such as MinIO, Ceph or Garage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Export>,

    /// Key that encrypts the exported binary log. Default: that of spec.backup, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,

    /// If true, the export is not encrypted, even if spec.backup has a key. A bucket needs either this or a key.
    /// Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unencrypted: bool,
}

/// Location and credentials of an S3 bucket.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct S3Export {
    /// Name of an existing bucket.
    #[serde(deserialize_with = "storage_names::bucket")]
    #[schemars(length(min = 3, max = 63))]
    #[x_kube(validation = ("self.matches('^(s3://)?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/?$')", "export.s3.bucket must be the name of a bucket: lower-case letters, digits, hyphens and dots; put a path into prefix"))]
    pub bucket: String,

    /// URL of the S3 service without a path, for example `https://minio:9000`. Default: AWS.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = (storage_names::ENDPOINT.0, "export.s3.endpoint must be a URL like https://host:port, without a path"))]
    pub endpoint: Option<String>,

    /// Region of the bucket. Default: us-east-1.
    #[serde(default = "region")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')", "export.s3.region must be the name of a region, like eu-central-1"))]
    pub region: String,

    /// Prefix of the object keys, for example mysql/shop. Default: none.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        deserialize_with = "storage_names::without_outer_slashes"
    )]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = (storage_names::PREFIX.0, "export.s3.prefix must be path segments of letters, digits and _ . = -, separated by /"))]
    pub prefix: Option<String>,

    /// Name of a Secret in this namespace with the keys access-key-id and secret-access-key. Optional keys:
    /// session-token, and ca.crt for a private CA. The export Job reads the Secret when it starts.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "export.s3.secretName must be the name of a Secret in this namespace"))]
    pub secret_name: String,
}

fn region() -> String {
    "us-east-1".to_owned()
}
