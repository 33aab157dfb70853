//! Clients that transfer money in transactions, and the check that no transfer was lost, repeated or applied in part.
//!
//! The tables are those of `tests/drivers`. No key prevents a repeated transfer, so the check would see it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use baton_core::model::id::ServerAddr;
use mysql_async::{Conn, Opts, OptsBuilder, SslOpts, prelude::Queryable};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    servers::{self, Account, FixtureError, Server},
    topology::eventually,
};

/// The statements that create the tables.
pub const TABLES: &str = "CREATE TABLE accounts (id INT PRIMARY KEY, balance BIGINT NOT NULL); \
    CREATE TABLE transfers (id BIGINT AUTO_INCREMENT PRIMARY KEY, client VARCHAR(64) NOT NULL, worker INT NOT NULL, \
    number INT NOT NULL, source INT NOT NULL, target INT NOT NULL, amount INT NOT NULL); \
    INSERT INTO accounts WITH RECURSIVE n AS (SELECT 1 AS id UNION ALL SELECT id + 1 FROM n WHERE id < 1000) SELECT id, 0 FROM n";
/// The query for the number of repeated transfers, and of accounts whose balance is not the sum of their transfers.
pub const INCONSISTENCIES: &str = "SELECT (SELECT COUNT(*) - COUNT(DISTINCT client, worker, number) FROM transfers) + \
    (SELECT COUNT(*) FROM (SELECT id FROM (SELECT id, balance FROM accounts UNION ALL SELECT source, amount FROM transfers \
    UNION ALL SELECT target, -amount FROM transfers) AS parts GROUP BY id HAVING SUM(balance) <> 0) AS wrong)";

/// Timeout of one transfer. It is longer than any pause of a proxy.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The result of a transfer, as its client saw it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// `COMMIT` has succeeded.
    Confirmed,
    /// `COMMIT` was never sent.
    Abandoned,
    /// `COMMIT` has failed, or got no response.
    Unknown,
}

/// One attempt of a client.
#[derive(Debug, Clone)]
pub struct Transfer {
    /// The number of the client, and that of its attempt.
    pub id: (u32, u32),
    /// The result that the client saw.
    pub outcome: Outcome,
    /// The start of the attempt.
    pub began: Instant,
    /// Its duration.
    pub took: Duration,
    /// The error that the client saw.
    pub error: Option<String>,
}

/// The running clients.
#[derive(Debug)]
pub struct Bank {
    transfers: Arc<Mutex<Vec<Transfer>>>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
}

impl Bank {
    /// Creates the tables on `primary`, and starts `clients` clients that use `addresses` in turn. Every second pair of
    /// them uses TLS. Each waits for `pause` between its transfers.
    ///
    /// # Errors
    /// Fails if the tables cannot be created.
    pub async fn start(
        primary: &Server,
        addresses: &[ServerAddr],
        clients: u32,
        pause: Duration,
    ) -> Result<Self, FixtureError> {
        let mut conn = primary.connect(Account::App).await?;
        let created = conn.query_drop(format!("USE app; {TABLES}")).await.and(conn.disconnect().await);
        created.map_err(|source| FixtureError::Mysql {
            server: primary.addr().clone(),
            statement: TABLES.to_owned(),
            source,
        })?;
        let login = |address| servers::options(address, Account::App).db_name(Some("app"));
        Ok(Self::on_tables(&Vec::from_iter(addresses.iter().map(login)), clients, pause))
    }

    /// Like [`Self::start`], for [`TABLES`] that exist. The clients use `logins` in turn.
    pub fn on_tables(logins: &[OptsBuilder], clients: u32, pause: Duration) -> Self {
        Self::with_lifetime(logins, clients, pause, Duration::MAX)
    }

    /// Like [`Self::on_tables`]. Each client replaces its connection after `lifetime`, as a pool does.
    pub fn with_lifetime(logins: &[OptsBuilder], clients: u32, pause: Duration, lifetime: Duration) -> Self {
        let mut bank = Self { transfers: Arc::default(), stop: CancellationToken::new(), tasks: JoinSet::new() };
        let tls = SslOpts::default().with_danger_accept_invalid_certs(true).with_danger_skip_domain_validation(true);
        for (worker, login) in (0..clients).zip(logins.iter().cycle()) {
            let options = login.clone().stmt_cache_size(8).ssl_opts((worker & 2 != 0).then(|| tls.clone())).into();
            bank.tasks.spawn(work(worker, options, (pause, lifetime), Arc::clone(&bank.transfers), bank.stop.clone()));
        }
        bank
    }

