//! One round of the archiver: brings the archive up to what the primary has confirmed.

use std::time::Duration;

use baton_mysql::unlogged::Watch;
use jiff::{SignedDuration, Timestamp};
use tokio::time::{Instant, sleep_until};

use super::{
    Archiver, continuity,
    copy::{Copy, Stream},
    log::Log,
    primary::{Primary, Shutdown},
};
use crate::{
    Kind, Result, locate,
    protocol::{Assignment, Server},
    repository::Repository,
    shutdown,
};

/// Time to wait before recording a gap, while a replica that may have the missing transactions is unavailable.
const GAP_DELAY: Duration = Duration::from_secs(60);
/// Maximum time by which the primary's clock is accepted to be ahead of the archiver's. The end time of the archive
/// never decreases, so one wrong reading would make future times seem restorable.
const AHEAD_MAX: SignedDuration = SignedDuration::from_mins(1);
/// Time for which a new head of a standby may catch up with the archive, before the difference counts as lost.
const CATCH_UP: Duration = Duration::from_secs(20);
/// Interval at which the session is checked between two rounds.
const PING: Duration = Duration::from_secs(1);

/// The state that rounds share.
pub(super) struct Rounds<'a> {
    archiver: &'a Archiver,
    repository: &'a Repository,
    log: Option<Log>,
    /// The server that the operator last named as the primary.
    named: Option<Server>,
    /// The session on the primary. A round takes it and `stream` out, and puts them back afterward, so that a failed or
    /// cancelled round closes both connections.
    primary: Option<Primary>,
    stream: Option<Stream>,
    stopping: bool,
    unlogged: Option<Watch>,
    /// Time since which no responding server has had the next transactions in its binary log.
    missing_since: Option<Instant>,
    /// Time since which the head of a standby lacks archived transactions.
    behind_since: Option<Instant>,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(archiver: &'a Archiver, repository: &'a Repository) -> Self {
        let (log, named, primary, stream, stopping, unlogged, missing_since, behind_since) = Default::default();
        Self { archiver, repository, log, named, primary, stream, stopping, unlogged, missing_since, behind_since }
    }

    /// Checks whether the primary was shutting down when it last responded.
    pub(super) fn primary_is_stopping(&self) -> bool {
        self.stopping
    }

    /// Waits until `time`, until the primary ends the session, as it does when it is fenced, or until the cluster has a
    /// new state for the other side of `spec.standby`.
    pub(super) async fn pause_until(&mut self, time: Instant) {
        while Instant::now() + PING < time {
            sleep_until(Instant::now() + PING).await;
            if let Some(mut primary) = self.primary.take() {
                let (Ok(_), Ok(signal)) = (primary.rows("DO 0").await, primary.read_signal().await) else { return };
                let changed = signal.as_ref().map(|it| &it.side) != primary.signal.as_ref().map(|it| &it.side);
                self.primary = Some(primary);
                if changed {
                    return;
                }
            }
        }
        sleep_until(time).await;
    }

    pub(super) async fn run(&mut self, assignment: &Assignment) -> Result<()> {
        self.repository.renew(&assignment.repository)?;
        let stream = self.stream.take();
        let mut primary = Box::pin(self.poll(assignment)).await?;
        let log = match self.log.take() {
            Some(log) => log,
            None => Box::pin(self.resume(assignment, &mut primary)).await?,
        };
        let (archiver, repository, log) = (self.archiver, self.repository, self.log.insert(log));
        let seen = primary.seen.clone();
        let behind = primary.as_standby().is_some() && !log.lost(&seen.executed).is_empty();
        self.behind_since = behind.then(|| self.behind_since.unwrap_or_else(Instant::now));
        if self.behind_since.is_some_and(|since| since.elapsed() < CATCH_UP) {
            return Err(Kind::SourceUnavailable.error("the head of the standby has not caught up with the archive"));
        }
        log.checkpoint.interval_ms = Some(assignment.interval_ms);
        let now = Timestamp::from_microsecond(seen.now_us).unwrap_or_default();
        log.enter(assignment.sources.epoch, now, &seen.executed);
        (log.position.version, log.checkpoint.sealed) = (primary.session.version().to_string(), false);
        // Reopen the stream along with the session, because the server may have restarted.
        let mut stream = stream.filter(|stream| stream.server == primary.server && primary.checked.is_some());
        let (server, now) = (primary.server.clone(), now.min(Timestamp::now() + AHEAD_MAX));
        let mut copy = Copy { archiver, repository, log, primary: &mut primary, now };
        if let Some(why) = Box::pin(continuity::find_break(copy.primary, copy.log)).await? {
            tracing::error!(why, "the primary does not continue the archive; later times need a new backup");
            copy.log.start_over(&seen.executed);
            stream = None;
        } else if copy.log.void_lost(&seen.executed) {
            stream = None;
        }
        copy.log.note_filter(repository, copy.primary.filter.is_some(), &copy.primary.uuid).await?;
        Box::pin(check_unlogged(&mut copy, &mut self.unlogged)).await?;
        if !copy.log.position.gtids.contains(&seen.purged) {
            stream = None;
            let patient = self.missing_since.get_or_insert_with(Instant::now).elapsed() < GAP_DELAY;
            Box::pin(copy.recover(&assignment.sources, &seen.purged, patient)).await?;
        }
        self.missing_since = None;
        copy.store_if_broken().await?;
        self.stream = copy.up_to(&server, stream, &seen.executed).await?;
        // A standby has the source's commits only up to an earlier time.
        let current =
            copy.primary.as_standby().map(|it| Timestamp::from_microsecond(it.current_us.unwrap_or_default()));
        copy.log.position.until =
            copy.log.position.until.max(current.map_or(now, |it| it.unwrap_or_default().min(now)));
        if let Some(signal) = &copy.primary.signal {
            copy.log.checkpoint.side = Some(signal.side.clone());
        }
        copy.log.checkpoint.sealed = copy.primary.shutdown == Shutdown::Fenced;
        copy.store().await?;
        if primary.shutdown == Shutdown::Fenced {
            primary.rows(shutdown::SET_DONE).await?;
        }
        self.primary = Some(primary);
        Ok(())
    }

    /// Polls the primary, and fails unless its transactions may be archived. The operator names no primary while a
    /// cluster shuts down, so the archiver keeps polling the last one until it is fenced.
    async fn poll(&mut self, assignment: &Assignment) -> Result<Primary> {
        let current = assignment.sources.primary().cloned();
        self.named = current.clone().ok().or(self.named.take());
        let server = self.named.clone().map_or_else(|| current.clone(), Ok)?;
        let polled = Primary::poll(&server, self.primary.take()).await;
        let primary = polled.map_err(|error| current.clone().err().unwrap_or(error))?;
        self.stopping = primary.shutdown != Shutdown::None;
        self.archiver.state().filter.clone_from(&primary.filter);
        let usable =
            if primary.shutdown == Shutdown::Fenced { Ok(()) } else { current.and(primary.require_confirmed()) };
        match usable {
            Ok(()) => Ok(primary),
            Err(error) => {
                self.primary = Some(primary);
                Err(error)
            }
        }
    }

    async fn resume(&self, assignment: &Assignment, primary: &mut Primary) -> Result<Log> {
        self.repository.claim(&assignment.history).await?;
        let catalog = locate::end(self.repository).await?;
        // Another archiver may have stored transactions that the primary confirmed after the first poll.
        primary.refresh().await?;
        // The archive of a restored cluster starts where the restore ended (`gtid_purged`). Until the cluster has its
        // own backup, restores combine this archive with a backup of the original cluster.
        let (purged, executed) = (&primary.seen.purged, &primary.seen.executed);
        let beginning = match primary.signal.as_ref().and_then(|signal| signal.other_gtids.as_ref()) {
            _ if assignment.history.origin.is_some() => purged.clone(),
            // A recreated cluster has a new history, which its standby must be able to continue with.
            Some(other) => other.intersect(executed).union(purged),
            None => executed.clone(),
        };
        Ok(Log::resume(&catalog, executed, &beginning))
    }
}

