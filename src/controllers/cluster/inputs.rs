//! Converts Kubernetes resources into the inputs of the engine and the options of the MySQL sessions.

use std::sync::Arc;

use jiff::Timestamp;

use crate::{
    api::{MysqlFailover, MysqlOperation, MysqlRegistrationSpec, MysqlSwitchover, mysql_cluster as wire},
    controllers::{
        cluster::{
            change::Refusal,
            validate::{self, Connect},
        },
        failover::{operations, records, switchovers},
    },
    core::{model::id::ClusterKey, report::reason::Reason},
    engine::facts::{Desired, History},
    mysql::options::{Account, Networks, Options, Pem, Queries, Tls, TlsMode},
};

/// Timeout for connecting to a MySQL server, in milliseconds.
const CONNECT_MS: u64 = 1000;

/// Converts the validated spec into the engine's desired state.
pub(crate) fn desired(spec: &validate::Desired) -> Desired {
    Desired {
        // If the operator does not manage semi-sync, the persisted set of semi-sync replicas is not maintained and may
        // be stale. Ignore it.
        semi_sync: spec.semi_sync.clone().filter(|_| spec.policy.semi_sync.is_some()),
        known: spec.known.clone(),
        workload: spec.workload.clone(),
        ..Desired::new(spec.policy.clone(), spec.primary.clone(), spec.epoch)
    }
}

/// Latest state of a cluster's resources, as reported by the controller.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClusterResources {
    /// Validated spec for the engine. With `None`, the engine must not run.
    pub(crate) desired: Option<Arc<validate::Desired>>,
    /// Reason why the current version of the MysqlCluster was rejected.
    pub(crate) refusal: Option<Refusal>,
    /// MysqlFailover, MysqlSwitchover and MysqlOperation objects of the cluster.
    pub(crate) objects: Objects,
}

impl ClusterResources {
    /// Checks whether the cluster will stay unmanaged until a user corrects its resources.
    pub(crate) fn refused(&self) -> bool {
        // An unavailable API server is a temporary problem that needs no user action.
        let lasts = |refusal: &Refusal| !Reason::ApiUnavailable.is(&refusal.problem.category);
        self.desired.is_none() && self.refusal.as_ref().is_some_and(lasts)
    }

    /// Returns the MysqlRegistration that is in effect. Its audit entries are always the latest ones, even if the
    /// cluster's current resources were rejected.
    pub(crate) fn registered(&self) -> Arc<MysqlRegistrationSpec> {
        let mut registered = self.desired.as_ref().map(|desired| Arc::clone(&desired.registered)).unwrap_or_default();
        if let Some(refusal) = &self.refusal {
            Arc::make_mut(&mut registered).changes.clone_from(&refusal.changes);
        }
        registered
    }
}

/// Cached MysqlFailover, MysqlSwitchover and MysqlOperation objects of one cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct Objects {
    pub(crate) records: Arc<Vec<MysqlFailover>>,
    pub(crate) switchovers: Arc<Vec<MysqlSwitchover>>,
    pub(crate) operations: Arc<Vec<MysqlOperation>>,
}

impl Objects {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.switchovers.is_empty() && self.operations.is_empty()
    }

    /// Checks by pointer comparison whether the lists of failovers, switchovers and operations are all unchanged.
    pub(crate) fn same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.records, &other.records)
            && Arc::ptr_eq(&self.switchovers, &other.switchovers)
            && Arc::ptr_eq(&self.operations, &other.operations)
    }
}

/// Converts a cluster's objects into the engine's history of recoveries and pending user requests.
pub(crate) fn history(objects: &Objects, key: &ClusterKey) -> History {
    history_at(objects, key, Timestamp::now())
}