    /// Waits until each of the clients has confirmed a transfer that it began after this call.
    ///
    /// # Errors
    /// Fails after `limit`.
    pub async fn progress(&self, limit: Duration) -> Result<(), FixtureError> {
        let since = Instant::now();
        let has_all = async || {
            let transfers = self.transfers.lock().unwrap_or_else(PoisonError::into_inner);
            let recent = transfers.iter().rev().take_while(|it| it.began + it.took > since);
            let confirmed = recent.filter(|it| it.began > since && it.outcome == Outcome::Confirmed);
            Ok(BTreeMap::from_iter(confirmed.map(|it| (it.id.0, ()))).len() == self.tasks.len())
        };
        eventually("every client of the bank confirms a transfer", limit, has_all).await
    }

    /// Lets the clients finish, and returns their attempts.
    pub async fn stop(self) -> Vec<Transfer> {
        self.stop.cancel();
        self.tasks.join_all().await;
        std::mem::take(&mut self.transfers.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

async fn work(
    worker: u32,
    options: Opts,
    (pause, lifetime): (Duration, Duration),
    transfers: Arc<Mutex<Vec<Transfer>>>,
    stop: CancellationToken,
) {
    let (mut conn, mut opened) = (None, Instant::now());
    for number in (1..).take_while(|_| !stop.is_cancelled()) {
        let (began, mut outcome) = (Instant::now(), Outcome::Abandoned);
        if opened.elapsed() >= lifetime {
            (conn, opened) = (None, began);
        }
        let result = timeout(TIMEOUT, Box::pin(transfer(&options, &mut conn, (worker, number), &mut outcome))).await;
        let error =
            result.map_or_else(|late| Some(late.to_string()), |result| result.err().map(|error| error.to_string()));
        conn.take_if(|_| error.is_some());
        let transfer = Transfer { id: (worker, number), outcome, began, took: began.elapsed(), error };
        transfers.lock().unwrap_or_else(PoisonError::into_inner).push(transfer);
        sleep(pause).await;
    }
}

async fn transfer(
    options: &Opts,
    conn: &mut Option<Conn>,
    id: (u32, u32),
    outcome: &mut Outcome,
) -> mysql_async::Result<()> {
    let conn = match conn {
        Some(conn) => conn,
        None => conn.insert(Conn::new(options.clone()).await?),
    };
    let (mixed, amount) = (id.0.wrapping_mul(7919).wrapping_add(id.1.wrapping_mul(104_729)), i64::from(id.1 % 9 + 1));
    let (source, target) = (mixed % 500 + 1, mixed / 500 % 500 + 501);
    conn.query_drop("BEGIN").await?;
    for change in [(-amount, source), (amount, target)] {
        conn.exec_drop("UPDATE accounts SET balance = balance + ? WHERE id = ?", change).await?;
    }
    conn.exec_drop("INSERT INTO transfers VALUES (NULL, 'bank', ?, ?, ?, ?, ?)", (id.0, id.1, source, target, amount))
        .await?;
    *outcome = Outcome::Unknown;
    conn.query_drop("COMMIT").await?;
    *outcome = Outcome::Confirmed;
    Ok(())
}

/// Compares the attempts with the tables on `primary`. Returns the number of confirmed transfers that it lacks.
///
/// # Errors
/// Fails if a transfer was repeated, applied in part, or applied without a `COMMIT`.
pub async fn check(primary: &Server, transfers: &[Transfer]) -> Result<usize, FixtureError> {
    let failed = |source| FixtureError::Mysql {
        server: primary.addr().clone(),
        statement: "the bank's check".to_owned(),
        source,
    };
    let mut conn = primary.connect(Account::App).await?;
    conn.query_drop("USE app").await.map_err(failed)?;
    let wrong: Option<u64> = conn.query_first(INCONSISTENCIES).await.map_err(failed)?;
    let rows: Vec<(u32, u32)> =
        conn.query("SELECT worker, number FROM transfers WHERE client = 'bank'").await.map_err(failed)?;
    let stored = std::collections::BTreeSet::from_iter(rows);
    let count = |outcome, is_stored| {
        transfers.iter().filter(|it| it.outcome == outcome && stored.contains(&it.id) == is_stored).count()
    };
    match (wrong, count(Outcome::Abandoned, true)) {
        (Some(0), 0) => Ok(count(Outcome::Confirmed, false)),
        (wrong, abandoned) => Err(FixtureError::Unfit(format!(
            "{wrong:?} repeated transfers or wrong balances, and {abandoned} transfers without a COMMIT"
        ))),
    }
}
