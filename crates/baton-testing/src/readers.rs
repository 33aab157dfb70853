//! Clients that keep their connections, and read the transfers of a [`Bank`](super::bank::Bank) without a retry.

use std::time::Duration;

use mysql_async::{Conn, OptsBuilder, prelude::Queryable};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

const PAUSE: Duration = Duration::from_millis(100);
/// Timeout of one read. It is longer than any wait in a proxy.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The running clients.
#[derive(Debug)]
pub struct Readers {
    stop: CancellationToken,
    tasks: JoinSet<Result<u64, String>>,
}

impl Readers {
    /// Starts `clients` clients that use `logins` in turn.
    ///
    /// # Errors
    /// Fails if one cannot log in.
    pub async fn start(logins: &[OptsBuilder], clients: usize) -> Result<Self, mysql_async::Error> {
        Self::with_lifetime(logins, clients, Duration::MAX).await
    }

    /// Like [`Self::start`]. Each client replaces its connection after `lifetime`, as a pool does.
    ///
    /// # Errors
    /// Fails if one cannot log in.
    pub async fn with_lifetime(
        logins: &[OptsBuilder],
        clients: usize,
        lifetime: Duration,
    ) -> Result<Self, mysql_async::Error> {
        let mut readers = Self { stop: CancellationToken::new(), tasks: JoinSet::new() };
        for login in logins.iter().cycle().take(clients) {
            readers.tasks.spawn(read(Conn::new(login.clone()).await?, lifetime, readers.stop.clone()));
        }
        Ok(readers)
    }

    /// Stops the clients, and returns the number of their reads.
    ///
    /// # Errors
    /// A read has failed, or has shown fewer transfers than the one before.
    pub async fn stop(self) -> Result<u64, String> {
        self.stop.cancel();
        self.tasks.join_all().await.into_iter().sum()
    }
}

async fn read(mut conn: Conn, lifetime: Duration, stop: CancellationToken) -> Result<u64, String> {
    let (mut reads, mut seen, mut opened) = (0, None::<u64>, Instant::now());
    while !stop.is_cancelled() {
        if opened.elapsed() >= lifetime {
            let new = timeout(TIMEOUT, Conn::new(conn.opts().clone())).await.map_err(|late| late.to_string())?;
            (conn, seen, opened) = (new.map_err(|error| error.to_string())?, None, Instant::now());
        }
        let count = timeout(TIMEOUT, conn.exec_first("SELECT COUNT(*) FROM transfers", ())).await;
        let count = count.map_err(|late| late.to_string())?.map_err(|error| error.to_string())?;
        if count < seen {
            return Err(format!("a reader saw {count:?} transfers after {seen:?}"));
        }
        (reads, seen) = (reads + 1, count);
        sleep(PAUSE).await;
    }
    Ok(reads)
}
