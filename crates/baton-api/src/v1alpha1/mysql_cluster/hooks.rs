//! `spec.hooks`: actions that run as Jobs before or after a failover or switchover.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{EnvFromSource, EnvVar};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::servers::yes;
use crate::v1alpha1::common::Duration;

/// A hook: the events that trigger it, and exactly one of http, sql, dns, job and podTemplateName.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("[has(self.http), has(self.sql), has(self.dns), has(self.job), has(self.podTemplateName)].filter(given, given).size() == 1", "a hook must have exactly one of http, sql, dns, job and podTemplateName"))]
#[x_kube(validation = ("has(self.events) != has(self.on)", "a hook must have exactly one of events and on; prefer events, because YAML reads an unquoted on as true"))]
#[x_kube(validation = ("!has(self.dns) || has(self.dns.rfc2136.name) && (!has(self.on) || self.on.all(event, event in ['PostPrimaryFailover', 'PostSwitchover'])) && (!has(self.events) || self.events.all(event, event in ['PostPrimaryFailover', 'PostSwitchover']))", "a dns hook must set dns.rfc2136.name, and may run only on PostPrimaryFailover and PostSwitchover, because other events have no new primary"))]
#[x_kube(validation = ("!has(self.whenUnreachable) || has(self.http) || has(self.sql)", "whenUnreachable applies only to http and sql hooks"))]
#[x_kube(validation = ("!has(self.prestart) || !self.prestart || has(self.podTemplateName) || has(self.job) && has(self.job.command)", "prestart needs job.command or podTemplateName; http, sql and dns hooks use a waiting Job without it"))]
#[x_kube(validation = ("!has(self.oncePerHost) || !self.oncePerHost || !has(self.dns) && (!has(self.failurePolicy) || self.failurePolicy != 'Abort')", "oncePerHost is not allowed with failurePolicy Abort or with dns, because each cluster needs such a hook"))]
pub struct Hook {
    /// Name of the hook, unique in this MysqlCluster.
    #[schemars(length(min = 1, max = 40), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,

    /// Events that trigger the hook. OnFailureDetection: Baton detected a failure. PreFailover, PreSwitchover: before
    /// any server is changed. PostPrimaryFailover: clients are routed to the new primary. PostIntermediateFailover: the
    /// replicas of a failed intermediate primary were moved. PostFailover: a failover or switchover completed.
    /// PostSwitchover: a switchover completed. PostUnsuccessfulFailover: a failover or switchover failed, was refused
    /// or was rolled back.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 8))]
    pub events: Vec<HookEvent>,

    /// Alias of events. Prefer events: this key needs quotes in YAML ("on"), because kubectl and Helm read an unquoted
    /// on as true.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 8))]
    pub on: Vec<HookEvent>,

    /// Abort: Baton waits for the hook on PreFailover and PreSwitchover, and refuses the failover or switchover if the
    /// hook fails. Ignore (default): Baton does not wait, and only reports a failure.
    #[serde(default)]
    pub failure_policy: FailurePolicy,

    /// Effect of a service that does not answer an http or sql hook. Abort (default): the hook fails. Ignore: the hook
    /// passes if it gets no connection, no answer within half of its timeout, or HTTP 502, 503 or 504.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_unreachable: Option<FailurePolicy>,

    /// If true, the pod of a job or podTemplateName hook is started in advance, and runs the command for each event.
    /// Needs the chart value jobs.waiting. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prestart: Option<bool>,

    /// If true, and the primaries of several clusters in this namespace fail on one host, only one of the hooks with
    /// this name runs for each event. Use it for messages. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub once_per_host: Option<bool>,

    /// If true (default), later hooks of the same event start only after this one has finished.
    #[serde(default = "yes")]
    pub wait: bool,

    /// Time limit for one attempt, after which the attempt fails. If a failover or switchover waits for the hook
    /// (failurePolicy Abort), the limit covers pod startup and all retries too. Default: 1m.
    #[serde(default = "timeout")]
    pub timeout: Duration,

    /// Number of retries after a failed attempt. Default: 0.
    #[serde(default)]
    #[schemars(range(min = 0, max = 10))]
    pub retries: u32,

    /// Sends an HTTP request. The hook fails unless the response status is 2xx.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<HttpHook>,

    /// Runs one SQL statement on a MySQL or MariaDB server of your choice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlHook>,

    /// Points a DNS name at the new primary. Only for the events PostPrimaryFailover and PostSwitchover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<DnsHook>,

    /// Runs a container, with the hook variables in its environment. The hook fails on a non-zero exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobHook>,

    /// Name of a PodTemplate in this namespace to run as the hook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub pod_template_name: Option<String>,
}

impl Hook {
    /// Returns the events that run the hook, whether they are listed in `events` or in `on`.
    pub fn runs_on(&self) -> impl Iterator<Item = HookEvent> {
        self.events.iter().chain(&self.on).copied()
    }
}

