//! Reads the spec of a `MysqlFleet` and the Secret of its inventory source, and writes its status.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client, ResourceExt, core::DeserializeGuard};
use secrecy::{ExposeSecret, SecretString};
use serde_json::{Map, Value};

use crate::{
    core::{
        fleet::{PROBLEMS_MAX, Prune, Row},
        model::id::ClusterKey,
        report::{
            reason::Reason,
            redact::{header_secrets, redact, unlike_user},
        },
    },
    k8s::{
        cache,
        conditions::{self, DesiredCondition},
        deadline::{CALL, CallError, call},
        secrets::{SecretError, fetch},
        status::update,
    },
    v1alpha1::{
        MysqlFleet, MysqlFleetStatus,
        common::Truth,
        mysql_fleet::{HttpSource, Seed, SqlSource},
    },
};

/// Minimum time between two reads of an inventory.
const INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Longest error message in a fleet's status, in bytes. An error of the API server can quote the whole template.
const PROBLEM_LEN_MAX: usize = 2048;
/// Condition reasons of transient failures, which can clear without user action.
const TRANSIENT_REASONS: [Reason; 2] = [Reason::SourceFailed, Reason::ApiUnavailable];
/// The CA certificate's key in a source's Secret. For an HTTP source, all other keys are sent as headers.
const CA: &str = "ca.crt";

/// A `MysqlFleet` from the API server, which may have failed to parse.
pub(crate) type FleetObject = DeserializeGuard<MysqlFleet>;

/// The source of a fleet's inventory, with the credentials to read it. `Debug` prints none of it, because it contains
/// secrets.
#[derive(derive_more::Debug, Clone)]
pub(crate) enum Source {
    /// A SQL query on a MySQL database.
    #[debug("Sql")]
    Sql {
        /// Host name or IP address.
        host: String,
        /// TCP port.
        port: u16,
        /// User name.
        user: String,
        /// Password.
        password: SecretString,
        /// Default database.
        database: Option<String>,
        /// CA certificate for verifying the server, as PEM.
        ca: Option<Vec<u8>>,
        /// Query that returns the inventory rows.
        query: String,
    },
    /// An HTTP request.
    #[debug("Http")]
    Http {
        /// Request URL.
        url: String,
        /// JSON pointer to the rows in the response. Empty if the response itself is the list of rows.
        pointer: String,
        /// Request headers from the Secret. Their values are confidential.
        headers: BTreeMap<String, String>,
        /// CA certificate as PEM. If set, no other authority is trusted.
        ca: Option<Vec<u8>>,
    },
    /// Rows listed in the spec (`source.seeds`).
    #[debug("Rows")]
    Rows(Vec<Row>),
}

impl Source {
    /// Returns the password or the header values that are sent to the inventory, for redaction.
    pub(crate) fn secrets(&self) -> Vec<SecretString> {
        match self {
            Self::Sql { user, password, .. } => {
                unlike_user((user, password.expose_secret())).into_iter().map(SecretString::from).collect()
            }
            Self::Http { headers, .. } => {
                headers.values().flat_map(|value| header_secrets(value)).map(SecretString::from).collect()
            }
            Self::Rows(_) => Vec::new(),
        }
    }
}

/// A `MysqlFleet` object.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Fleet {
    /// The trimmed object, in which each field of the template is a string of JSON.
    object: MysqlFleet,
}

impl Fleet {
    /// Skips a fleet that cannot be parsed, so that it does not stop other fleets. Its status has the error.
    pub(crate) fn parsed(guard: FleetObject) -> Option<Self> {
        guard.0.ok().map(|object| Self { object })
    }

    /// Returns the namespace and name.
    pub(crate) fn key(&self) -> ClusterKey {
        ClusterKey { namespace: self.object.namespace().unwrap_or_default(), name: self.object.name_any() }
    }

    /// Returns `metadata.generation`.
    pub(crate) fn generation(&self) -> Option<i64> {
        self.object.metadata.generation
    }

    /// Checks whether the status does not reflect the current generation of the spec yet.
    pub(crate) fn is_new(&self) -> bool {
        self.object.status.as_ref().and_then(|status| status.observed_generation) != self.object.metadata.generation
    }

    /// Returns the time between two reads of the inventory.
    pub(crate) fn interval(&self) -> Duration {
        Duration::from_millis(self.object.spec.interval.as_ms()).max(INTERVAL_MIN)
    }

