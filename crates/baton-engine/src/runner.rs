//! Driver of the recovery state machine. It executes the machine's effects (server actions and API calls) concurrently
//! and feeds their results back, as long as this process is guaranteed to be the leader.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, pending},
    stream::FuturesUnordered,
};

use crate::ports::{ClusterPorts, JournalError};
use baton_core::{
    failover::recovery::{
        Recovery,
        machine::{Effect, Event, Gate, Machine},
    },
    model::{action::Action, id::ServerAddr, observation::Observation, policy::Policy, snapshot::Snapshot},
};

/// Driver of one running recovery.
pub(crate) struct Runner<W> {
    ports: Arc<W>,
    machine: Machine,
    in_flight: FuturesUnordered<BoxFuture<'static, Event>>,
    saving: bool,
    save_again: bool,
    /// Whether to hand the recovery to its Job as soon as no write of the MysqlFailover record is in flight.
    delegate_pending: bool,
    /// Whether another process has become the recovery's executor, or the MysqlFailover record was deleted.
    replaced: Arc<AtomicBool>,
    /// Whether the recovery could not begin because its epoch or the name of its MysqlFailover record was already
    /// taken.
    taken: Arc<AtomicBool>,
    /// Whether the API server forbade creating the MysqlFailover record.
    forbidden: Arc<AtomicBool>,
}

/// Error returned when leadership is no longer guaranteed. The next leader resumes the recovery from its MysqlFailover
/// record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("this process may no longer hold the Lease or the executor lease")]
pub struct NotLeading;

impl<W: ClusterPorts> Runner<W> {
    /// Starts or resumes the recovery in `machine`.
    ///
    /// # Errors
    /// [`NotLeading`] if leadership is not guaranteed. Nothing was executed.
    pub(crate) fn start(ports: Arc<W>, machine: Machine) -> Result<Self, NotLeading> {
        let mut runner = Self {
            ports,
            machine,
            in_flight: FuturesUnordered::new(),
            saving: false,
            save_again: false,
            delegate_pending: false,
            replaced: Arc::default(),
            taken: Arc::default(),
            forbidden: Arc::default(),
        };
        runner.feed(Event::Start)?;
        Ok(runner)
    }

    /// Returns the current in-memory state of the recovery's MysqlFailover record.
    pub(crate) fn record(&self) -> &Recovery {
        self.machine.record()
    }

    /// Blocks or allows the handover of the recovery to a Job. See [`Machine::block_handoff`].
    pub(crate) fn block_delegation(&mut self, barred: bool) {
        self.machine.block_handoff(barred);
    }

    /// Reports that probes show the current primary to have failed. See [`Machine::note_primary_dead`].
    pub(crate) fn lose_primary(&mut self) {
        self.machine.note_primary_dead();
    }

    /// Updates the addresses of recreated pods. See [`Machine::readdress`].
    pub(crate) fn readdress(&mut self, snapshot: &Snapshot, policy: &Policy) {
        self.machine.readdress(snapshot, policy);
    }

    /// Adds replicas that have responded only now. See [`Machine::admit_late_replicas`].
    pub(crate) fn admit_late_replicas(&mut self, snapshot: &Snapshot) {
        self.machine.admit_late_replicas(snapshot);
    }

    /// Returns whether this is a switchover that has not blocked writes. See [`Machine::can_start_over`].
    pub(crate) fn can_start_over(&self) -> bool {
        self.machine.can_start_over()
    }

    /// Proceeds without servers that a user declared permanently gone. See [`Machine::declare_gone`].
    pub(crate) fn give_up_on(&mut self, gone: &[ServerAddr], snapshot: &Snapshot, policy: &Policy) -> bool {
        self.machine.declare_gone(gone, snapshot, policy)
    }

    /// Returns whether a guided recovery may replace this one now.
    pub(crate) fn can_be_superseded(&self) -> bool {
        self.machine.can_be_superseded()
    }

    /// Returns the replicas whose receivers this recovery has left stopped. See [`Machine::left_stopped`].
    pub(crate) fn left_stopped(&self) -> Vec<ServerAddr> {
        self.machine.left_stopped()
    }

    /// Returns whether the recovery has gone too far to be undone or started over. See [`Machine::is_irreversible`].
    pub(crate) fn left_halfway(&self) -> bool {
        self.machine.is_irreversible()
    }

    /// Returns whether a handover to a Job was attempted with an unknown result. See [`Machine::may_be_handed_off`].
    pub(crate) fn may_be_delegated(&self) -> bool {
        self.machine.may_be_handed_off()
    }

    /// Returns whether the recovery was handed to a Job.
    pub(crate) fn is_delegated(&self) -> bool {
        self.machine.left()
    }

