//! Connection options for the servers of one cluster: accounts, TLS and user-defined queries. Debug output never
//! includes a secret.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use mysql_async::Opts;
use secrecy::{ExposeSecret, SecretString};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use baton_core::model::{
    id::ServerAddr,
    network::{Admitted, Network},
};

/// MySQL account.
#[derive(Debug, Clone)]
pub struct Account {
    /// User name.
    pub user: String,
    /// Password; never printed.
    pub password: SecretString,
}

impl PartialEq for Account {
    fn eq(&self, other: &Self) -> bool {
        self.credentials() == other.credentials()
    }
}

/// Includes the password, for the request to a waiting Job.
impl Serialize for Account {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.credentials().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Account {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (user, password) = <(String, String)>::deserialize(deserializer)?;
        Ok(Self { user, password: password.into() })
    }
}

impl Account {
    /// Returns the user and the plaintext password, for use in an SQL statement.
    pub fn credentials(&self) -> (&str, &str) {
        (&self.user, self.password.expose_secret())
    }
}

/// TLS requirement for connections to the servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    /// Never use TLS.
    Disabled,
    /// Use TLS if the server supports it and the handshake succeeds. Otherwise use plaintext, unless the server has had
    /// TLS.
    Preferred,
    /// Require TLS, but accept any certificate.
    Required,
    /// Require TLS and a certificate signed by the configured CA. The driver currently verifies the host name too, so
    /// this mode is as strict as `VerifyIdentity`.
    VerifyCa,
    /// Require TLS and a certificate that is signed by the configured CA and matches the server's name.
    VerifyIdentity,
}

/// Certificates or a key as PEM; never printed.
#[derive(Clone, PartialEq, Eq, derive_more::Debug, Serialize, Deserialize)]
#[debug("Pem({} bytes)", _0.len())]
pub struct Pem(pub Vec<u8>);

/// TLS configuration of the sessions. Clones share the driver's TLS state, which is large, and which lets connections
/// resume TLS sessions.
#[derive(Debug, Clone)]
pub struct Tls {
    /// TLS mode.
    pub mode: TlsMode,
    /// CA certificates.
    pub ca: Option<Pem>,
    /// Client certificate and key.
    pub client: Option<(Pem, Pem)>,
    /// Expected certificate name of each server that is addressed by IP address.
    pub names: BTreeMap<ServerAddr, String>,
    /// The servers to which a session has connected with TLS.
    pub had_tls: Learned<BTreeSet<ServerAddr>>,
    templates: Templates,
}

impl PartialEq for Tls {
    fn eq(&self, other: &Self) -> bool {
        self.mode == other.mode && self.ca == other.ca && self.client == other.client && self.names == other.names
    }
}

impl Eq for Tls {}

impl Tls {
    /// Creates a TLS configuration from the CA certificates `ca` and the client certificate and key `client`. `names`
    /// has the expected certificate names of servers that are addressed by IP address. A CA is always verified.
    pub fn new(
        mode: TlsMode,
        ca: Option<Pem>,
        client: Option<(Pem, Pem)>,
        names: BTreeMap<ServerAddr, String>,
    ) -> Self {
        let mode = match mode {
            TlsMode::Preferred | TlsMode::Required if ca.is_some() => TlsMode::VerifyCa,
            mode => mode,
        };
        Self { mode, ca, client, names, had_tls: Learned::default(), templates: Templates::default() }
    }

    /// Whether connections to a server must be encrypted.
    pub fn is_required(&self, addr: &ServerAddr) -> bool {
        match self.mode {
            TlsMode::Disabled => false,
            TlsMode::Preferred => self.had_tls.lock().contains(addr),
            TlsMode::Required | TlsMode::VerifyCa | TlsMode::VerifyIdentity => true,
        }
    }

    /// Returns the driver options that all sessions with this certificate name share. `make` builds them on first use.
    pub(super) fn template(&self, name: Option<&String>, make: impl FnOnce() -> Opts) -> Opts {
        let mut made = self.templates.0.lock().unwrap_or_else(PoisonError::into_inner);
        made.entry(name.cloned()).or_insert_with(make).clone()
    }
}

