//! One round of the archiver: brings the archive up to what the primary has confirmed.

use std::time::Duration;

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::{
    follow::{Follower, Position, Source},
    transactions::{Format, Piece, Transaction},
};
use jiff::{SignedDuration, Timestamp};
use tokio::time::{Instant, sleep};

use super::{Archiver, log::Log, spool::Spool};
use crate::{
    Kind, Result, inventory,
    protocol::{Assignment, Server, Sources},
    repository::Repository,
};

/// Time for which a gap is put off while a server that may have the transactions is away.
const GAP_DELAY: Duration = Duration::from_secs(60);
/// Interval and number of the checks whether a transaction that was read early has been confirmed.
const CONFIRM: (Duration, u32) = (Duration::from_millis(100), 50);
/// Time by which the primary's clock is believed to be ahead of the archiver's. The end of the archive never goes back,
/// so one wrong reading would make future times seem restorable.
const AHEAD_MAX: SignedDuration = SignedDuration::from_mins(1);

/// The state that rounds share.
pub(super) struct Rounds<'a> {
    archiver: &'a Archiver,
    repository: &'a Repository,
    log: Option<Log>,
    /// The connections are out of their places while they are used, so that a failed or cancelled round drops them.
    primary: Option<Primary>,
    stream: Option<Stream>,
    /// Time since which no responding server has the next transactions.
    missing_since: Option<Instant>,
}

/// A session on the primary, and its last position.
struct Primary {
    server: Server,
    session: Source,
    seen: Position,
}

/// A binary log stream that continues exactly at the archive's position. It stays open between rounds, because the
/// server scans a whole file to find a position.
struct Stream {
    server: Server,
    follower: Follower,
    format: Option<Format>,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(archiver: &'a Archiver, repository: &'a Repository) -> Self {
        Self { archiver, repository, log: None, primary: None, stream: None, missing_since: None }
    }

    pub(super) fn disconnect(&mut self) {
        (self.primary, self.stream) = (None, None);
    }

    pub(super) async fn run(&mut self, assignment: &Assignment) -> Result<()> {
        let server = assignment.sources.primary()?;
        let mut primary = Primary::poll(server, self.primary.take()).await?;
        let log = match self.log.take() {
            Some(log) => self.log.insert(log),
            None => {
                self.repository.claim(&assignment.history).await?;
                let catalog = inventory::load(self.repository).await?;
                // Another archiver may have stored transactions that the primary confirmed after the first poll.
                primary.refresh().await?;
                self.log.insert(Log::resume(&catalog, &primary.seen.executed))
            }
        };
        let seen = primary.seen.clone();
        let now = Timestamp::from_microsecond(seen.now_us).unwrap_or_default();
        log.enter(assignment.sources.epoch, now, &seen.executed);
        log.position.version = primary.session.version().to_string();
        let now = now.min(Timestamp::now() + AHEAD_MAX);
        let mut stream = self.stream.take().filter(|stream| stream.server == *server);
        let mut copy = Copy { archiver: self.archiver, repository: self.repository, log, primary: &mut primary, now };
        if copy.log.void_lost(&seen.executed) {
            stream = None;
            copy.store().await?;
        }
        if !copy.log.position.gtids.contains(&seen.purged) {
            stream = None;
            let patient = self.missing_since.get_or_insert_with(Instant::now).elapsed() < GAP_DELAY;
            Box::pin(copy.recover(&assignment.sources, &seen.purged, patient)).await?;
        }
        self.missing_since = None;
        self.stream = copy.up_to(server, stream, &seen.executed).await?;
        copy.log.position.until = copy.log.position.until.max(now);
        copy.store().await?;
        self.primary = Some(primary);
        Ok(())
    }
}

impl Primary {
    async fn poll(server: &Server, kept: Option<Self>) -> Result<Self> {
        let mut session = match kept.filter(|kept| kept.server == *server) {
            Some(kept) => kept.session,
            None => server.connect().await?,
        };
        Ok(Self { server: server.clone(), seen: server.confirmed(&mut session).await?, session })
    }

    async fn refresh(&mut self) -> Result<()> {
        self.seen = self.server.confirmed(&mut self.session).await?;
        Ok(())
    }

