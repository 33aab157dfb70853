//! Actions on servers: one session per server kept ready for them, apart from the observing one.

mod errant;
mod inventory;
mod reign;
mod replication;
mod repoint;
mod semi_sync;
mod threads;
mod work;
mod workload;

use std::{
    collections::BTreeMap,
    sync::{Arc, MutexGuard, PoisonError},
};

use tokio::sync::{Mutex, watch};
use tokio::time::{Duration, Instant, timeout};

use self::{
    inventory::Inventory,
    work::{Failed, Work},
};
use super::{
    error::SessionError,
    look::{Beside, Kept},
    options::Options,
    session::{Known, Session},
};
use baton_core::{
    id::ServerAddr,
    observation::{FailureKind, Observation},
    snapshot::scope::Scope,
    step::{Action, ActionError},
    time::Mono,
};
use baton_engine::ports::Servers;

/// Sessions for actions on the servers of one cluster.
pub struct MysqlServers {
    options: watch::Receiver<Arc<Options>>,
    slots: std::sync::Mutex<BTreeMap<ServerAddr, Arc<Mutex<Slot>>>>,
    inventory: std::sync::Mutex<Inventory>,
    /// UID of the `MysqlCluster`, which signs the owner locks.
    owner: Option<String>,
    /// Whether the `MysqlCluster` may take the owner locks now.
    may_lock: Box<dyn Fn() -> bool + Send + Sync>,
    now: Arc<dyn Fn() -> Mono + Send + Sync>,
}

impl std::fmt::Debug for MysqlServers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MysqlServers").finish_non_exhaustive()
    }
}

/// The sessions of one server.
#[derive(Debug, Default)]
struct Slot {
    ready: Option<Ready>,
    /// A second session, for the one statement that may hang: the epoch's commit waits for an acker,
    /// and the claim must not be lost with it. Ready beforehand too, as long as the watch brings new ones.
    writer: Option<Session>,
    known: Known,
}

/// A session with what was seen in it.
#[derive(Debug)]
struct Ready {
    session: Session,
    kept: Kept,
    claim: Option<Claim>,
    /// There is a table of epochs.
    epochs: bool,
}

impl Ready {
    /// Whether it can be the session of a new claim ([`reign::claimants`]).
    ///
    /// [`reign::claimants`]: super::dialect::reign::claimants
    fn may_claim(&self) -> bool {
        self.claim.is_none() && self.session.version.has_replication_tables()
    }
}

/// The right to unfence, as far as this process knows; the server has the last word.
#[derive(Debug, Clone, Copy)]
struct Claim {
    until: Instant,
}

/// When an action was asked for, and until when it may take.
#[derive(Debug, Clone, Copy)]
struct Time {
    begun: Instant,
    until: Instant,
}

impl MysqlServers {
    /// Sessions are made when they are first needed, by [`MysqlServers::warm`], or handed over by the
    /// watch ([`MysqlServers::adopt`]).
    #[must_use]
    pub fn new(options: watch::Receiver<Arc<Options>>, now: Arc<dyn Fn() -> Mono + Send + Sync>) -> Self {
        Self {
            options,
            slots: std::sync::Mutex::default(),
            inventory: std::sync::Mutex::default(),
            owner: None,
            may_lock: Box::new(|| true),
            now,
        }
    }

    /// Makes the watches hold the servers' owner locks for the `MysqlCluster` with this UID.
    #[must_use]
    pub fn owned_by(self, uid: &str) -> Self {
        Self { owner: Some(uid.to_owned()), ..self }
    }

    /// Takes the owner locks only while `may_lock` holds. A duplicate object that held one would block the real owner's failover.
    pub fn locking_while(self, may_lock: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { may_lock: Box::new(may_lock), ..self }
    }

    /// Whether the owner lock of a server is to be held.
    pub(crate) fn wants_lock(&self, addr: &ServerAddr) -> bool {
        (self.may_lock)() && self.inventory().scope.locks(addr)
    }

