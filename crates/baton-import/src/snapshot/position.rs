//! Starts the workers' snapshots at a proven GTID set, without the global read lock.
//!
//! A commit takes ownership of its GTID, becomes visible in InnoDB, enters `gtid_executed`, and only then releases its
//! metadata locks. Reading `gtid_executed` next to a snapshot therefore proves nothing. Each of these does:
//!
//! - **No commit overlaps.** `gtid_executed` is the same before and after the snapshots start, and no GTID is owned in
//!   between. This blocks no session, and works on a quiet server.
//! - **All tables are locked.** `LOCK TABLES` returns when the tables' writers have finished their commits. The snapshots
//!   start and `gtid_executed` is read before the lock is released. Transactions on other tables may still commit, and
//!   they do not matter. The lock has its own session, because `START TRANSACTION` would release it.
//!
//! A prepared XA transaction has a GTID but no visible rows, so none may exist.

use std::time::Duration;

use baton_core::model::gtid::GtidSet;
use futures::future::try_join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    catalog::Table,
    connection::{Action, Connection, Endpoint, QUICK, Record},
    error::{Error, ErrorKind, Result, code},
    sql::locks as sql,
};

/// Number of rounds, each of which ends with one lock request.
const ROUNDS: u32 = 12;
/// Attempts without a lock in each round.
const UNLOCKED_ATTEMPTS: u32 = 3;
/// Time for which a lock request can queue other sessions. Opening each table adds [`WAIT_PER_TABLE`].
const WAIT: Duration = Duration::from_millis(500);
const WAIT_PER_TABLE: Duration = Duration::from_micros(500);
/// Time after which the source ends the idle session that holds the lock, as [`sql::PREPARE_LOCKER`] sets it.
const HOLD_MAX: Duration = Duration::from_secs(3);
/// Pause after the first round, in which the queued sessions catch up. It grows with each round.
const PAUSE: Duration = Duration::from_millis(750);

const TAKE: Action<'static> = Action::new("take a snapshot", QUICK);

pub(super) struct Position {
    pub(super) gtids: GtidSet,
    /// The longest time for which a lock was requested or held.
    pub(super) blocked: Duration,
}

/// The values that were read around the start of the snapshots.
struct Reading {
    gtids: GtidSet,
    /// Whether no commit overlapped the start.
    quiet: bool,
    /// Whether an XA transaction was prepared. `None` if the account lacks `XA_RECOVER_ADMIN`.
    prepared: Option<bool>,
}

fn wait_max(tables: usize) -> Duration {
    WAIT + WAIT_PER_TABLE * u32::try_from(tables).unwrap_or(u32::MAX)
}

/// Returns the longest time for which one attempt to lock this many tables delays other sessions.
pub(crate) fn lock_time_max(tables: usize) -> Duration {
    wait_max(tables) + HOLD_MAX
}

pub(super) async fn prove(
    endpoint: &Endpoint<'_>,
    control: &mut Connection,
    workers: &mut [Connection],
    tables: &[Table],
) -> Result<Position> {
    let (mut blocked, mut prepared) = (Duration::ZERO, false);
    for round in 1..=ROUNDS {
        for _ in 0..UNLOCKED_ATTEMPTS {
            let reading = start(control, workers).await?;
            prepared = reading.prepared == Some(true);
            if reading.quiet && reading.prepared == Some(false) || tables.is_empty() && !prepared {
                return Ok(Position { gtids: reading.gtids, blocked });
            }
        }
        if !tables.is_empty() {
            // MySQL lets writers overtake a READ request, so overlapping transactions can starve it. A WRITE request
            // has priority, but also blocks readers.
            let mode = if round % 3 == 2 { "WRITE" } else { "READ" };
            let locker = endpoint.connect_beside(&control.server_uuid).await?;
            let requested = Instant::now();
            let reading = start_locked(locker, control, workers, tables, mode).await?;
            blocked = blocked.max(requested.elapsed());
            // From MySQL 8.0.13, a prepared transaction keeps its metadata locks, so the lock proves that there is none.
            let implied = control.version.mysql_since((8, 0, 13));
            match reading {
                Some(reading) if reading.prepared.map_or(implied, |prepared| !prepared) => {
                    return Ok(Position { gtids: reading.gtids, blocked });
                }
                _ => tracing::info!(round, mode, "open transactions prevented a snapshot"),
            }
        }
        if round < ROUNDS {
            sleep(PAUSE * round).await;
        }
    }
    let cause = if prepared {
        "it has prepared XA transactions; list them with XA RECOVER, and commit them or roll them back"
    } else {
        "its tables could not be locked for a moment; end the long transactions that information_schema.INNODB_TRX \
         lists, or try again under less load"
    };
    let message = format!("failed to take a snapshot of {} in {ROUNDS} attempts, because {cause}", control.side);
    Err(Error::new(ErrorKind::Busy, message))
}

/// Returns `None` if the lock was not granted in time, or was lost.
async fn start_locked(
    mut locker: Connection,
    control: &mut Connection,
    workers: &mut [Connection],
    tables: &[Table],
    mode: &str,
) -> Result<Option<Reading>> {
    let wait = wait_max(tables.len());
    let action = Action::new("lock the tables", wait + QUICK);
    locker.execute(action, sql::PREPARE_LOCKER).await?;
    match timeout(wait, locker.execute(action, sql::lock(tables, mode))).await {
        Ok(Ok(_)) => {}
        // The last error is that of a WRITE lock on a read-only server.
        Ok(Err(error)) if error.is(&[code::LOCK_TIMEOUT, code::DEADLOCK, code::INTERRUPTED, 1290]) => return Ok(None),
        Ok(Err(error)) => return Err(error),
        // `lock_wait_timeout` applies to each table, so it does not limit the whole statement.
        Err(_) => {
            return match control.execute(action, sql::kill(locker.id)).await {
                Err(error) if error.code.is_none() => Err(error),
                _ => Ok(None),
            };
        }
    }
    let reading = start(control, workers).await?;
    // A response proves that the session, and so the lock, has lasted until now.
    let held = locker.execute(action, sql::UNLOCK).await.is_ok();
    locker.close().await;
    Ok(held.then_some(reading))
}

/// Starts the snapshots. The proofs depend on the order of these statements.
async fn start(control: &mut Connection, workers: &mut [Connection]) -> Result<Reading> {
    let before = control.last(TAKE, &[sql::EXECUTED]).await?.gtids(0)?;
    let prepared = match control.rows(TAKE, sql::XA_RECOVER).await {
        Ok(rows) => Some(!rows.is_empty()),
        Err(error) if error.is(code::DENIED) || error.is(&[code::XA_DENIED]) => None,
        Err(error) => return Err(error),
    };
    let mut starts = Vec::new();
    for worker in workers {
        starts.push(worker.execute(TAKE, sql::START_SNAPSHOT));
    }
    try_join_all(starts).await?;
    let mut records = control.batch(TAKE, &[sql::OWNED, sql::EXECUTED]).await?.into_iter().flatten();
    let [owned, after]: [Record; 2] = [(); 2].map(|()| records.next().unwrap_or_default());
    let gtids = after.gtids(0)?;
    Ok(Reading { quiet: owned.bytes(0).is_empty() && gtids == before, gtids, prepared })
}