fn timeout() -> Duration {
    Duration::from_ms(60_000)
}

/// An event that triggers hooks.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub enum HookEvent {
    /// A failure was detected.
    OnFailureDetection,
    /// Before a switchover.
    PreSwitchover,
    /// Before a failover changes any server.
    PreFailover,
    /// After clients are routed to the new primary, in a failover or a switchover.
    PostPrimaryFailover,
    /// After the replicas of a failed intermediate primary were moved to another source.
    PostIntermediateFailover,
    /// After a failover, a switchover or the recovery of an intermediate primary has completed.
    PostFailover,
    /// After a failover or switchover failed, was refused or was rolled back.
    PostUnsuccessfulFailover,
    /// After a switchover.
    PostSwitchover,
}

/// Effect of a failed hook, or of a service that does not answer an http or sql hook. For whenUnreachable, the default
/// is Abort, which fails the hook. Ignore lets it pass.
#[derive(JsonSchema, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum FailurePolicy {
    /// A failure on `PreFailover` or `PreSwitchover` refuses the failover or switchover.
    Abort,
    /// The failure is only reported.
    #[default]
    Ignore,
}

/// An HTTP request.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct HttpHook {
    /// URL of the request. $(NAME) is replaced by the hook variable NAME, for example $(BATON_CLUSTER).
    /// $(secret.KEY) is replaced by a key of secretName, also in headers and body. It can hold the whole URL.
    #[schemars(length(min = 1, max = 2048), regex(pattern = r"^(https?://|[$][(]secret[.])"))]
    pub url: String,

    /// HTTP method: GET, POST (default), PUT, PATCH or DELETE.
    #[serde(default = "post")]
    #[schemars(regex(pattern = r"^(GET|POST|PUT|PATCH|DELETE)$"))]
    pub method: String,

    /// Request headers. $(NAME) in a value is replaced by the hook variable NAME.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(extend("maxProperties" = 32))]
    pub headers: BTreeMap<String, String>,

    /// Request body. $(NAME) is replaced by the hook variable NAME. Default: all hook variables as JSON, or no body for
    /// GET.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16384))]
    pub body: Option<String>,

    /// Regular expression that the body of the response must match, for example "errcode":\s*0. Default: any body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub expect: Option<String>,

    /// Name of a Secret in this namespace. Its entries are sent as headers, unless the request uses $(secret.KEY). The
    /// key ca.crt is not sent: it holds the only CA to trust.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

fn post() -> String {
    "POST".to_owned()
}

/// An SQL statement and the server to run it on.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct SqlHook {
    /// Name of a Secret in this namespace with the keys host, port, username, password and database. With the optional
    /// key ca.crt, TLS is required and verified.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// SQL statement, with a ? placeholder for each parameter. The hook fails if a row of the result has a column named
    /// veto that is not NULL, empty or 0. That value is the message.
    #[schemars(length(min = 1, max = 16384))]
    pub statement: String,

    /// Hook variables to bind to the ? placeholders, in order, for example BATON_NEW_PRIMARY.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 64)))]
    pub params: Vec<String>,
}

/// A DNS name to point at the new primary.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct DnsHook {
    /// Dynamic DNS update (RFC 2136) to send. In a hook, its name field is required.
    pub rfc2136: Rfc2136,
}

/// Dynamic update of a DNS zone (RFC 2136).
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct Rfc2136 {
    /// Address of the DNS server, as host:port. Updates are sent over TCP.
    #[schemars(length(min = 1, max = 262))]
    pub server: String,

    /// DNS zone to update, for example db.example.
    #[schemars(length(min = 1, max = 253))]
    pub zone: String,

    /// DNS name to point at the primary, for example shop.db.example. Required in a hook. In routing.dns, the default
    /// is spec.domain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub name: Option<String>,

    /// TTL of the DNS record. Default: 5s.
    #[serde(default = "ttl")]
    pub ttl: Duration,

    /// Name of a Secret in this namespace with the TSIG key that signs updates. Its keys are name, algorithm
    /// (hmac-sha256, hmac-sha384 or hmac-sha512) and secret (Base64).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub tsig_secret_name: Option<String>,
}

fn ttl() -> Duration {
    Duration::from_ms(5000)
}

/// A container that runs as a hook.
#[derive(KubeSchema, Serialize, Deserialize, Clone, Debug, PartialEq)]
#[serde(rename_all = "camelCase")]
pub struct JobHook {
    /// Container image.
    #[schemars(length(min = 1, max = 512))]
    pub image: String,

    /// Entrypoint of the container. Default: the image's entrypoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 4096)))]
    pub command: Vec<String>,

    /// Arguments to the entrypoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 4096)))]
    pub args: Vec<String>,

    /// Environment variables in addition to the hook variables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<EnvVar>,

    /// Secrets and ConfigMaps to read environment variables from.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub env_from: Vec<EnvFromSource>,

    /// ServiceAccount of the pod. If unset, no API token is mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
}
