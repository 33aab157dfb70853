//! Shared test helpers: options for the fixture's accounts, a clock, and an action executor.

use std::{sync::Arc, time::Instant};

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::ServerAddr,
        observation::Observation,
        time::Mono,
    },
    engine::ports::Servers,
    mysql::{
        execute::MysqlServers,
        options::{Account, Options, Queries, Tls, TlsMode},
    },
};
use tokio::sync::watch;

/// A wait or a validity of an action that must not run out during a test.
pub(crate) const AMPLE_MS: u64 = 120_000;

pub(crate) fn account(name: &str) -> Account {
    Account { user: name.to_owned(), password: name.into() }
}

pub(crate) fn options() -> Options {
    Options {
        operator: account("baton"),
        operator_before: None,
        replication: Some(account("repl")),
        tls: Tls::new(TlsMode::Preferred, None, None, std::collections::BTreeMap::new()),
        queries: Queries::default(),
        read_replica_hosts: true,
        networks: Default::default(),
        keeps_semi_sync: false,
        heartbeat_ms: 1000,
        connect_ms: 2000,
        check_factor: None,
    }
}

pub(crate) fn clock() -> Arc<dyn Fn() -> Mono + Send + Sync> {
    let start = Instant::now();
    Arc::new(move || Mono(u64::try_from(start.elapsed().as_millis()).unwrap()))
}

pub(crate) struct Acts {
    servers: MysqlServers,
    _options: watch::Sender<Arc<Options>>,
}

impl Acts {
    pub(crate) fn new(options: Options) -> Self {
        let (sender, receiver) = watch::channel(Arc::new(options));
        Self { servers: MysqlServers::new(receiver, clock()), _options: sender }
    }

    pub(crate) async fn try_act(&self, addr: &ServerAddr, action: Action) -> Result<Box<Observation>, ActionError> {
        // These actions end by their own `wait_ms`.
        let waits = matches!(action, Action::WriteEpoch { .. } | Action::WaitApplied { .. });
        self.servers.act(addr, action, if waits { 2 * AMPLE_MS } else { 5000 }).await
    }

    pub(crate) async fn act(&self, addr: &ServerAddr, action: Action) -> Box<Observation> {
        let name = action.name();
        self.try_act(addr, action).await.unwrap_or_else(|error| panic!("{name}: {error}"))
    }
}
