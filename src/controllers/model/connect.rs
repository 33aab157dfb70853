//! The settings with which Baton connects to the servers of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    core::{
        diagnose::discovery::SERVERS_MAX,
        instances::protocol::{CloneRequest, Password},
        model::{
            id::ServerAddr,
            network::{Admitted, Network},
        },
        report::redact::{redact, unlike_user},
    },
    mysql::options::{Learned, Networks, Options, Queries, Tls, TlsMode},
    v1alpha1::{MysqlCluster, mysql_cluster as wire},
};

/// Timeout for connecting to a MySQL server, in milliseconds.
const CONNECT_MS: u64 = 1000;

pub(crate) use crate::mysql::options::{Account, Pem};

/// The state that all sessions of one cluster share.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct SessionState {
    /// The servers that have had TLS.
    pub(crate) had_tls: Learned<BTreeSet<ServerAddr>>,
    #[serde(skip)]
    admitted: Learned<Option<Admitted>>,
}

impl SessionState {
    pub(crate) fn of(cluster: &MysqlCluster) -> Self {
        let state = Self::default();
        state.restore(cluster);
        state
    }

    /// Adds the servers that have had TLS according to the status. `tls.mode: Disabled` forgets all of them.
    pub(crate) fn restore(&self, cluster: &MysqlCluster) {
        let (mut had_tls, is_disabled) = (self.had_tls.lock(), cluster.spec.tls.mode == wire::TlsMode::Disabled);
        // The addresses of deleted pods accumulate.
        if is_disabled || had_tls.len() > 2 * SERVERS_MAX {
            had_tls.clear();
        }
        let servers = cluster.status.iter().flat_map(|status| &status.servers).filter(|it| it.tls && !is_disabled);
        had_tls.extend(servers.filter_map(|server| server.address.parse::<ServerAddr>().ok()));
    }
}

/// Connection settings for the servers of a cluster.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Connect {
    /// The account with which Baton logs in.
    pub account: Account,
    /// The account from before the Secret changed. Tried once if a server rejects the current account.
    pub account_before: Option<Account>,
    /// Replication account to configure on replicas. With `None`, replicas keep their current account.
    pub replication: Option<Account>,
    /// TLS mode.
    pub tls_mode: wire::TlsMode,
    /// The state that the sessions share.
    pub learned: SessionState,
    /// CA certificates.
    pub ca: Option<Pem>,
    /// Client certificate and private key.
    pub client: Option<(Pem, Pem)>,
    /// Host names for certificate verification, for servers that are addressed by IP.
    pub tls_names: BTreeMap<ServerAddr, String>,
    /// `discovery.networks`.
    pub networks: Vec<Network>,
    /// The hosts in `spec.servers`, in lower case, which may resolve to addresses outside `networks`. Empty if
    /// `networks` is empty.
    pub exempt_hosts: BTreeSet<String>,
    /// User-defined SQL queries from `spec.queries`.
    pub queries: wire::Queries,
    /// `promotion.lagQuery`.
    pub lag_query: Option<String>,
    /// Whether a server's replicas are also read from `SHOW REPLICAS`.
    pub read_replica_hosts: bool,
    /// Whether Baton manages semi-sync. If so, every probe of the primary also reads its semi-sync settings.
    pub keeps_semi_sync: bool,
    /// Heartbeat period for replication channels that have none of their own, in milliseconds.
    pub heartbeat_ms: u64,
    /// Factor by which the background checks of a healthy server run less often.
    pub check_factor: Option<u32>,
}

impl Connect {
    /// Returns the address and the login with which another pod connects to `server`.
    pub(crate) fn login(&self, server: &ServerAddr) -> CloneRequest {
        let verifies = matches!(self.tls_mode, wire::TlsMode::VerifyCA | wire::TlsMode::VerifyIdentity);
        let (user, password) = self.account.credentials();
        CloneRequest {
            donor: server.to_string(),
            user: user.to_owned(),
            password: Password(password.to_owned()),
            require_tls: verifies
                || self.tls_mode == wire::TlsMode::Required
                || self.learned.had_tls.lock().contains(server),
            ca: self.ca.as_ref().filter(|_| verifies).map(|ca| String::from_utf8_lossy(&ca.0).into_owned()),
            tls_name: self.tls_names.get(server).cloned(),
            inherited: None,
        }
    }

    /// Returns `text` with the passwords of these accounts redacted.
    pub(crate) fn redact(&self, text: &str) -> String {
        let accounts = [&self.account].into_iter().chain(&self.account_before).chain(&self.replication);
        redact(text, accounts.map(Account::credentials).filter_map(unlike_user))
    }
}

/// Converts the connection settings of the spec into MySQL session options.
pub(crate) fn session_options(connect: &Connect) -> Options {
    let mut tls =
        Tls::new(tls_mode(connect.tls_mode), connect.ca.clone(), connect.client.clone(), connect.tls_names.clone());
    tls.had_tls = connect.learned.had_tls.clone();
    Options {
        operator: connect.account.clone(),
        operator_before: connect.account_before.clone(),
        replication: connect.replication.clone(),
        tls,
        networks: Networks {
            allowed: connect.networks.clone(),
            exempt_hosts: connect.exempt_hosts.clone(),
            admitted: connect.learned.admitted.clone(),
        },
        queries: queries(connect),
        read_replica_hosts: connect.read_replica_hosts,
        keeps_semi_sync: connect.keeps_semi_sync,
        heartbeat_ms: connect.heartbeat_ms,
        connect_ms: CONNECT_MS,
        check_factor: connect.check_factor,
    }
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