    pub(crate) fn owner(&self) -> Option<&str> {
        self.owner.as_deref()
    }

    pub(crate) fn inventory(&self) -> MutexGuard<'_, Inventory> {
        self.inventory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn slot(&self, addr: &ServerAddr) -> Arc<Mutex<Slot>> {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(slots.entry(addr.clone()).or_default())
    }

    /// Forgets the sessions of servers that left.
    pub fn keep_only(&self, keep: impl Fn(&ServerAddr) -> bool) {
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|addr, _| keep(addr));
        self.inventory().keep_only(keep);
    }

    /// Takes note of what a watch found out beside its looks: the looks that actions end with say it too. A failover
    /// chooses by those.
    pub fn note(&self, addr: &ServerAddr, beside: Beside) {
        self.inventory().note(addr, beside);
    }

    /// Whether a server without a channel has an account to replicate with: that in the Secret, or one that a replica shows.
    #[must_use]
    pub fn has_account(&self) -> bool {
        self.options.borrow().replication.is_some() || self.inventory().shown_account().is_some()
    }

    /// Makes sure that a session is ready, so that a recovery need not connect first.
    ///
    /// # Errors
    /// [`ActionError::Contact`].
    pub async fn warm(&self, addr: &ServerAddr, budget_ms: u64) -> Result<(), ActionError> {
        let slot = self.slot(addr);
        // Whoever holds the slot has a session. One that is there is exchanged by the watch now and then.
        let ready = slot.try_lock().map_or(true, |slot| slot.ready.is_some());
        if ready {
            return Ok(());
        }
        Box::pin(self.act(addr, Action::Look, budget_ms)).await.map(|_| ())
    }

    /// Takes over a session that was just made and looked through; the one before becomes the second, whose place it takes,
    /// where a new one would be slow at first. Gives back the one that is left over: the new one while an action or a claim
    /// uses the others.
    pub fn adopt(&self, addr: &ServerAddr, session: Session, kept: Kept) -> Option<Session> {
        let slot = self.slot(addr);
        let Ok(mut slot) = slot.try_lock() else {
            return Some(session);
        };
        if slot.ready.as_ref().and_then(|ready| ready.claim).is_some_and(|claim| claim.until > Instant::now()) {
            return Some(session);
        }
        let fresh = Ready { session, kept, claim: None, epochs: false };
        let before = slot.ready.replace(fresh)?;
        // The next claim would end one that holds the lock.
        if before.claim.is_some() || !before.session.version.has_replication_tables() {
            return Some(before.session);
        }
        slot.writer.replace(before.session)
    }

    async fn perform(&self, addr: &ServerAddr, action: &Action, time: Time) -> Result<Box<Observation>, Failed> {
        let slot = self.slot(addr);
        let mut slot = timeout(left(time.until), slot.lock_owned())
            .await
            .map_err(|_| SessionError::new(FailureKind::Silent, "another action is still under way"))?;
        let options = self.options.borrow().clone();
        let reused = slot.ready.is_some();
        match self.attempt(addr, action, &options, &mut slot, time).await {
            // A warm session may have died unnoticed, with its server long since back.
            Err(Failed::Session(error)) if reused && was_closed(&error) && !needs_claim(action) => {
                self.attempt(addr, action, &options, &mut slot, time).await
            }
            result => result,
        }
    }

    /// The session is taken out of its slot while it is used: whatever breaks off the action, also the
    /// caller who waits no longer, nobody meets a session with an answer outstanding.
    async fn attempt(
        &self,
        addr: &ServerAddr,
        action: &Action,
        options: &Options,
        slot: &mut Slot,
        time: Time,
    ) -> Result<Box<Observation>, Failed> {
        let Time { begun, until } = time;
        let mut ready = self.ready(addr, action, options, slot, until).await?;
        let scope = {
            let inventory = self.inventory();
            if let Some(beside) = inventory.beside(addr) {
                ready.kept.beside.clone_from(beside);
            }
            Arc::clone(&inventory.scope)
        };
        let now = Arc::clone(&self.now);
        let inventory = &self.inventory;
        let mut work =
            Work { addr, ready: &mut ready, slot, options, inventory, scope, own_channels: None, until, begun, now };
        let result = async {
            if !work.ready.kept.filled {
                work.look().await?;
            } else if work.scope.may_have_outside(addr) {
                // Statements must name this cluster's channels.
                work.quick_look().await?;
            }
            Box::pin(work.run(action)).await
        }
        .await;
        let broken = matches!(&result, Err(Failed::Session(error)) if error.code.is_none());
        if !broken {
            slot.ready = Some(ready);
        }
        result
    }

    /// The session for an action. A claim leaves another one to write with, and gets one that carries its epoch where
    /// others know a claim by that.
    async fn ready(
        &self,
        addr: &ServerAddr,
        action: &Action,
        options: &Options,
        slot: &mut Slot,
        until: Instant,
    ) -> Result<Ready, Failed> {
        let mut kept = None;
        let (program, found) = match action {
            Action::Claim { epoch, .. } => {
                let mut before = slot.ready.take();
                if slot.writer.is_some()
                    && let Some(before) = before.take_if(|before| before.may_claim())
                {
                    return Ok(before);
                }
                if let Some(before) = before {
                    // What was seen there a moment ago need not be asked for again.
                    kept = Some((before.session.version, before.kept));
                    slot.writer = Some(before.session);
                }
                (format!("baton/epoch={epoch}"), None)
            }
            _ => ("baton/act".to_owned(), slot.ready.take()),
        };
        let claimed = found.as_ref().is_some_and(|ready| ready.claim.is_some());
        if needs_claim(action) && !claimed {
            slot.ready = found;
            return Err(Failed::Precondition("there is no claim, or its session is gone".to_owned()));
        }
        if let Some(ready) = found {
            return Ok(ready);
        }
        let budget_ms = left_ms(until).min(options.connect_ms);
        let session = Box::pin(Session::connect(addr, options, &slot.known, &program, budget_ms)).await?;
        let kept = kept.filter(|(version, _)| *version == session.version).map(|(_, kept)| kept);
        Ok(Ready { session, kept: kept.unwrap_or_default(), claim: None, epochs: false })
    }
}

