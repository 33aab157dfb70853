//! `MysqlFleet`: an inventory of clusters, and what each of them has in common.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema};
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::common::Duration;

/// Time between two looks at an inventory where nobody says.
pub const INTERVAL: Duration = Duration::from_ms(60_000);

/// Where the inventory is, and what becomes of its clusters.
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
    doc = "An inventory of MySQL clusters, for each of which Baton keeps a MysqlCluster in this namespace.",
    status = "MysqlFleetStatus",
    validation = ("self.metadata.name.size() <= 63", "metadata.name must not be longer than 63 characters: it is a label of its clusters"),
    printcolumn(
        name = "Clusters",
        type_ = "integer",
        json_path = ".status.clusters",
        description = "Clusters that the inventory lists"
    ),
    printcolumn(
        name = "Missing",
        type_ = "integer",
        json_path = ".status.missing",
        description = "Objects whose cluster it does not list"
    ),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type==\"Ready\")].reason"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct MysqlFleetSpec {
    /// Where the clusters are listed.
    pub source: Source,

    /// Time between two looks at it; 10s at least.
    #[serde(default = "interval")]
    pub interval: Duration,

    /// Spec of each MysqlCluster, but for clusterName, domain and servers, which the inventory tells.
    #[schemars(schema_with = "anything")]
    pub template: Map<String, Value>,

    /// When objects go whose cluster is not listed any more.
    #[serde(default)]
    pub prune: Prune,
}

fn interval() -> Duration {
    INTERVAL
}

/// The API server checks it with each `MysqlCluster`: twice the same schema would be twice the size.
fn anything(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true })
}

/// One line for each server, with these values: name (of the cluster), host, and if known port, domain, zone, region and
/// promotion (as in servers of a MysqlCluster).
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.sql), has(self.http), has(self.seeds)].filter(x, x).size() == 1", "exactly one of sql, http and seeds must be given"))]
pub struct Source {
    /// A query on a database that speaks MySQL's protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlSource>,

    /// JSON that a web server answers with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpSource>,

    /// The lines themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub seeds: Option<Vec<Seed>>,
}

/// A query.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SqlSource {
    /// Secret in this namespace with the keys host, port, username, password and database; ca.crt to check the server.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// The query; its columns have the names of the values.
    #[schemars(length(min = 1, max = 16384))]
    pub query: String,
}

/// A request.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HttpSource {
    /// What is asked for, with GET.
    #[schemars(length(min = 1, max = 2048), regex(pattern = r"^https?://"))]
    pub url: String,

    /// Where the array of lines is in the answer, as a JSON pointer like /data/servers. Default: the answer itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256), regex(pattern = r"^(/[^/]*)+$"))]
    pub pointer: Option<String>,

    /// Reads only this URL and takes it for the complete inventory, even if the response announces further pages or rows. By default
    /// Baton follows links to the next page within the same scheme, host and port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub single_page: Option<bool>,

    /// Secret in this namespace whose keys are sent as headers; ca.crt: the only authority that is trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// One server of one cluster.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Seed {
    /// Name of the cluster.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// Host name or IP address of the server.
    #[schemars(length(min = 1, max = 253))]
    pub host: String,

    /// Its port.
    #[serde(default = "super::mysql_cluster::mysql_port")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: u16,

    /// Domain of the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub domain: Option<String>,
}

/// When objects go whose cluster is not listed any more. None does while the inventory is empty, has mistakes or cannot
/// be read.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Prune {
    /// So long after it vanished. Default: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Duration>,

    /// Keep those whose cluster is not Ready.
    #[serde(default)]
    pub keep_when_down: bool,

    /// None goes while more than this part of all is missing, in percent.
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

/// How the inventory and the objects compare.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq, Default)]
#[serde(rename_all = "camelCase")]
pub struct MysqlFleetStatus {
    /// The generation of the object that this status is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Clusters that the inventory lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clusters: Option<i64>,

    /// Objects whose cluster it does not list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<i64>,

    /// Errors in the inventory, and MysqlClusters that could not be made to match it; at most 20 entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,

    /// Parts of the inventory that were ignored or guessed, such as unknown columns. They do not affect Ready.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,

    /// Ready (every cluster of the inventory has its object), Reconciling (the inventory is still to be read) and Stalled (something
    /// has to be corrected, see the message).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
}
