//! Limits the work that the proxy causes on a server for many connections at once. Busy connections go first.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use tokio::{
    sync::{Semaphore, SemaphorePermit, watch},
    time::{Instant, sleep},
};

use crate::plan::Plan;

/// Number of logins that the proxy itself makes at the same time.
const LOGINS: usize = 32;
/// Number of idle connections that leave a server, or move to one, at the same time.
const IDLE: usize = 4;
/// Pause before each move of an idle connection. At most 200 of them move in a second.
const MOVE_PAUSE: Duration = Duration::from_millis(20);
/// Time after an outage in which only connections with a command move.
const HEAD_START: Duration = Duration::from_millis(500);

/// The permission for one piece of work, until it is dropped.
pub(crate) type Turn<'a> = Option<SemaphorePermit<'a>>;

#[derive(Debug)]
pub(crate) struct Pace {
    logins: Semaphore,
    /// Logins to the next primary have their own limit, so that a silent one delays no client of the current one.
    advance_logins: Semaphore,
    releases: Semaphore,
    moves: Semaphore,
    /// The last time at which there was no primary that accepted logins.
    outage: Mutex<Option<Instant>>,
}

impl Pace {
    pub(crate) fn new() -> Self {
        let [logins, advance_logins, releases, moves] = [LOGINS, LOGINS, IDLE, IDLE].map(Semaphore::new);
        Self { logins, advance_logins, releases, moves, outage: Mutex::default() }
    }

    pub(crate) fn note_outage(&self) {
        *self.outage.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    pub(crate) fn had_outage_since(&self, time: Instant) -> bool {
        self.outage().is_some_and(|outage| outage >= time)
    }

    fn outage(&self) -> Option<Instant> {
        *self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn login(&self) -> Turn<'_> {
        self.logins.acquire().await.ok()
    }

    pub(crate) async fn advance_login(&self) -> Turn<'_> {
        self.advance_logins.acquire().await.ok()
    }

    pub(crate) async fn release(&self) -> Turn<'_> {
        self.releases.acquire().await.ok()
    }

    /// Waits until an idle connection may move, or the proxy shuts down. Only the first few in the queue watch the plan, so
    /// a change of it does not wake the others.
    pub(crate) async fn idle_move(&self, mut plan: watch::Receiver<Plan>) -> Turn<'_> {
        let turn = self.moves.acquire().await.ok();
        while plan
            .wait_for(|plan| plan.is_steady() || plan.stopping.is_some())
            .await
            .is_ok_and(|it| it.stopping.is_none())
        {
            sleep(MOVE_PAUSE).await;
            let is_quiet = self.outage().is_none_or(|outage| outage.elapsed() >= HEAD_START);
            if is_quiet && self.logins.available_permits() >= LOGINS - IDLE && plan.borrow().is_steady() {
                break;
            }
        }
        turn
    }
}