    /// Waits until a transaction is confirmed. With `binlog_order_commits=OFF`, an earlier one can be confirmed later.
    async fn confirm(&mut self, Transaction { source, number, .. }: &Transaction) -> Result<()> {
        for _ in 0..CONFIRM.1 {
            if self.seen.executed.has(source, *number) {
                return Ok(());
            }
            sleep(CONFIRM.0).await;
            self.refresh().await?;
        }
        Err(Kind::SourceUnavailable.error(format!("the primary has not confirmed the transaction {source}:{number}")))
    }
}

/// Copies transactions into the archive.
struct Copy<'a> {
    archiver: &'a Archiver,
    repository: &'a Repository,
    log: &'a mut Log,
    primary: &'a mut Primary,
    /// The primary's time at the start of the round.
    now: Timestamp,
}

impl Copy<'_> {
    async fn store(&mut self) -> Result<()> {
        let broken = self.log.store(self.repository).await?;
        self.archiver.publish(&self.log.position, broken);
        Ok(())
    }

    /// Reads from `server` until the archive has `goal`. Returns the stream for the next round.
    async fn up_to(&mut self, server: &Server, stream: Option<Stream>, goal: &GtidSet) -> Result<Option<Stream>> {
        let mut missing = goal.subtract(&self.log.position.gtids).count();
        let mut stream = match stream {
            _ if missing == 0 => return Ok(stream),
            Some(stream) => stream,
            None => {
                let follower = server.connect().await?.follow(&self.log.position.gtids).await;
                Stream {
                    server: server.clone(),
                    follower: follower.map_err(|error| server.failed(&error))?,
                    format: None,
                }
            }
        };
        let mut spool: Option<Spool> = None;
        loop {
            let event = match stream.follower.next().await.map_err(|error| server.failed(&error))? {
                Piece::Event(event) => event,
                // A segment has the transactions of one file, because the logical clock starts again in the next.
                Piece::Format(format) => {
                    self.append(spool.take()).await?;
                    stream.format = Some(format);
                    continue;
                }
            };
            if let Some(transaction) = &event.begins {
                self.primary.confirm(transaction).await?;
                missing -= u64::from(missing > 0 && goal.has(&transaction.source, transaction.number));
            }
            let current = match (spool.take(), &stream.format) {
                (Some(current), _) => spool.insert(current),
                (None, Some(format)) => spool.insert(Spool::create(&self.archiver.spool, format)?),
                (None, None) => return Err(Kind::SourceUnavailable.error("the binary log has no format description")),
            };
            current.add(&event)?;
            if event.ends && (missing == 0 || current.is_full()) {
                self.append(spool.take()).await?;
                missing = goal.subtract(&self.log.position.gtids).count();
                if missing == 0 {
                    return Ok(Some(stream));
                }
                self.store().await?;
            }
        }
    }

    async fn append(&mut self, spool: Option<Spool>) -> Result<()> {
        let Some(spool) = spool else { return Ok(()) };
        self.log.append(self.repository, spool, self.now).await
    }

    /// Gets the transactions that the primary has purged from the replica that has most of them, and records the rest as
    /// a gap. While `patient`, it fails instead if an absent replica may have more.
    async fn recover(&mut self, sources: &Sources, purged: &GtidSet, patient: bool) -> Result<()> {
        let needed = purged.subtract(&self.log.position.gtids);
        let (mut best, mut gap, mut absent) = (None, needed.clone(), sources.incomplete);
        for replica in &sources.replicas {
            let position = async { replica.connect().await.ok()?.position().await.ok() };
            let Some(position) = position.await.filter(|position| position.executed.contains(&needed)) else {
                absent = true;
                continue;
            };
            let lacks = position.purged.subtract(&self.log.position.gtids);
            if gap.contains(&lacks) && lacks != gap {
                (best, gap) = (Some(replica), lacks);
            }
        }
        if !gap.is_empty() {
            if absent && patient {
                let message =
                    "the primary has purged binary logs that the archive needs; waiting for a replica with them";
                return Err(Kind::SourceUnavailable.error(message));
            }
            self.log.skip(&gap);
            self.store().await?;
        }
        match best {
            Some(replica) => self.up_to(replica, None, &needed).await.map(drop),
            None => Ok(()),
        }
    }
}
