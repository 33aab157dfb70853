//! Decides what a connection does next. Performs no I/O.
//!
//! ```text
//!             hold, at a transaction boundary          new primary
//! forwarding ---------------------------------> held ---------------> move --> forwarding
//!     |                                          ^                      |
//!     +-- server lost, outside a transaction ----+                      +--> closed, if its state cannot move
//!     +-- new primary or server lost, with open work --> closed
//! ```
//!
//! An idle connection leaves its server while a switchover is prepared. It moves afterwards, or with its next command.
//!
//! A reader is never held. It leaves a dismissed replica between two transactions, and stays if its state cannot move.

use std::time::Duration;

use crate::{
    control::{Hold, Reason},
    plan::Plan,
    session::Session,
};

/// A connection's relation to its server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Link {
    /// The plan's generation in which the server was the primary.
    pub(crate) generation: u64,
    /// Whether the server connection is open.
    pub(crate) is_open: bool,
    /// A reason why the connection can never move, whatever its state is.
    pub(crate) never_movable: Option<Reason>,
    /// Whether its last transaction was slow.
    pub(crate) is_slow: bool,
    /// Whether it has recently begun work that is no transaction, such as that under a user-level lock.
    pub(crate) is_working: bool,
    /// Whether it logs in to the next primary in advance, because it is in use.
    pub(crate) has_standby: bool,
    /// Whether it is a reader that should leave its server.
    pub(crate) is_dismissed: bool,
    /// Whether the server connection has failed.
    pub(crate) is_lost: bool,
}

impl Link {
    /// Checks whether the session should leave its server before a switchover.
    pub(crate) fn is_releasable(self, session: &Session) -> bool {
        let obstacle = self.never_movable.or(session.open_work()).or(session.unmovable_state());
        self.is_open && !self.has_standby && !session.may_have_work() && obstacle.is_none()
    }
}

/// The client's demand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Demand {
    /// The client has sent no command.
    None,
    Command,
    /// A command that reads the warnings or row counts of the last statement, which only the same server has.
    FollowUp,
}

/// The next step of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send the command to the server, or wait for one.
    Forward,
    /// Wait for another plan.
    Hold,
    /// Read the session's state from the server.
    Read,
    /// Read the state, and close the server connection.
    Release,
    /// Log in to the primary, and restore the state.
    Move,
    Close(Reason),
}

impl Step {
    /// Returns how long a client must be idle before this step is taken without a command. Busy connections then go first,
    /// and a client has time for a follow-up.
    pub(crate) fn idle_delay(self, hold: Hold, is_reader: bool) -> Option<Duration> {
        let delay_ms = match self {
            Self::Forward | Self::Hold => return None,
            Self::Release if is_reader => 300,
            Self::Close(_) | Self::Release => 0,
            Self::Read if hold == Hold::Slow => 500,
            Self::Read => 20,
            Self::Move => 300,
        };
        Some(Duration::from_millis(delay_ms))
    }
}

pub(crate) fn next_step(plan: &Plan, link: Link, session: &Session, demand: Demand) -> Step {
    if plan.readers.is_some() {
        return next_step_of_reader(link, session, demand);
    }
    let is_usable = link.is_open && link.generation == plan.generation;
    if is_usable && demand == Demand::None && plan.is_preparing() && link.is_releasable(session) {
        return Step::Release;
    }
    if is_usable && plan.primary.is_some() && plan.hold == Hold::None {
        return Step::Forward;
    }
    if let Some(work) = session.open_work() {
        return if is_usable { Step::Forward } else { Step::Close(work) };
    }
    let can_move = link.never_movable.is_none() && session.should_be_read();
    if !is_usable {
        return match link.never_movable.or(session.obstacle()) {
            Some(reason) => Step::Close(reason),
            None if plan.is_changing() && demand != Demand::None => Step::Hold,
            None => Step::Move,
        };
    }
    let is_held = plan.is_changing() || link.is_slow;
    if demand == Demand::FollowUp
        || plan.primary.is_some() && link.is_working
        || !plan.is_changing() && session.may_have_work()
    {
        Step::Forward
    } else if can_move && (is_held || demand == Demand::None) && (plan.hold != Hold::None || session.must_be_read()) {
        // In a failover the server probably does not respond, so only a session that depends on it asks.
        Step::Read
    } else if is_held {
        Step::Hold
    } else {
        Step::Forward
    }
}