    /// Returns `spec.template`, the spec fields that all clusters of the fleet share. The result can take a hundred times
    /// the memory of its text, so it must not be held while a task waits.
    pub(crate) fn parse_template(&self) -> Map<String, Value> {
        let fields = self.object.spec.template.iter();
        fields.filter_map(|(name, text)| Some((name.clone(), serde_json::from_str(text.as_str()?).ok()?))).collect()
    }

    /// Returns a message that names the size limit that the template exceeds, if any. [`Fleet::parse_template`] is
    /// empty in that case.
    pub(crate) fn excess(&self) -> Option<&str> {
        cache::excess(&self.object.metadata)
    }

    /// Checks whether the paging fields in the response of an HTTP source are ignored.
    pub(crate) fn single_page(&self) -> bool {
        self.object.spec.source.http.as_ref().is_some_and(|http| http.single_page == Some(true))
    }

    /// Returns the rules for deleting `MysqlCluster` objects that the inventory no longer lists.
    pub(crate) fn prune(&self) -> Prune {
        let prune = &self.object.spec.prune;
        Prune {
            after_ms: prune.after.map(crate::v1alpha1::common::Duration::as_ms),
            keep_when_down: prune.keep_when_down,
            max_share: prune.max_share,
        }
    }

    /// Returns the inventory source, with the credentials read from its Secret.
    pub(crate) async fn source(&self, client: &Client) -> Result<Source, SecretError> {
        let secrets: Api<Secret> = Api::namespaced(client.clone(), &self.key().namespace);
        let source = &self.object.spec.source;
        match (&source.sql, &source.http) {
            (Some(sql), _) => database(&secrets, sql).await,
            (None, Some(http)) => request(&secrets, http).await,
            (None, None) => Ok(Source::Rows(source.seeds.iter().flatten().map(row).collect())),
        }
    }
}

fn row(seed: &Seed) -> Row {
    let pairs = [("name", seed.name.clone()), ("host", seed.host.clone())];
    // Omit the default port. The API server fills it in, and it must not contradict a port given in `host`.
    let port = (seed.port != crate::v1alpha1::mysql_cluster::MYSQL_PORT).then(|| ("port", seed.port.to_string()));
    let domain = seed.domain.clone().map(|domain| ("domain", domain));
    pairs.into_iter().chain(port).chain(domain).map(|(column, value)| (column.to_owned(), value)).collect()
}

async fn database(secrets: &Api<Secret>, sql: &SqlSource) -> Result<Source, SecretError> {
    let secret = fetch(secrets, &sql.secret_name).await?;
    let text = |key| secret.text_opt(key).map(|text| text.map(|text| text.expose_secret().to_owned()));
    let port = text("port")?.map(|text| text.trim().parse());
    Ok(Source::Sql {
        host: secret.text("host")?.expose_secret().trim().to_owned(),
        port: match port {
            Some(Ok(port)) => port,
            Some(Err(_)) => return Err(SecretError::NotText { name: sql.secret_name.clone(), key: "port" }),
            None => crate::v1alpha1::mysql_cluster::MYSQL_PORT,
        },
        user: secret.text("username")?.expose_secret().to_owned(),
        password: secret.text("password")?,
        database: text("database")?,
        ca: secret.bytes(CA).ok(),
        query: sql.query.clone(),
    })
}

async fn request(secrets: &Api<Secret>, http: &HttpSource) -> Result<Source, SecretError> {
    let secret = match &http.secret_name {
        Some(name) => Some(fetch(secrets, name).await?),
        None => None,
    };
    let mut headers = BTreeMap::new();
    for (key, value) in secret.iter().flat_map(crate::k8s::secrets::Loaded::texts).filter(|(key, _)| key != CA) {
        headers.insert(key, value);
    }
    let ca = secret.and_then(|secret| secret.bytes(CA).ok());
    let pointer = http.pointer.clone().unwrap_or_default();
    Ok(Source::Http { url: http.url.clone(), pointer, headers, ca })
}

/// Result of one synchronization of a fleet with its inventory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SyncResult {
    /// Number of clusters in the inventory. `None` if the inventory could not be read.
    pub clusters: Option<usize>,
    /// Number of the fleet's `MysqlCluster` objects that the inventory does not list.
    pub missing: usize,
    /// Error messages, most important first.
    pub problems: Vec<String>,
    /// Parts of the inventory that were ignored or guessed.
    pub warnings: Vec<String>,
    /// Condition reason in CamelCase.
    pub reason: &'static str,
    /// Number of listed clusters that are ready.
    pub ready: usize,
    /// The listed clusters that could not fail over, each with the reason.
    pub unprotected: Vec<String>,
}

