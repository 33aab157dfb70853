//! Where transactions that only one server has are saved: a volume or object storage.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Where transactions that only one server has are saved.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.volumeClaimName) != has(self.s3)", "failover.export needs exactly one of volumeClaimName and s3"))]
pub struct Export {
    /// PersistentVolumeClaim in this namespace. A Job writes to it as user and group 65532, unless the operator is configured otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "export.volumeClaimName must be the name of a PersistentVolumeClaim in this namespace"))]
    pub volume_claim_name: Option<String>,

    /// Bucket of an object storage with the S3 protocol: AWS, MinIO, Ceph, Garage and others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Export>,
}

/// A bucket and how it is reached.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct S3Export {
    /// Name of the bucket. It must exist.
    #[schemars(length(min = 3, max = 63))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')", "export.s3.bucket must be the name of a bucket: lower-case letters, digits, hyphens and dots"))]
    pub bucket: String,

    /// URL of the storage: scheme, host and port, without a path. Defaults to AWS. With the scheme http everybody on the way
    /// can read the transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 300))]
    #[x_kube(validation = ("self.matches('^https?://([a-zA-Z0-9]([-a-zA-Z0-9.]*[a-zA-Z0-9])?|\\\\[[0-9a-fA-F:.]+\\\\])(:[0-9]{1,5})?$')", "export.s3.endpoint must be a URL like https://host:port, without a path"))]
    pub endpoint: Option<String>,

    /// Region of the bucket, as the storage names it.
    #[serde(default = "region")]
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')", "export.s3.region must be the name of a region, like eu-central-1"))]
    pub region: String,

    /// What the names of the objects begin with, like a folder: mysql/shop. Defaults to nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = ("self.matches('^[a-zA-Z0-9_][a-zA-Z0-9_.=-]*(/[a-zA-Z0-9_][a-zA-Z0-9_.=-]*)*$')", "export.s3.prefix must be names of letters, digits and _ . = - with a / between them"))]
    pub prefix: Option<String>,

    /// Secret in this namespace with the keys access-key-id and secret-access-key, and optionally session-token, and
    /// ca.crt for a storage whose certificate is from an authority of your own. The Job reads it when it starts.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "export.s3.secretName must be the name of a Secret in this namespace"))]
    pub secret_name: String,
}

fn region() -> String {
    "us-east-1".to_owned()
}
