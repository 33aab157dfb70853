//! Converts a `MysqlCluster` and its resolved references to the engine's desired state. Performs no IO.
//!
//! Errors that the CRD's validation rules cannot detect are reported here, with a reason and a hint.

mod failover;
mod routing;
mod servers;

use std::{collections::BTreeMap, sync::Arc};

use crate::core::model::policy::patterns::Pattern;
use jiff::Timestamp;
use kube::ResourceExt;
use secrecy::ExposeSecret;

use super::{
    claims::Duplicate,
    dereference::{PodServer, Secrets},
    status::{Problem, workload},
};
use crate::{
    controllers::{
        failover::records::{membership::membership, rebuild},
        hooks::spec as hook_spec,
        instances::members,
        model::{connect::SessionState, key_of, off, routes::ExternalRoutes},
        quarantine::export_job,
    },
    core::model::{
        id::{AddrError, Epoch, ServerAddr},
        network::{Network, NetworkError},
        policy::{
            DiscoverFrom, Discovery, InstancePolicy, Policy, Promotion, PromotionRule, RelayLog, RuleMatch,
            Verification, Within,
            patterns::{Compiler, PatternError},
        },
    },
    k8s::{
        names,
        secrets::{Loaded, SecretError},
    },
    v1alpha1::{
        MysqlCluster, MysqlClusterSpec, mysql_cluster as wire,
        mysql_cluster::{PromotionMatch, proxy::PROXY_READY},
    },
};

pub(crate) use self::{
    routing::{primary_service_config, routes},
    servers::{listed_addresses, servers, under_maintenance},
};
pub(crate) use crate::controllers::model::{
    connect::{Account, Connect, Pem},
    desired::Desired,
};

/// Reasons for rejecting a `MysqlCluster`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Invalid {
    /// A server address is invalid.
    #[error("spec.{field}: {error}")]
    Address {
        /// Spec field that holds the address.
        field: &'static str,
        /// Parse error.
        error: AddrError,
    },
    /// The spec lists a server twice.
    #[error("spec.servers: {0} is listed twice (host names are case-insensitive); remove one entry")]
    ServerTwice(ServerAddr),
    /// The spec lists a route, such as a Service or DNS name, twice, so that it would point to two sets of servers.
    #[error("spec.routing: {0} is listed twice; remove one entry")]
    RouteTwice(String),
    /// A regular expression is invalid.
    #[error("spec.{field}: {pattern:?} is not a supported regular expression")]
    Pattern {
        /// Spec field that holds the pattern.
        field: &'static str,
        /// The pattern as written in the spec.
        pattern: String,
    },
    /// A field exceeds a limit, which the message names.
    #[error("{0}")]
    Limit(String),
    /// An entry of `discovery.networks` is not a network.
    #[error("spec.discovery.networks: {0}")]
    Network(#[from] NetworkError),
    /// `spec.podSelector` is invalid, or its pods cannot be listed or exceed a limit.
    #[error("spec.podSelector cannot be used: {0}")]
    Selector(String),
    /// A Secret cannot be used.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The last attempt to read the Secrets failed. Holds a copy of that error.
    #[error("{message}")]
    Unusable {
        /// Condition reason in CamelCase.
        category: &'static str,
        /// Error message.
        message: String,
    },
    /// Another `MysqlCluster` of the namespace owns the cluster name, a server or a route.
    #[error(transparent)]
    Duplicate(#[from] Duplicate),
    /// The cluster has only instances, and they are being created or are stopped.
    #[error("{}", .0.message)]
    NoInstances(Problem),
}

impl Invalid {
    /// Returns the CamelCase reason for conditions, Events and metrics.
    pub(crate) fn category(&self) -> &'static str {
        match self {
            Self::Address { .. }
            | Self::ServerTwice(_)
            | Self::RouteTwice(_)
            | Self::Pattern { .. }
            | Self::Limit(_)
            | Self::Network(_)
            | Self::Selector(_) => "InvalidSpec",
            Self::Secret(error) => error.category(),
            Self::Unusable { category, .. } => category,
            Self::Duplicate(duplicate) => duplicate.category(),
            Self::NoInstances(_) => members::CREATING,
        }
    }

    /// Returns the reason and the message for the status.
    pub(super) fn into_problem(self) -> Problem {
        match self {
            Self::NoInstances(problem) => problem,
            error => Problem { category: error.category().to_owned(), message: error.to_string() },
        }
    }
}