/// Whether the server had closed the session. MySQL 8.0.24 and newer send an unrequested error packet when they close an idle one.
fn was_closed(error: &SessionError) -> bool {
    matches!(error.kind, FailureKind::Refused | FailureKind::NotMysql)
}

/// Actions that mean something only in the session that made the claim.
fn needs_claim(action: &Action) -> bool {
    matches!(action, Action::WriteEpoch { .. } | Action::Unfence)
}

fn left(until: Instant) -> Duration {
    until.saturating_duration_since(Instant::now())
}

fn left_ms(until: Instant) -> u64 {
    u64::try_from(left(until).as_millis()).unwrap_or(u64::MAX).max(1)
}

impl Servers for MysqlServers {
    async fn act(&self, addr: &ServerAddr, action: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
        let begun = Instant::now();
        let time = Time { begun, until: begun + Duration::from_millis(budget_ms) };
        self.perform(addr, &action, time).await.map_err(|failed| match failed {
            Failed::Session(error) | Failed::Writer(error) => {
                ActionError::Contact { server: addr.clone(), failure: error.failure((self.now)()) }
            }
            Failed::Refused(statement, error) => ActionError::Refused {
                server: addr.clone(),
                statement,
                code: error.code.unwrap_or_default(),
                message: error.message,
            },
            Failed::Precondition(reason) => ActionError::Precondition { server: addr.clone(), reason },
            Failed::Locked(lock) => ActionError::Locked { server: addr.clone(), lock },
        })
    }

    fn set_scope(&self, scope: &Scope) {
        self.inventory().scope = Arc::new(scope.clone());
    }
}
