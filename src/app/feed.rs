//! What the engine and the sessions are fed with: the words of the Kubernetes side in theirs.

use std::sync::Arc;

use jiff::Timestamp;

use crate::{
    api::{MysqlFailover, MysqlOperation, MysqlRegistrationSpec, MysqlSwitchover, mysql_cluster as wire},
    core::id::ClusterKey,
    engine::facts::{Desired, History},
    k8s::{
        controller::{
            change::Refusal,
            validate::{self, Connect},
        },
        operations, records, switchovers,
    },
    mysql::options::{Account, Networks, Options, Pem, Queries, Tls, TlsMode},
};

/// Longest wait for a connection to a MySQL server, in milliseconds.
const CONNECT_MS: u64 = 1000;

/// What the engine is to work by.
pub(super) fn desired(wanted: &validate::Desired) -> Desired {
    Desired {
        // What nobody keeps grows old.
        semi_sync: wanted.semi_sync.clone().filter(|_| wanted.policy.semi_sync.is_some()),
        known: wanted.known.clone(),
        workload: wanted.workload.clone(),
        ..Desired::new(wanted.policy.clone(), wanted.primary.clone(), wanted.epoch)
    }
}

/// What is wanted of a cluster, as last told.
#[derive(Debug, Clone, Default)]
pub(super) struct Wanted {
    /// What the engine works by; `None`: it must not work.
    pub(super) desired: Option<Arc<validate::Desired>>,
    /// Why the object is not served as it is now.
    pub(super) refusal: Option<Refusal>,
    /// What was done, and what is asked for.
    pub(super) objects: Objects,
}

impl Wanted {
    /// Whether the cluster is not served before somebody mends its resources.
    pub(super) fn refused(&self) -> bool {
        // That the API server does not answer passes.
        let lasts = |refusal: &Refusal| refusal.problem.category != "ApiUnavailable";
        self.desired.is_none() && self.refusal.as_ref().is_some_and(lasts)
    }

    /// What is registered of the cluster, as it counts, with all entries of the audit: those of an invalid one, too.
    pub(super) fn registered(&self) -> Arc<MysqlRegistrationSpec> {
        let mut registered = self.desired.as_ref().map(|desired| Arc::clone(&desired.registered)).unwrap_or_default();
        if let Some(refusal) = &self.refusal {
            Arc::make_mut(&mut registered).changes.clone_from(&refusal.changes);
        }
        registered
    }
}

/// What was done to one cluster, and what is asked of it, as last read.
#[derive(Debug, Clone, Default)]
pub(super) struct Objects {
    pub(super) records: Arc<Vec<MysqlFailover>>,
    pub(super) switchovers: Arc<Vec<MysqlSwitchover>>,
    pub(super) operations: Arc<Vec<MysqlOperation>>,
}

impl Objects {
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty() && self.switchovers.is_empty() && self.operations.is_empty()
    }

    /// Whether these are the very same.
    pub(super) fn same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.records, &other.records)
            && Arc::ptr_eq(&self.switchovers, &other.switchovers)
            && Arc::ptr_eq(&self.operations, &other.operations)
    }
}

/// The same as the engine wants it.
pub(super) fn history(objects: &Objects, key: &ClusterKey) -> History {
    history_at(objects, key, Timestamp::now())
}

/// The same as it will be at `now`.
pub(super) fn history_at(objects: &Objects, key: &ClusterKey, now: Timestamp) -> History {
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
        relocations: read.relocations,
        relocating: read.relocating,
        operations: Some(operations::open(operations, &key.name)),
        barred: None,
    }
}

/// How the servers are reached.
pub(in crate::app) fn options(connect: &Connect) -> Options {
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
    }
}

fn account(given: &validate::Account) -> Account {
    Account { user: given.user.clone(), password: given.password.clone() }
}

fn pem(given: &validate::Pem) -> Pem {
    Pem(given.0.clone())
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
    let asked = connect.queries.clone();
    Queries {
        cluster_name: asked.cluster_name,
        domain: asked.domain,
        promotion_rule: asked.promotion_rule,
        zone: asked.zone,
        region: asked.region,
        environment: asked.environment,
        server_alias: asked.server_alias,
        semi_sync_priority: asked.semi_sync_priority,
        lag: connect.lag_query.clone(),
    }
}

/// Whether two options reach servers in the same way.
pub(super) fn same_options(a: &Options, b: &Options) -> bool {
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
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::k8s::controller::validate::tests::desired as validated;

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