/// Returns the display name of a cluster. This is `spec.clusterName` if set, else the last result of
/// `spec.queries.clusterName` as stored in the status, else the object's name.
pub(crate) fn cluster_name(cluster: &MysqlCluster) -> String {
    let spec = &cluster.spec;
    let has_query = spec.queries.as_ref().is_some_and(|queries| queries.cluster_name.is_some());
    let queried = || cluster.status.as_ref()?.cluster_name.clone().filter(|_| has_query);
    spec.cluster_name.clone().or_else(queried).unwrap_or_else(|| cluster.name_any())
}

/// Validates a `MysqlCluster` and converts it to the engine's desired state.
pub(crate) fn validate(
    cluster: &MysqlCluster,
    secrets: &Secrets,
    pods: &BTreeMap<ServerAddr, PodServer>,
    now: Timestamp,
) -> Result<Desired, Invalid> {
    let spec = &cluster.spec;
    let servers = servers(spec, pods)?;
    let hooks = hook_spec::settings(spec).map_err(Invalid::Limit)?;
    let status = cluster.status.clone().unwrap_or_default();
    let mut policy = Policy {
        cluster_name: cluster_name(cluster),
        maintenance: under_maintenance(&spec.maintenance, &servers, spec.port, now)?,
        rebuilding: rebuild::unusable(&status),
        servers,
        discovery: discovery(spec)?,
        promotion: promotion(spec)?,
        detection: failover::detection(spec),
        failover: failover::failover(spec),
        replication_account: secrets.credentials.text_opt("replication-username")?.is_some(),
        semi_sync: failover::semi_sync(spec),
        auto: spec.durability_mode() == wire::DurabilityMode::Auto,
        repair_replicas: spec.repair.replicas == wire::RepairMode::Repair,
        paused: spec.paused,
        all_paused: None,
        hooks: hook_spec::wanted(&hooks),
        reading: routing::reading(spec),
        verification: verification(&spec.tls),
        instances: instance_policy(cluster, secrets)?,
    };
    if off::releases_servers(cluster) {
        off::release(&mut policy);
    }
    policy.promotion.rules.extend(members::adoption_rule(cluster));
    // The other side of a standby replicates from this cluster, but is no part of it.
    policy.discovery.follow &= status.standby.is_none();
    let semi_sync = status.semi_sync.as_ref().and_then(membership);
    if let Some(route) = routing::first_duplicate(&key_of(cluster), spec) {
        return Err(Invalid::RouteTwice(route));
    }
    let has_proxy_status = status.conditions.iter().any(|condition| condition.type_ == PROXY_READY);
    Ok(Desired {
        key: key_of(cluster),
        uid: cluster.uid().unwrap_or_default(),
        generation: cluster.metadata.generation,
        domain: spec.domain.clone(),
        connect: connect(cluster, secrets, pods, &policy.discovery.networks)?,
        policy,
        invalid_name: names::invalid_in(spec),
        instances_problem: members::problem(cluster),
        routing: primary_service_config(spec),
        routes: ExternalRoutes { has_proxy_status, ..ExternalRoutes::of(cluster) },
        hooks,
        has_standby: spec.standby.is_some(),
        leaving: pods.iter().filter_map(|(addr, pod)| Some((addr.clone(), pod.leaving.clone()?))).collect(),
        export: export_job::settings_of(spec, pods),
        saved: export_job::exported_servers(&status),
        rebuilds: rebuild::rebuilds(&status),
        rebuilt: status.rebuilt.clone(),
        known: servers::known(&status),
        workload: status.primary_workload.as_ref().map(workload::parse),
        registered: Arc::default(),
        primary: status.primary.and_then(|text| text.parse().ok()),
        epoch: Epoch(status.epoch.and_then(|epoch| u64::try_from(epoch).ok()).unwrap_or_default()),
        semi_sync,
    })
}