impl SyncResult {
    /// Redacts `secrets` from the problems and warnings, which quote the inventory's errors and values.
    pub(crate) fn redacted(self, secrets: &[SecretString]) -> Self {
        let redacted = |problem: &String| redact(problem, secrets.iter().map(ExposeSecret::expose_secret));
        let [problems, warnings] = [&self.problems, &self.warnings].map(|list| list.iter().map(redacted).collect());
        Self { problems, warnings, ..self }
    }
}

/// API access to the `MysqlFleet` objects.
#[derive(Clone)]
pub(crate) struct Fleets {
    client: Client,
}

impl Fleets {
    pub(crate) fn new(client: &Client) -> Self {
        Self { client: client.clone() }
    }

    /// Reads the fleet with this name, as the watch would deliver it.
    #[cfg(test)]
    pub(super) async fn read(&self, name: &str) -> Option<Fleet> {
        cache::list(&Api::<FleetObject>::all(self.client.clone()))
            .await
            .ok()?
            .into_iter()
            .filter_map(Fleet::parsed)
            .find(|it| it.object.name_any() == name)
    }

    /// Checks on the API server that the fleet still exists with the same spec. A watch can be stale for a long time.
    pub(crate) async fn is_current(&self, fleet: &Fleet) -> Result<bool, CallError> {
        let api = Api::<MysqlFleet>::namespaced(self.client.clone(), &fleet.key().namespace);
        let stored = call("read the MysqlFleet", api.get_metadata_opt(&fleet.key().name)).await?;
        Ok(stored.is_some_and(|stored| {
            stored.uid() == fleet.object.uid() && stored.metadata.generation == fleet.generation()
        }))
    }

    /// Writes the status of a fleet if it has changed. `found` is `None` while the inventory has not been read for the
    /// current spec.
    pub(crate) async fn write_status(&self, fleet: &Fleet, found: Option<&SyncResult>) -> Result<(), CallError> {
        let api: Api<cache::Trimmed<MysqlFleet>> =
            cache::lean(Api::namespaced(self.client.clone(), &fleet.key().namespace));
        let change = |object: &cache::Trimmed<MysqlFleet>| {
            let before = object.0.status.clone().unwrap_or_default();
            Ok::<_, Infallible>(
                Some(status(found, &before, fleet.object.metadata.generation)).filter(|status| *status != before),
            )
        };
        Ok(update(&api, &fleet.key().name, CALL, change).await.map(drop)?)
    }
}

