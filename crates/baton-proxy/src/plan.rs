//! The operator's latest instruction, in the form in which all connections follow it.

use std::{io, sync::Arc, time::Duration};

use baton_core::model::id::ServerAddr;
use baton_mysql::options::{Pem, Tls, TlsMode};
use rustls::ClientConfig;
use tokio::time::Instant;

use crate::{
    control::{Account, Assignment, Hold, Server, Settings, Verification},
    protocol::auth::Password,
};

/// Number of former servers of readers that a plan remembers.
const FORMER_MAX: usize = 64;

/// The state that all connections of a proxy share.
#[derive(Debug, Clone, Default)]
pub(crate) struct Plan {
    pub(crate) epoch: u64,
    pub(crate) primary: Option<Arc<Server>>,
    /// The last value of `primary` that was not `None`.
    last_primary: Option<Arc<Server>>,
    /// Number of times that `last_primary` has changed. A connection that was made before must leave its server.
    pub(crate) generation: u64,
    pub(crate) next: Option<Arc<Server>>,
    pub(crate) hold: Hold,
    /// The servers of a plan for readers. Such a plan has no primary and no holds, and its generation never changes.
    pub(crate) readers: Option<Arc<[Arc<Server>]>>,
    /// The servers that have left `readers`, latest first. A query can still run there.
    former_readers: Arc<[Arc<Server>]>,
    /// The servers that have failed, in a plan for readers.
    pub(crate) failed: Arc<[ServerAddr]>,
    /// `None` before the first assignment.
    pub(crate) access: Option<Arc<Access>>,
    /// The time at which the proxy began to close its connections.
    pub(crate) stopping: Option<Instant>,
}

/// The settings with which the proxy connects to servers.
#[derive(Debug)]
pub(crate) struct Access {
    pub(crate) settings: Settings,
    pub(crate) tls: Arc<ClientConfig>,
    /// The passwords that each account had before its last change. MySQL can still accept them.
    earlier: Vec<Account>,
}

impl Access {
    /// The TLS configuration has no client certificate, because it would pass for that of every client.
    fn new(settings: Settings, before: Option<&Self>) -> io::Result<Self> {
        let (mode, ca) = match settings.verification {
            Verification::None => (TlsMode::Required, None),
            Verification::Ca => (TlsMode::VerifyCa, settings.ca.clone()),
            Verification::Identity => (TlsMode::VerifyIdentity, settings.ca.clone()),
        };
        let tls = Tls::new(mode, ca.map(|ca| Pem(ca.into())), None, [].into()).client_config()?;
        let earlier = before.map(|before| before.replaced_by(&settings.accounts)).unwrap_or_default();
        Ok(Self { settings, tls: Arc::new(tls), earlier })
    }

    /// Returns the value of `earlier` that goes with `accounts`.
    fn replaced_by(&self, accounts: &[Account]) -> Vec<Account> {
        let has_user = |all: &[Account], account: &Account| all.iter().any(|it| it.user == account.user);
        let mut earlier = Vec::from_iter(self.settings.accounts.iter().filter(|it| !accounts.contains(it)).cloned());
        earlier.extend(Vec::from_iter(self.earlier.iter().filter(|it| !has_user(&earlier, it)).cloned()));
        earlier.retain(|it| has_user(accounts, it));
        earlier
    }

    /// Returns the passwords that the operator knows for a user name.
    pub(crate) fn passwords(&self, user: &[u8]) -> impl Iterator<Item = Password> {
        let accounts =
            self.settings.accounts.iter().chain(&self.earlier).filter(move |account| account.user.as_bytes() == user);
        accounts.map(|account| account.password.0.as_bytes().to_vec().into())
    }
}

impl Plan {
    /// Follows an assignment. Returns whether the plan has changed.
    pub(crate) fn follow(&mut self, assignment: Assignment) -> io::Result<bool> {
        let Assignment { epoch, primary, keeps_primary, next, hold, settings, .. } = assignment;
        let has_settings = self.access.as_ref().is_some_and(|access| access.settings == settings);
        if !has_settings {
            self.access = Some(Arc::new(Access::new(settings, self.access.as_deref())?));
        }
        let (primary, next) =
            (if keeps_primary { self.primary.clone() } else { primary.map(Arc::new) }, next.map(Arc::new));
        let is_same = (self.epoch, &self.primary, &self.next, self.hold) == (epoch, &primary, &next, hold);
        if let Some(primary) = &primary {
            let last = self.last_primary.replace(Arc::clone(primary));
            self.generation += u64::from(last.is_none_or(|last| last.address != primary.address));
        }
        (self.epoch, self.primary, self.next, self.hold) = (epoch, primary, next, hold);
        Ok(!(is_same && has_settings))
    }

    /// Returns the server for a new connection, or for one that moves.
    pub(crate) fn target(&self) -> Option<Arc<Server>> {
        self.readers.as_deref().map_or(self.primary.as_ref(), fastrand::choice).cloned()
    }

    /// Replaces the servers of a plan for readers.
    pub(crate) fn set_readers(&mut self, servers: Option<Arc<[Arc<Server>]>>) {
        let has_left =
            |server: &&Arc<Server>| servers.iter().flat_map(|all| all.iter()).all(|it| it.address != server.address);
        let former = self.known_readers().filter(has_left).take(FORMER_MAX).cloned().collect();
        (self.former_readers, self.readers) = (former, servers);
    }

    fn known_readers(&self) -> impl Iterator<Item = &Arc<Server>> {
        self.readers.iter().flat_map(|all| all.iter()).chain(self.former_readers.iter())
    }

    /// Returns the server at `address` if a reader may go there for a `KILL`. The address can come from a peer, which is not
    /// authenticated, so the client's password goes only to a server that the operator has named.
    pub(crate) fn visitable(&self, address: &ServerAddr) -> Option<Arc<Server>> {
        self.known_readers().find(|it| it.address == *address && !self.failed.contains(address)).cloned()
    }

    /// Checks whether readers should leave `server`, and have another one.
    pub(crate) fn dismisses(&self, server: &Server) -> bool {
        self.readers.as_deref().is_some_and(|all| !all.is_empty() && all.iter().all(|it| it.address != server.address))
    }

    /// Checks whether connections have to wait for a server.
    pub(crate) fn is_changing(&self) -> bool {
        self.readers.as_deref().map_or(self.primary.is_none(), <[_]>::is_empty) || self.hold == Hold::All
    }

    /// Checks whether a switchover is being prepared, while connections still use the old primary.
    pub(crate) fn is_preparing(&self) -> bool {
        self.next.is_some() && !self.is_changing()
    }

    /// Checks whether there is a server, and no change of the primary has begun.
    pub(crate) fn is_steady(&self) -> bool {
        !self.is_changing() && self.next.is_none() && self.hold == Hold::None
    }

    pub(crate) fn hold_timeout(&self) -> Duration {
        let settings = self.access.as_ref().map(|access| access.settings.hold_timeout_ms);
        Duration::from_millis(settings.unwrap_or_else(|| Settings::default().hold_timeout_ms).min(3_600_000))
    }

    pub(crate) fn max_connections(&self) -> usize {
        let settings = self.access.as_ref().map(|access| access.settings.max_connections);
        settings.unwrap_or_else(|| Settings::default().max_connections) as usize
    }
}