fn instance_policy(cluster: &MysqlCluster, secrets: &Secrets) -> Result<InstancePolicy, SecretError> {
    let spec = &cluster.spec;
    if !spec.has_only_instances() {
        return Ok(InstancePolicy::default());
    }
    let generated = spec.credentials.secret_name == wire::instances::names::operator_secret(&cluster.name_any());
    let user = secrets.credentials.text_opt("replication-username")?.filter(|_| generated);
    Ok(InstancePolicy {
        asynchronous: spec.durability.mode == wire::DurabilityMode::AsFound,
        replication_user: user.map(|user| user.expose_secret().to_owned()),
        standby: cluster.status.as_ref().and_then(crate::controllers::instances::standby::stored::mode),
        rewinds: crate::controllers::instances::rewind::obstacle_in(spec).is_none(),
    })
}

fn pattern(compiler: &mut Compiler, field: &'static str, given: &str, pattern: &str) -> Result<Pattern, Invalid> {
    compiler.compile(pattern).map_err(|error| match error {
        PatternError::Syntax => Invalid::Pattern { field, pattern: given.to_owned() },
        limit => Invalid::Limit(format!("spec.{field}: {given:?} {limit}")),
    })
}

/// Compiles a glob that must match the whole host name. `*` matches any text and `?` matches one character.
fn glob(compiler: &mut Compiler, field: &'static str, given: &str) -> Result<Pattern, Invalid> {
    let escaped = regex::escape(given).replace(r"\*", ".*").replace(r"\?", ".");
    pattern(compiler, field, given, &format!("^{escaped}$"))
}

fn discovery(spec: &MysqlClusterSpec) -> Result<Discovery, Invalid> {
    let mut compiler = Compiler::default();
    let ignore = spec.discovery.ignore.iter().map(|text| pattern(&mut compiler, "discovery.ignore", text, text));
    Ok(Discovery {
        follow: spec.discovery.follow,
        from: match spec.discovery.from {
            wire::DiscoverFrom::ProcessList => DiscoverFrom::ProcessList,
            wire::DiscoverFrom::ReplicaHosts => DiscoverFrom::ReplicaHosts,
        },
        ignore: ignore.collect::<Result<_, _>>()?,
        networks: spec.discovery.networks.iter().map(|text| text.parse()).collect::<Result<_, _>>()?,
        port: spec.port,
    })
}

fn verification(tls: &wire::Tls) -> Verification {
    match tls.effective_mode() {
        wire::TlsMode::Disabled => Verification::NoTls,
        wire::TlsMode::VerifyCA | wire::TlsMode::VerifyIdentity => Verification::Verified,
        wire::TlsMode::Preferred | wire::TlsMode::Required => Verification::Unverified,
    }
}

pub(crate) fn promotion_rule(rule: wire::PromotionRule) -> PromotionRule {
    match rule {
        wire::PromotionRule::Must => PromotionRule::Must,
        wire::PromotionRule::Prefer => PromotionRule::Prefer,
        wire::PromotionRule::Neutral => PromotionRule::Neutral,
        wire::PromotionRule::PreferNot => PromotionRule::PreferNot,
        wire::PromotionRule::MustNot => PromotionRule::MustNot,
    }
}