/// Records a break if a client has written with `sql_log_bin = 0` since the last round. Also stores the primary's UUID
/// in the checkpoint.
async fn check_unlogged(copy: &mut Copy<'_>, kept: &mut Option<Watch>) -> Result<()> {
    let (primary, checkpoint) = (&mut *copy.primary, &mut copy.log.checkpoint);
    if checkpoint.server.as_ref() != Some(&primary.uuid) {
        (checkpoint.server, checkpoint.log_bin_set_at, *kept) = (Some(primary.uuid.clone()), None, None);
    }
    // Work on a copy of the watch, so that the next round detects the write again if storing the finding fails.
    let mut watch = kept.clone().unwrap_or_else(|| Watch::after(checkpoint.log_bin_set_at.clone()));
    let writer = match watch.check(&mut primary.session, true).await {
        Err(error) if error.lacks_privilege() => None,
        writer => writer.map_err(|error| primary.server.failed(&error))?,
    };
    if let Some(user) = writer {
        let only_on = (!primary.is_instance).then(|| primary.uuid.clone());
        copy.archiver.state().bypass = Some((Instant::now(), user));
        copy.log.record_break(copy.repository, only_on, "a client has changed data without the binary log").await?;
    }
    copy.log.checkpoint.log_bin_set_at.clone_from(&watch.set_at);
    *kept = Some(watch);
    Ok(())
}
