//! `MysqlFleet`: an external inventory of clusters, and a template from which Baton creates a `MysqlCluster` for each.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::common::Duration;

/// Default time between two reads of the inventory.
pub const INTERVAL: Duration = Duration::from_ms(60_000);

/// Source of the inventory, and the template for the MysqlCluster objects created from it.
#[derive(CustomResource, KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[kube(
    group = "mysql.baton.dev",
    version = "v1alpha1",
    kind = "MysqlFleet",
    plural = "mysqlfleets",
    shortname = "myfl",
    category = "baton",
    namespaced,
    derive = "PartialEq",
    doc = "An inventory of MySQL clusters. Baton maintains one MysqlCluster in this namespace for each listed cluster.",
    status = "MysqlFleetStatus",
    validation = ("self.metadata.name.size() <= 63", "metadata.name must not be longer than 63 characters, because it is used as a label value on the fleet's MysqlClusters"),
    printcolumn(
        name = "Clusters",
        type_ = "integer",
        json_path = ".status.clusters",
        description = "Number of clusters in the inventory"
    ),
    printcolumn(
        name = "Missing",
        type_ = "integer",
        json_path = ".status.missing",
        description = "Number of this fleet's MysqlClusters that are no longer in the inventory"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Protected", type_ = "integer", json_path = ".status.protected")
)]
#[serde(rename_all = "camelCase")]
pub struct MysqlFleetSpec {
    /// Source of the inventory: exactly one of sql, http and seeds. Each row is one server, with the columns name (of
    /// its cluster) and host. Optional columns are port and domain, and for sql and http also zone, region and
    /// promotion, as in spec.servers of a MysqlCluster.
    pub source: Source,

    /// Time between two reads of the inventory. Values below 10s count as 10s. Default: 1m.
    #[serde(default = "interval")]
    pub interval: Duration,

    /// Spec of each MysqlCluster. Omit clusterName, domain and servers, which come from the inventory. Strings can
    /// use $(BATON_CLUSTER), $(BATON_CLUSTER_NAME), $(BATON_DOMAIN), and $(BATON_VAR_X) for a column x. The key labels
    /// holds labels for the MysqlCluster.
    #[schemars(schema_with = "anything")]
    pub template: Map<String, Value>,

    /// Policy for deleting MysqlCluster objects whose cluster is no longer in the inventory. Nothing is deleted while
    /// the inventory is empty, partial or unreadable, or has errors.
    #[serde(default)]
    pub prune: Prune,
}

fn interval() -> Duration {
    INTERVAL
}

/// Returns a schema that accepts any object. The API server validates the template as part of each generated
/// `MysqlCluster`, so repeating that large schema here would only double the size of the CRDs.
fn anything(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// Source of an inventory. Each row is one server, with the columns `name` (of its cluster) and `host`, and optionally
/// `port`, `domain`, `zone`, `region` and `promotion`.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.sql), has(self.http), has(self.seeds)].filter(x, x).size() == 1", "exactly one of sql, http and seeds must be set"))]
pub struct Source {
    /// Reads the rows with an SQL query from a MySQL-compatible database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlSource>,

    /// Reads the rows from an HTTP endpoint, as a JSON array of objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpSource>,

    /// Lists the rows inline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub seeds: Option<Vec<Seed>>,
}

/// An inventory in a MySQL-compatible database.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SqlSource {
    /// Name of a Secret in this namespace with the keys host, port, username, password and database. With the optional
    /// key ca.crt, TLS is required and verified.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// SQL query that returns one row per server, for example SELECT cluster AS name, ip AS host FROM servers.
    #[schemars(length(min = 1, max = 16384))]
    pub query: String,
}

/// An inventory served as JSON over HTTP.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HttpSource {
    /// URL to fetch with GET.
    #[schemars(length(min = 1, max = 2048), regex(pattern = r"^https?://"))]
    pub url: String,

    /// JSON pointer to the array of rows in the response, for example /data/servers. Default: the whole response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), regex(pattern = r"^(/[^/]*)+$"))]
    pub pointer: Option<String>,

    /// If true, Baton reads only this URL and treats it as the complete inventory, even if the response announces more
    /// pages or rows. By default, Baton follows next-page links with the same scheme, host and port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub single_page: Option<bool>,

    /// Name of a Secret in this namespace whose entries are sent as headers. The key ca.crt is not sent: it holds the
    /// only CA to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// An inventory row: one server of one cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Seed {
    /// Name of the cluster. Rows with the same name form one cluster.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// Host name or IP address of the server.
    #[schemars(length(min = 1, max = 253))]
    pub host: String,

    /// MySQL port. Default: 3306.
    #[serde(default = "super::mysql_cluster::mysql_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,

    /// DNS name that applications use to reach the cluster's primary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub domain: Option<String>,
}

/// Policy for deleting `MysqlCluster` objects whose cluster is no longer in the inventory. Nothing is deleted while the
/// inventory is empty, partial or unreadable, or has errors.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Prune {
    /// Time for which a cluster must be missing from the inventory before its MysqlCluster is deleted, for example 24h.
    /// For a cluster with Services or routing.deleteWhenPruned, the time counts only while its primary takes no writes.
    /// Default: never delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Duration>,

    /// If true, a MysqlCluster that is not Ready is not deleted. Default: false.
    #[serde(default)]
    pub keep_when_down: bool,

    /// Safety limit in percent. Nothing is deleted while more than this share of the fleet's MysqlCluster objects is
    /// missing from the inventory. Any value above 0 allows one cluster. Default: 10.
    #[serde(default = "max_share")]
    #[schemars(range(min = 0, max = 100))]
    pub max_share: u32,
}

impl Default for Prune {
    fn default() -> Self {
        Self { after: None, keep_when_down: false, max_share: max_share() }
    }
}

fn max_share() -> u32 {
    10
}

/// Result of synchronizing the MysqlCluster objects with the inventory.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlFleetStatus {
    /// Value of metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Number of clusters in the inventory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clusters: Option<i64>,

    /// Number of this fleet's MysqlCluster objects whose cluster is not in the inventory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<i64>,

    /// Number of listed clusters whose Ready condition was True when the inventory was last read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready: Option<i64>,

    /// Number of listed clusters that were healthy or had only warnings when the inventory was last read: they could
    /// fail over, and their durability and backups were as configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protected: Option<i64>,

    /// The first 20 of the other clusters, each with the reason of its worst finding.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unprotected: Vec<String>,

    /// Errors in the inventory, and MysqlCluster objects that could not be created or updated; at most 20 entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,

    /// Parts of the inventory that were ignored or guessed, such as unknown columns, and clusters that are not pruned
    /// because they take writes. They do not affect Ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,

    /// Ready (every cluster in the inventory has its MysqlCluster), Reconciling (the inventory has yet to be read) and
    /// Stalled (an error needs your attention; see the message).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