/// Builds the engine's history of recoveries and pending user requests as of the time `now`.
pub(crate) fn history_at(objects: &Objects, key: &ClusterKey, now: Timestamp) -> History {
    let Objects { records, switchovers, operations } = objects;
    let read = records::history::history(records, &key.name, now);
    let requests = read.requests.into_iter().chain(switchovers::requests(switchovers, records, &key.name, now));
    History {
        past: read.past,
        unfinished: read.unfinished,
        switching: read.switching,
        hold: read.hold,
        last: read.last,
        requests: requests.collect(),
        accepted_losses: read.accepted_losses,
        unresolved: read.unresolved,
        relocations: read.relocations,
        relocating: read.relocating,
        operations: Some(operations::open(operations, &key.name)),
        barred: None,
    }
}

/// Converts the connection settings of the spec into MySQL session options.
pub(crate) fn options(connect: &Connect) -> Options {
    Options {
        operator: account(&connect.account),
        operator_before: connect.account_before.as_ref().map(account),
        replication: connect.replication.as_ref().map(account),
        tls: Tls::new(
            tls_mode(connect.tls_mode),
            connect.ca.as_ref().map(pem),
            connect.client.as_ref().map(|(certificate, key)| (pem(certificate), pem(key))),
            connect.tls_names.clone(),
        ),
        networks: Networks { allowed: connect.networks.clone(), exempt_hosts: connect.exempt_hosts.clone() },
        queries: queries(connect),
        read_replica_hosts: connect.read_replica_hosts,
        keeps_semi_sync: connect.keeps_semi_sync,
        heartbeat_ms: connect.heartbeat_ms,
        connect_ms: CONNECT_MS,
        check_factor: connect.check_factor,
    }
}

fn account(source: &validate::Account) -> Account {
    Account { user: source.user.clone(), password: source.password.clone() }
}

fn pem(source: &validate::Pem) -> Pem {
    Pem(source.0.clone())
}

fn tls_mode(mode: wire::TlsMode) -> TlsMode {
    match mode {
        wire::TlsMode::Disabled => TlsMode::Disabled,
        wire::TlsMode::Preferred => TlsMode::Preferred,
        wire::TlsMode::Required => TlsMode::Required,
        wire::TlsMode::VerifyCA => TlsMode::VerifyCa,
        wire::TlsMode::VerifyIdentity => TlsMode::VerifyIdentity,
    }
}

fn queries(connect: &Connect) -> Queries {
    let queries = connect.queries.clone();
    Queries {
        cluster_name: queries.cluster_name,
        domain: queries.domain,
        promotion_rule: queries.promotion_rule,
        zone: queries.zone,
        region: queries.region,
        environment: queries.environment,
        server_alias: queries.server_alias,
        semi_sync_priority: queries.semi_sync_priority,
        lag: connect.lag_query.clone(),
    }
}

/// Checks whether two sets of session options are equivalent, so that open sessions can be kept.
pub(crate) fn same_options(a: &Options, b: &Options) -> bool {
    let same = |a: &Option<Account>, b: &Option<Account>| match (a, b) {
        (Some(a), Some(b)) => a.is(b),
        (a, b) => a.is_none() == b.is_none(),
    };
    a.operator.is(&b.operator)
        && same(&a.operator_before, &b.operator_before)
        && same(&a.replication, &b.replication)
        && a.networks == b.networks
        && a.tls == b.tls
        && a.queries == b.queries
        && a.read_replica_hosts == b.read_replica_hosts
        && a.keeps_semi_sync == b.keeps_semi_sync
        && a.heartbeat_ms == b.heartbeat_ms
        && a.check_factor == b.check_factor
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::controllers::cluster::validate::tests::desired as validated;

    #[tokio::test]
    async fn sessions_restart_when_the_networks_or_the_previous_account_change() {
        let of = async |networks: &[&str]| {
            let spec = json!({ "servers": [{ "host": "db-1" }], "discovery": { "networks": networks } });
            options(&validated(spec).await.unwrap().connect)
        };
        let (open, limited) = (of(&[]).await, of(&["10.0.0.0/8"]).await);
        assert!(same_options(&limited, &limited.clone()));
        assert!(!same_options(&open, &limited));
        assert!(!same_options(&open, &Options { operator_before: Some(open.operator.clone()), ..open.clone() }));
    }
}
