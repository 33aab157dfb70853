//! `spec.failover.export`: the volume or S3 bucket to which errant transactions are exported.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::v1alpha1::storage_names;

/// Destination for exported errant transactions.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.volumeClaimName) != has(self.s3)", "failover.export must have exactly one of volumeClaimName and s3"))]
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

    /// URL of the S3 service without a path, for example `https://minio:9000`. With http, the transactions are sent
    /// unencrypted. Default: AWS.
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
