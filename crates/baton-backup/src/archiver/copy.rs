//! Copies transactions from a server's binary log into segments.

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::{
    follow::Follower,
    transactions::{Format, Piece},
};
use jiff::Timestamp;

use super::{Archiver, continuity, log::Log, primary::Primary, spool::Spool};
use crate::{
    Kind, Result,
    protocol::{Server, Sources},
    repository::Repository,
};

/// A binary log stream that continues exactly at the archive's position. It stays open between rounds, because the
/// server scans a whole file to find a position.
pub(super) struct Stream {
    pub(super) server: Server,
    follower: Follower,
    format: Option<Format>,
}

/// Copies transactions into the archive.
pub(super) struct Copy<'a> {
    pub(super) archiver: &'a Archiver,
    pub(super) repository: &'a Repository,
    pub(super) log: &'a mut Log,
    pub(super) primary: &'a mut Primary,
    /// The primary's time at the start of the round.
    pub(super) now: Timestamp,
}

impl Copy<'_> {
    pub(super) async fn store(&mut self) -> Result<()> {
        let broken = self.log.store(self.repository).await?;
        self.archiver.publish(self.log, broken);
        Ok(())
    }

    /// Stores the position if it has a gap or a break. That must happen before a later segment is uploaded.
    pub(super) async fn store_if_broken(&mut self) -> Result<()> {
        if self.log.broken { self.store().await } else { Ok(()) }
    }

    /// Reads from `server` until the archive has `goal`. Returns the stream for the next round.
    pub(super) async fn up_to(
        &mut self,
        server: &Server,
        stream: Option<Stream>,
        goal: &GtidSet,
    ) -> Result<Option<Stream>> {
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
                // A segment holds transactions of one binary log file only, because the logical clock
                // (`sequence_number`) restarts in each file.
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
            let uuid = &self.primary.uuid;
            if let Some(own) =
                event.begins.as_ref().filter(|it| it.source.starts_with(uuid) && *server == self.primary.server)
            {
                current.witness = Some(continuity::witness(own, uuid, stream.follower.file()));
            }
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
        let options = self.primary.options().await?;
        self.log.append(self.repository, spool, self.now, &options).await
    }

    /// Reads the transactions that the primary has purged from the replica whose binary log has most of them, and
    /// records the rest as a gap. With `patient`, fails instead of recording a gap if an unavailable replica may have
    /// more.
    pub(super) async fn recover(&mut self, sources: &Sources, purged: &GtidSet, patient: bool) -> Result<()> {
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