    /// Returns whether the recovery could not begin because its epoch or the name of its MysqlFailover record was
    /// already taken.
    pub(crate) fn taken(&self) -> bool {
        self.taken.load(Ordering::Relaxed)
    }

    /// Returns whether the API server forbade creating the MysqlFailover record.
    pub(crate) fn forbidden(&self) -> bool {
        self.forbidden.load(Ordering::Relaxed)
    }

    /// Returns whether the recovery state machine has finished and no server action or API call is still running.
    pub(crate) fn finished(&self) -> bool {
        self.machine.finished() && self.in_flight.is_empty()
    }

    /// Passes a probe result to the recovery state machine.
    ///
    /// # Errors
    /// See [`Self::feed`].
    pub(crate) fn feed_probe(&mut self, addr: &ServerAddr, seen: &Observation) -> Result<(), NotLeading> {
        let seen = Box::new(seen.clone());
        let old = *addr == self.record().old_primary && self.record().is_old(&seen);
        self.feed(if old { Event::OldAnswers(seen) } else { Event::Looked(addr.clone(), seen) })
    }

    /// Waits for the recovery's next running server action or API call to complete. Never returns while none is
    /// running.
    pub(crate) async fn next(&mut self) -> Event {
        match self.in_flight.next().await {
            Some(event) => event,
            None => pending().await,
        }
    }

    /// Passes an event to the recovery state machine, and starts the server actions and API calls that it asks for.
    ///
    /// # Errors
    /// [`NotLeading`] if this process may no longer execute the recovery. The event was not delivered, and the caller
    /// must drop this `Runner`.
    pub(crate) fn feed(&mut self, event: Event) -> Result<(), NotLeading> {
        let now = self.ports.now();
        let leader_until = self.ports.leader_until().filter(|until| *until > now).ok_or(NotLeading)?;
        if self.replaced.load(Ordering::Relaxed) {
            return Err(NotLeading);
        }
        if matches!(event, Event::Saved(..)) {
            self.saving = false;
        }
        let effects = self.machine.step(Gate { now, leader_until }, event);
        let lease_left_ms = leader_until.since_ms(now);
        for effect in effects {
            self.perform(effect, lease_left_ms);
        }
        if self.save_again && !self.saving {
            self.save();
        }
        if self.delegate_pending && !self.saving {
            self.delegate();
        }
        Ok(())
    }

    /// Starts one server action or API call of the recovery. `lease_left_ms` is the time for which leadership is still
    /// guaranteed. No statement is sent to a server after that time, so a process that was paused cannot interfere with
    /// the next leader when it resumes.
    fn perform(&mut self, effect: Effect, lease_left_ms: u64) {
        let ports = Arc::clone(&self.ports);
        match effect {
            Effect::Begin => {
                let record = self.machine.record().clone();
                let (taken, forbidden) = (Arc::clone(&self.taken), Arc::clone(&self.forbidden));
                let begin = async move {
                    let result = ports.begin(&record).await;
                    taken.fetch_or(matches!(result, Err(JournalError::Lost(_))), Ordering::Relaxed);
                    forbidden.fetch_or(matches!(result, Err(JournalError::Forbidden(_))), Ordering::Relaxed);
                    match result {
                        Err(JournalError::Vetoed(reason)) => Event::Vetoed(reason),
                        result => Event::Begun(result.map_err(|error| error.to_string())),
                    }
                };
                self.in_flight.push(begin.boxed());
            }
            Effect::Save => self.save(),
            Effect::StartJob => {
                let record = self.machine.record().clone();
                let start = async move { Event::JobStarted(ports.start_job(&record).await) };
                self.in_flight.push(start.boxed());
            }
            Effect::Leave => self.delegate_pending = true,
            Effect::Route(target) => {
                let route = async move {
                    let result = ports.route(target.as_ref()).await.map_err(|error| error.to_string());
                    Event::Routed(target, result)
                };
                self.in_flight.push(route.boxed());
            }
            Effect::Act(server, action, budget_ms) => {
                let decided = ports.now();
                let act = async move {
                    // If the process was paused between the decision and the first statement, deduct that time from the
                    // timeout.
                    let late_ms = ports.now().since_ms(decided);
                    let action = deduct_delay(action, late_ms);
                    let result = ports.act(&server, action, budget_ms.min(lease_left_ms).saturating_sub(late_ms)).await;
                    Event::Acted(server, result)
                };
                self.in_flight.push(act.boxed());
            }
            Effect::Finish => {}
        }
    }

    fn delegate(&mut self) {
        self.delegate_pending = false;
        let (ports, record) = (Arc::clone(&self.ports), self.machine.record().clone());
        let replaced = Arc::clone(&self.replaced);
        let leave = async move {
            let result = ports.leave(&record).await;
            replaced.fetch_or(matches!(result, Err(JournalError::Lost(_))), Ordering::Relaxed);
            Event::Left(result.map_err(|error| error.to_string()))
        };
        self.in_flight.push(leave.boxed());
    }