fn rule_match(compiler: &mut Compiler, given: &PromotionMatch) -> Result<RuleMatch, Invalid> {
    Ok(RuleMatch {
        host: given.host.as_deref().map(|host| glob(compiler, "promotion.rules", host)).transpose()?,
        zone: given.zone.clone(),
        region: given.region.clone(),
        labels: given.labels.clone(),
        server_uuid: given.server_uuid.as_deref().map(str::to_ascii_lowercase),
        host_pattern: given
            .host_pattern
            .as_deref()
            .map(|text| pattern(compiler, "promotion.rules", text, text))
            .transpose()?,
    })
}

#[expect(clippy::cast_precision_loss, reason = "a lag limit beyond 2^53 ms is no limit")]
fn promotion(spec: &MysqlClusterSpec) -> Result<Promotion, Invalid> {
    let given = &spec.promotion;
    let mut compiler = Compiler::default();
    let rules =
        given.rules.iter().map(|entry| Ok((rule_match(&mut compiler, &entry.matches)?, promotion_rule(entry.rule))));
    Ok(Promotion {
        registered: BTreeMap::new(),
        rules: rules.collect::<Result<_, Invalid>>()?,
        within: match given.within {
            wire::Within::Anywhere => Within::Anywhere,
            wire::Within::Region => Within::Region,
            wire::Within::Zone => Within::Zone,
        },
        max_lag_s: given.max_lag.map(|lag| lag.as_ms() as f64 / 1000.0),
        relay_log: match given.relay_log {
            wire::RelayLog::Wait => RelayLog::Wait,
            wire::RelayLog::Refuse => RelayLog::Refuse,
        },
    })
}

/// Reads a MySQL account from the `username` and `password` keys of a Secret.
///
/// # Errors
/// [`SecretError`] if a key is missing or is not UTF-8.
pub(crate) fn account(secret: &Loaded) -> Result<Account, SecretError> {
    let user = secret.text("username")?.expose_secret().to_owned();
    Ok(Account { user, password: secret.text("password")? })
}

fn connect(
    cluster: &MysqlCluster,
    secrets: &Secrets,
    pods: &BTreeMap<ServerAddr, PodServer>,
    networks: &[Network],
) -> Result<Connect, SecretError> {
    let (spec, credentials) = (&cluster.spec, &secrets.credentials);
    let replication = match credentials.text_opt("replication-username")? {
        Some(user) => {
            Some(Account { user: user.expose_secret().to_owned(), password: credentials.text("replication-password")? })
        }
        None => None,
    };
    let client = match &secrets.client {
        Some(secret) => Some((Pem(secret.bytes("tls.crt")?), Pem(secret.bytes("tls.key")?))),
        None => None,
    };
    let names = pods.iter().filter_map(|(addr, pod)| Some((addr.clone(), pod.tls_name.clone()?)));
    let exempt = spec.servers.iter().filter(|_| !networks.is_empty());
    // Skip the SQL queries of `spec.queries` for values that the spec sets explicitly.
    let mut queries = spec.queries.clone().unwrap_or_default();
    queries.cluster_name.take_if(|_| spec.cluster_name.is_some());
    queries.domain.take_if(|_| spec.domain.is_some());
    Ok(Connect {
        account: account(credentials)?,
        account_before: None,
        replication,
        tls_mode: spec.tls.effective_mode(),
        learned: SessionState::of(cluster),
        ca: secrets.ca.as_ref().map(|secret| secret.bytes("ca.crt").map(Pem)).transpose()?,
        client,
        tls_names: names.collect(),
        networks: networks.to_vec(),
        exempt_hosts: exempt.map(|server| server.host.to_ascii_lowercase()).collect(),
        queries,
        lag_query: spec.promotion.lag_query.clone(),
        read_replica_hosts: spec.discovery.from == wire::DiscoverFrom::ReplicaHosts,
        keeps_semi_sync: failover::semi_sync(spec).is_some(),
        heartbeat_ms: failover::detection(spec).heartbeat_ms,
        check_factor: failover::check_factor(spec),
    })
}

#[cfg(test)]
pub(crate) mod tests;