fn next_step_of_reader(link: Link, session: &Session, demand: Demand) -> Step {
    match link {
        Link { is_lost: true, .. } => Step::Close(Reason::ReplicaLost),
        Link { is_open: false, .. } => Step::Move,
        Link { is_dismissed: true, .. } if demand != Demand::FollowUp && link.is_releasable(session) => Step::Release,
        Link { .. } => Step::Forward,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        control::{Assignment, Server},
        scan::tests::scan,
    };

    const LINK: Link = Link {
        generation: 1,
        is_open: true,
        never_movable: None,
        is_slow: false,
        is_working: false,
        has_standby: false,
        is_dismissed: false,
        is_lost: false,
    };

    /// Returns the plan after the primary `a`, and then this one.
    fn plan(primary: Option<&str>, hold: Hold) -> Plan {
        let mut plan = Plan::default();
        for (primary, hold) in [(Some("a"), Hold::None), (primary, hold)] {
            let primary =
                primary.map(|host| Server { address: format!("{host}:3306").parse().unwrap(), tls_name: None });
            plan.follow(Assignment { primary, hold, ..Assignment::default() }).unwrap();
        }
        plan
    }

    fn session(text: Option<&str>) -> Session {
        let mut session = Session::default();
        text.inspect(|text| session.run(&scan(text)));
        session
    }

    #[test]
    fn switchover_reads_holds_and_moves() {
        let phases = [(Some("a"), Hold::Slow), (Some("a"), Hold::All), (None, Hold::All), (Some("b"), Hold::None)];
        let steps =
            |link, text, demand| phases.map(|(to, hold)| next_step(&plan(to, hold), link, &session(text), demand));
        use Step::{Close, Forward, Hold as Wait, Move, Read};
        assert_eq!(steps(LINK, None, Demand::Command), [Forward, Wait, Wait, Move]);
        assert_eq!(steps(Link { is_slow: true, ..LINK }, None, Demand::Command), [Wait, Wait, Wait, Move]);
        assert_eq!(steps(LINK, Some("DO 1"), Demand::Command), [Forward, Read, Read, Move]);
        assert_eq!(steps(LINK, Some("DO 1"), Demand::None), [Read, Read, Read, Move]);
        assert_eq!(steps(LINK, Some("DO 1"), Demand::FollowUp), [Forward, Forward, Forward, Move]);
        let locked = |is_working| steps(Link { is_working, ..LINK }, Some("DO GET_LOCK('a', 0)"), Demand::Command);
        assert_eq!(locked(true), [Forward, Forward, Read, Close(Reason::UserLock)]);
        assert_eq!(locked(false), [Forward, Read, Read, Close(Reason::UserLock)]);
        let never_movable = Link { never_movable: Some(Reason::PasswordUnknown), ..LINK };
        assert_eq!(
            steps(never_movable, Some("DO 1"), Demand::Command),
            [Forward, Wait, Wait, Close(Reason::PasswordUnknown)]
        );
    }

    #[test]
    fn failover_asks_the_old_primary_only_for_state_that_is_unknown() {
        let step = |link, text| next_step(&plan(None, Hold::None), link, &session(Some(text)), Demand::Command);
        assert_eq!([step(LINK, "DO 1"), step(LINK, "CALL p()")], [Step::Hold, Step::Read]);
        let lost = Link { is_open: false, ..LINK };
        assert_eq!([step(lost, "DO 1"), step(lost, "CALL p()")], [Step::Hold, Step::Close(Reason::UnknownState)]);
    }

    #[test]
    fn idle_connection_leaves_before_a_switchover_unless_it_is_in_use_or_would_lose_state() {
        let mut preparing = plan(Some("a"), Hold::None);
        preparing.next = preparing.primary.clone();
        let step = |link, text, demand| next_step(&preparing, link, &session(Some(text)), demand);
        assert_eq!([Demand::None, Demand::Command].map(|it| step(LINK, "DO 1", it)), [Step::Release, Step::Forward]);
        for (link, text) in [
            (Link { has_standby: true, ..LINK }, "DO 1"),
            (Link { never_movable: Some(Reason::PasswordUnknown), ..LINK }, "DO 1"),
            (LINK, "DO GET_LOCK('a', 0)"),
            (LINK, "CREATE TEMPORARY TABLE t (i INT)"),
        ] {
            assert_eq!(step(link, text, Demand::None), Step::Forward, "{text}");
        }
        assert_eq!(step(Link { is_open: false, ..LINK }, "DO 1", Demand::Command), Step::Move);
    }
}