fn status(found: Option<&SyncResult>, before: &MysqlFleetStatus, generation: Option<i64>) -> MysqlFleetStatus {
    let render =
        |wanted: [DesiredCondition; 3]| conditions::render(&before.conditions, &wanted, generation, Timestamp::now());
    let Some(found) = found else {
        let wanted = [("Ready", Truth::Unknown), ("Reconciling", Truth::True), ("Stalled", Truth::False)];
        let reading = |(type_, truth)| DesiredCondition::new(type_, truth, "Reading", "the inventory is being read");
        let conditions = render(wanted.map(reading));
        return MysqlFleetStatus { observed_generation: generation, conditions, ..before.clone() };
    };
    let number = |count: usize| i64::try_from(count).ok();
    let short = |text: &String| conditions::cut(text, PROBLEM_LEN_MAX).to_owned();
    let message = found.problems.first().or(found.warnings.first()).map(short).unwrap_or_default();
    let condition = |type_, holds: bool| DesiredCondition::new(type_, Truth::from(holds), found.reason, &message);
    let (healthy, transient) =
        (found.problems.is_empty(), TRANSIENT_REASONS.iter().any(|reason| reason.is(found.reason)));
    let stalled = !healthy && !transient;
    let read = found.clusters.is_some();
    MysqlFleetStatus {
        observed_generation: generation,
        clusters: found.clusters.and_then(number).or(before.clusters),
        ready: number(found.ready).filter(|_| read),
        protected: found.clusters.and_then(|all| number(all.saturating_sub(found.unprotected.len()))),
        unprotected: found.unprotected.iter().take(PROBLEMS_MAX).cloned().collect(),
        missing: number(found.missing).filter(|_| read).or(before.missing),
        problems: found.problems.iter().take(PROBLEMS_MAX).map(short).collect(),
        warnings: found.warnings.iter().map(short).collect(),
        conditions: render([
            condition("Ready", healthy),
            condition("Reconciling", transient),
            condition("Stalled", stalled),
        ]),
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
    use serde_json::json;

    use super::*;
    use crate::{
        controllers::optional_kinds::{Missing, POLL_INTERVAL, UNAVAILABLE_RETRY, watch},
        testing::api_server::{ApiServer, Fault, Verb},
    };

    /// Returns `type status reason` for each condition.
    fn summary(status: &MysqlFleetStatus) -> Vec<String> {
        let summary = |one: &Condition| format!("{} {} {}", one.type_, one.status, one.reason);
        status.conditions.iter().map(summary).collect()
    }

    #[test]
    fn conditions_distinguish_transient_failures_from_those_that_need_a_fix() {
        let found = |problems: &[&str], reason| SyncResult {
            ready: 0,
            unprotected: Vec::new(),
            clusters: Some(2),
            missing: 0,
            problems: problems.iter().map(|problem| (*problem).to_owned()).collect(),
            warnings: Vec::new(),
            reason,
        };
        let reading = status(None, &MysqlFleetStatus::default(), Some(1));
        assert_eq!(summary(&reading), ["Ready Unknown Reading", "Reconciling True Reading", "Stalled False Reading"]);
        let healthy = status(Some(&found(&[], "InStep")), &reading, Some(1));
        assert_eq!(summary(&healthy), ["Ready True InStep", "Reconciling False InStep", "Stalled False InStep"]);
        let wrong = status(Some(&found(&["it has no name"], "Incomplete")), &healthy, Some(1));
        assert_eq!(
            summary(&wrong),
            ["Ready False Incomplete", "Reconciling False Incomplete", "Stalled True Incomplete"]
        );
        assert_eq!(wrong.conditions[2].message, "it has no name");
        for reason in ["SourceFailed", "ApiUnavailable"] {
            let transient = status(Some(&found(&["no answer in time"], reason)), &healthy, Some(1));
            let wanted =
                ["Ready False", "Reconciling True", "Stalled False"].map(|summary| format!("{summary} {reason}"));
            assert_eq!(summary(&transient), wanted, "a transient failure must not end a wait for the fleet");
        }
        let changed = status(None, &wrong, Some(2));
        assert_eq!((changed.observed_generation, changed.clusters, changed.problems.len()), (Some(2), Some(2), 1));
    }

    #[test]
    fn problems_do_not_quote_the_token_of_the_source() {
        let headers = [("Authorization".to_owned(), "Bearer t0ken-of-the-cmdb".to_owned())].into();
        let source = Source::Http { url: String::new(), pointer: String::new(), headers, ca: None };
        let found = SyncResult {
            problems: vec!["line 1: \"t0ken-of-the-cmdb\" is no port".to_owned()],
            ..SyncResult::default()
        };
        assert_eq!(found.redacted(&source.secrets()).problems, ["line 1: \"[redacted]\" is no port"]);
    }

    fn with_fleet() -> ApiServer {
        let server = ApiServer::new();
        let spec = json!({ "source": { "seeds": [] }, "template": {} });
        server.put(
            "mysqlfleets",
            &json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlFleet",
                "metadata": { "name": "all", "namespace": "here" }, "spec": spec }),
        );
        server
    }

    #[tokio::test(start_paused = true)]
    async fn watch_polls_if_watching_is_forbidden_and_reports_no_fleets_if_listing_is() {
        for (forbidden, listed, pause) in [(Verb::Watch, 1, POLL_INTERVAL), (Verb::List, 0, UNAVAILABLE_RETRY)] {
            let server = with_fleet();
            server.set_faults(move |call| (call.verb == forbidden).then_some(Fault::Refuse(403)));
            let started = tokio::time::Instant::now();
            let events: Vec<_> =
                watch(Api::<FleetObject>::all(server.client()), Missing::Empty).take(2 * (2 + listed)).collect().await;
            assert_eq!(
                events.iter().filter(|event| matches!(event, Ok(kube::runtime::watcher::Event::InitDone))).count(),
                2,
                "{events:?}"
            );
            assert!((pause..pause * 2).contains(&started.elapsed()), "{forbidden:?}: {:?}", started.elapsed());
        }
    }

    #[tokio::test]
    async fn cached_fleet_is_not_current_after_a_spec_change_or_deletion() {
        let server = with_fleet();
        let fleets = Fleets::new(&server.client());
        let cached = fleets.read("all").await.unwrap();
        assert!(fleets.is_current(&cached).await.unwrap());
        let mut object = server.object("mysqlfleets", "here", "all").unwrap();
        object["spec"]["interval"] = json!("30s");
        server.put("mysqlfleets", &object);
        assert!(!fleets.is_current(&cached).await.unwrap());
        let cached = fleets.read("all").await.unwrap();
        server.remove("mysqlfleets", "here", "all");
        assert!(!fleets.is_current(&cached).await.unwrap());
    }
}