/// Cached driver options by certificate name, where `None` stands for the host name. They contain no credentials.
#[derive(Clone, Default, derive_more::Debug)]
struct Templates(#[debug(skip)] Arc<Mutex<BTreeMap<Option<String>, Opts>>>);

/// Connection options for the servers of one cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Options {
    /// The operator's account.
    pub operator: Account,
    /// The operator's account before the Secret last changed. It is tried once if the current account is rejected.
    pub operator_before: Option<Account>,
    /// The replication account from the Secret.
    pub replication: Option<Account>,
    /// TLS configuration.
    pub tls: Tls,
    /// The addresses that discovered host names may resolve to.
    pub networks: Networks,
    /// User-defined queries that run in addition to the probes.
    pub queries: Queries,
    /// Whether probes also discover replicas with `SHOW REPLICAS`.
    pub read_replica_hosts: bool,
    /// Whether Baton manages semi-sync. If so, every probe of the primary reads the semi-sync settings.
    pub keeps_semi_sync: bool,
    /// Heartbeat interval for a channel that has none configured, in milliseconds.
    pub heartbeat_ms: u64,
    /// Connection timeout, in milliseconds.
    pub connect_ms: u64,
    /// Factor by which the background checks of a healthy server run less often. Probes are not affected.
    pub check_factor: Option<u32>,
}

impl Options {
    /// Returns the options for a session that only needs to log in, as those of Jobs do.
    pub fn for_account(account: Account, tls: Tls) -> Self {
        Self {
            operator: account,
            operator_before: None,
            replication: None,
            tls,
            networks: Networks::default(),
            queries: Queries::default(),
            read_replica_hosts: false,
            keeps_semi_sync: false,
            heartbeat_ms: 1000,
            connect_ms: 10_000,
            check_factor: None,
        }
    }

    /// Returns the interval of a background check whose normal interval is `normal`.
    pub(crate) fn check_interval(&self, normal: std::time::Duration) -> std::time::Duration {
        normal.saturating_mul(self.check_factor.unwrap_or(1).max(1))
    }
}

/// State that all sessions of a cluster share, and that outlives a change of their options. It is not a setting, so all
/// values compare as equal.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Learned<T>(Arc<Mutex<T>>);

impl<T> Learned<T> {
    /// Returns the state.
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Clone for Learned<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> PartialEq for Learned<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Learned<T> {}

/// The limits of discovery as they apply to host names. Discovery itself checks IP addresses. The default allows every
/// address.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Networks {
    /// `discovery.networks`: the networks that discovered host names may resolve to.
    pub allowed: Vec<Network>,
    /// The hosts in the spec, which may resolve to any address.
    pub exempt_hosts: BTreeSet<String>,
    /// The limit that applies while `allowed` is empty. `None` allows any address.
    pub admitted: Learned<Option<Admitted>>,
}

impl Networks {
    /// Whether a session may connect to `ip`, which the name `host` resolved to.
    pub(super) fn allow(&self, host: &str, ip: IpAddr) -> bool {
        if self.allowed.is_empty() {
            return self.admitted.lock().as_ref().is_none_or(|admitted| admitted.allows(host, ip));
        }
        self.exempt_hosts.contains(host) || self.allowed.iter().any(|it| it.contains(ip))
    }
}

/// User-defined queries that run on each server. Each returns one value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Queries {
    /// Query for the cluster name.
    pub cluster_name: Option<String>,
    /// Query for the cluster's domain.
    pub domain: Option<String>,
    /// Query for the server's promotion rule.
    pub promotion_rule: Option<String>,
    /// Query for the server's zone.
    pub zone: Option<String>,
    /// Query for the server's region.
    pub region: Option<String>,
    /// Query for the server's environment.
    pub environment: Option<String>,
    /// Query for the server's alias.
    pub server_alias: Option<String>,
    /// Query for the server's semi-sync priority.
    pub semi_sync_priority: Option<String>,
    /// Query for the replication lag in seconds.
    pub lag: Option<String>,
}