    /// Writes the MysqlFailover record, with only one write in flight at a time. The next write includes any changes
    /// made in the meantime.
    fn save(&mut self) {
        self.save_again = self.saving;
        if self.saving {
            return;
        }
        self.saving = true;
        let (ports, record) = (Arc::clone(&self.ports), self.machine.record().clone());
        let replaced = Arc::clone(&self.replaced);
        let save = async move {
            let result = ports.save(&record).await;
            replaced.fetch_or(matches!(result, Err(JournalError::Lost(_))), Ordering::Relaxed);
            let result = result.map_err(|error| error.to_string());
            Event::Saved(record.stored(), result)
        };
        self.in_flight.push(save.boxed());
    }
}

/// Adjusts an action that starts `late_ms` after it was decided. The validity of a promotion lock is shortened, so that
/// it does not outlast leadership.
fn deduct_delay(action: Action, late_ms: u64) -> Action {
    match action {
        Action::Claim { epoch, valid_ms } => Action::Claim { epoch, valid_ms: valid_ms.saturating_sub(late_ms) },
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Mutex, atomic::AtomicU64};

    use super::*;
    use crate::ports::{Clock, Journal, Leadership, NoJobs, Servers};
    use baton_core::{
        failover::recovery::{Cause, JobReservation},
        model::{action::ActionError, id::Epoch, membership::Membership, time::Mono},
        testing::snapshot::{Cluster, addr, policy},
    };

    /// Fake ports that hold leadership until time 1500 and record the timeout of each action.
    #[derive(Default)]
    struct Leader {
        now: AtomicU64,
        budgets: Mutex<Vec<u64>>,
    }

    impl Servers for Leader {
        async fn act(&self, addr: &ServerAddr, _: Action, budget_ms: u64) -> Result<Box<Observation>, ActionError> {
            self.budgets.lock().unwrap().push(budget_ms);
            Err(ActionError::Precondition { server: addr.clone(), reason: "a test".to_owned() })
        }
    }

    impl Journal for Leader {
        async fn begin(&self, _: &Recovery) -> Result<(), JournalError> {
            Ok(())
        }

        async fn save(&self, _: &Recovery) -> Result<(), JournalError> {
            Ok(())
        }

        async fn claim(&self, _: &str, _: &str, _: Option<&JobReservation>) -> Result<Recovery, JournalError> {
            Err(JournalError::Lost("a test".to_owned()))
        }

        async fn refuse(&self, _: &str, _: &str) -> Result<(), JournalError> {
            Ok(())
        }

        async fn members(&self, _: Option<&Membership>, _: Option<&Membership>) -> Result<(), JournalError> {
            Ok(())
        }

        async fn route(&self, _: Option<&ServerAddr>) -> Result<(), JournalError> {
            Ok(())
        }
    }

    impl NoJobs for Leader {}

    impl Leadership for Leader {
        fn leader_until(&self) -> Option<Mono> {
            Some(Mono(1500))
        }
    }

    impl Clock for Leader {
        fn now(&self) -> Mono {
            Mono(self.now.load(Ordering::Relaxed))
        }

        fn wall_ms(&self) -> u64 {
            0
        }

        async fn sleep_ms(&self, _: u64) {}
    }

    #[tokio::test]
    async fn pause_before_the_first_statement_uses_up_the_action_timeout() {
        for (frozen_ms, all_late) in [(0, false), (5000, true)] {
            let mut cluster = Cluster::primary_and_replicas(2);
            cluster.semi_sync(1);
            let cause = Cause { analysis: "DeadPrimary".to_owned(), server: addr("p"), reason: String::new() };
            let machine = Machine::new(&cluster.look(), &policy(), cause, Epoch(7), "a", Mono(0));
            let ports = Arc::new(Leader::default());
            let mut runner = Runner::start(Arc::clone(&ports), machine).unwrap();
            let begun = runner.next().await;
            runner.feed(begun).unwrap();
            ports.now.store(frozen_ms, Ordering::Relaxed);
            while runner.in_flight.next().await.is_some() {}
            let budgets = ports.budgets.lock().unwrap().clone();
            assert!(!budgets.is_empty() && budgets.iter().all(|left| (*left == 0) == all_late), "{budgets:?}");
        }
    }

    #[test]
    fn delayed_promotion_lock_has_a_shorter_validity() {
        let claim = |valid_ms| Action::Claim { epoch: Epoch(7), valid_ms };
        assert_eq!(deduct_delay(claim(1500), 600), claim(900));
        assert_eq!(deduct_delay(claim(500), 600), claim(0), "the server rejects a promotion lock that has expired");
        assert_eq!(deduct_delay(Action::StopReceiver, 600), Action::StopReceiver);
    }
}
