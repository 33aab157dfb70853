//! State canonicalization: removes differences that cannot affect future behavior, to keep the state space small.
//!
//! Each simplification assumes that two states behave identically from then on. A wrong assumption would hide
//! executions from the search.

use baton_core::{
    election::{Call, Claim, Effect, Input, Lost, Outcome, Record, Stage, Version},
    model::time::Mono,
};

use super::world::{Connection, Contender, Mutation, NOW, Setup, World};

/// Converts a state to its canonical form.
pub(super) fn canonicalize(setup: &Setup, world: &mut World) {
    let lease_ms = setup.contenders.iter().map(|(_, timing)| timing.lease_ms()).max().unwrap_or(0);
    let current = world.lease.as_ref().map(|record| record.version.clone());
    for contender in &mut world.contenders {
        contender.clamp_ages(Mono(NOW.0.saturating_sub(lease_ms)));
        contender.clear_unused_fields();
        contender.drop_outdated_lease(current.as_ref());
        let late = |call: &Effect| matches!(call, Effect::Replace { over, .. } if Some(over) != current.as_ref());
        if setup.mutation == Mutation::None && contender.abandoned_write.as_ref().is_some_and(late) {
            contender.abandoned_write = None;
        }
        if !setup.prompt {
            contender.clear_retry_state();
        }
    }
    let alike = setup.contenders.windows(2).all(|pair| pair[0] == pair[1]);
    if alike && setup.mutation != Mutation::SameIdentity {
        sort_contenders(world);
    }
    renumber_versions(world);
}

/// Renumbers resource versions in order of appearance. They are only compared for equality.
fn renumber_versions(world: &mut World) {
    let mut known: Vec<String> = Vec::new();
    for version in versions(world) {
        let number = known.iter().position(|name| *name == version.resource).unwrap_or_else(|| {
            known.push(version.resource.clone());
            known.len() - 1
        });
        version.resource = number.to_string();
    }
}

/// Sorts the contenders and renames them by position. Contenders with the same clock rate and timing are
/// interchangeable.
fn sort_contenders(world: &mut World) {
    world.contenders.sort_by_cached_key(sort_key);
    let order: Vec<String> = world.contenders.iter().map(|contender| contender.machine.me.clone()).collect();
    for name in names(world) {
        if let Some(place) = order.iter().position(|each| each == name) {
            *name = place.to_string();
        }
    }
}

/// Returns a contender's sort key, which ignores names and versions. Ties keep their order. That may leave two
/// equivalent states distinct, which only costs search time.
fn sort_key(contender: &Contender) -> impl Ord + use<> {
    let machine = &contender.machine;
    let connection = match &contender.connection {
        Connection::Asleep(until) => (0, *until),
        Connection::Sent(Effect::Create(_)) => (1, NOW),
        Connection::Sent(_) => (2, NOW),
        Connection::Responded(Input::Observed(_)) => (3, NOW),
        Connection::Responded(Input::Wrote(_)) => (4, NOW),
        Connection::Responded(_) => (5, NOW),
        Connection::Ended(_) => (6, NOW),
        Connection::Crashed => (7, NOW),
    };
    let call = match &machine.call {
        Call::Write { started, .. } => Some(*started),
        Call::None | Call::Read => None,
    };
    let seen = machine.seen.as_ref().map(|seen| {
        let own = seen.record.as_ref().is_some_and(|record| record.is_held_by(&machine.me));
        (own, seen.record.as_ref().is_some_and(Record::is_released), seen.since)
    });
    let releasing = matches!(machine.stage, Stage::Releasing(_));
    (connection, machine.leader_until, call, seen, machine.unsure, contender.abandoned_write.is_some(), releasing)
}

/// Returns every holder identity stored in the state.
pub(super) fn names(world: &mut World) -> Vec<&mut String> {
    let mut names: Vec<&mut String> = world.lease.iter_mut().filter_map(|record| record.holder.as_mut()).collect();
    names.extend(world.contenders.iter_mut().flat_map(Contender::names));
    names
}

/// Returns every Lease version stored in the state, in a fixed order.
fn versions(world: &mut World) -> Vec<&mut Version> {
    let mut versions: Vec<&mut Version> = world.lease.iter_mut().map(|record| &mut record.version).collect();
    versions.extend(world.contenders.iter_mut().flat_map(Contender::versions));
    versions
}

fn claim(call: &mut Effect) -> Option<&mut Claim> {
    match call {
        Effect::Create(claim) | Effect::Replace { claim, .. } => Some(claim),
        Effect::Get | Effect::Sleep { .. } | Effect::Stop(_) => None,
    }
}

impl Contender {
    fn names(&mut self) -> Vec<&mut String> {
        let mut names = vec![&mut self.machine.me];
        names.extend(self.machine.seen.iter_mut().filter_map(|seen| seen.record.as_mut()?.holder.as_mut()));
        if let Call::Write { claim, .. } = &mut self.machine.call {
            names.push(&mut claim.holder);
        }
        match &mut self.connection {
            Connection::Responded(Input::Observed(Some(record))) => names.extend(record.holder.as_mut()),
            Connection::Sent(call) => names.extend(claim(call).map(|claim| &mut claim.holder)),
            _ => {}
        }
        names.extend(self.abandoned_write.as_mut().and_then(claim).map(|claim| &mut claim.holder));
        names
    }

    fn versions(&mut self) -> Vec<&mut Version> {
        let seen = self.machine.seen.as_mut().and_then(|seen| seen.record.as_mut());
        let mut versions: Vec<&mut Version> = seen.map(|record| &mut record.version).into_iter().collect();
        match &mut self.connection {
            Connection::Responded(Input::Observed(Some(record))) => versions.push(&mut record.version),
            Connection::Responded(Input::Wrote(version)) => versions.push(version),
            Connection::Sent(Effect::Replace { over, .. }) => versions.push(over),
            _ => {}
        }
        if let Some(Effect::Replace { over, .. }) = &mut self.abandoned_write {
            versions.push(over);
        }
        versions
    }

    /// Clamps timestamps. All ages beyond the longest relevant duration are equivalent, and so are all past deadlines.
    fn clamp_ages(&mut self, oldest: Mono) {
        let machine = &mut self.machine;
        let ago = |ms: u64| Mono(NOW.0.saturating_sub(ms));
        machine.round = machine.round.max(ago(machine.timing.retry_ms()));
        machine.leader_until = machine.leader_until.map(|until| until.max(NOW));
        if let Some(seen) = &mut machine.seen {
            let free =
                seen.record.as_ref().is_some_and(|record| record.is_released() || record.is_held_by(&machine.me));
            seen.since = if free { NOW } else { seen.since.max(oldest) };
        }
        if let Call::Write { started, .. } = &mut machine.call {
            *started = (*started).max(ago(machine.timing.deadline_ms()));
        }
        if let Stage::Releasing(until) = &mut machine.stage {
            *until = (*until).max(NOW);
        }
        if let Connection::Asleep(until) = &mut self.connection {
            *until = (*until).max(NOW);
        }
    }

    /// Clears the fields that are overwritten before they are read, and those that are only informational.
    fn clear_unused_fields(&mut self) {
        let machine = &mut self.machine;
        match self.connection {
            Connection::Asleep(_) => (machine.round, machine.reread) = (NOW, false),
            Connection::Ended(_) | Connection::Crashed => {
                (machine.seen, machine.round, machine.reread) = (None, NOW, false);
                (machine.call, machine.unsure) = (Call::None, false);
            }
            Connection::Sent(_) | Connection::Responded(_) => {}
        }
        if let Connection::Ended(Outcome::Lost(Lost::Taken { holder })) = &mut self.connection {
            *holder = None;
        }
        let sent = if let Connection::Sent(call) = &mut self.connection { Some(call) } else { None };
        for claim in [self.abandoned_write.as_mut(), sent].into_iter().flatten().filter_map(claim) {
            (claim.transitions, claim.acquired) = (0, false);
        }
        if let Call::Write { claim, .. } = &mut machine.call {
            (claim.transitions, claim.acquired) = (0, false);
        }
        if let Some(record) = machine.seen.as_mut().and_then(|seen| seen.record.as_mut()) {
            record.transitions = None;
        }
    }

    /// Forgets another holder's Lease if it is neither the `current` version nor in a pending response. That version
    /// will never be seen again, so knowing it has no effect. An absent Lease is forgotten too, because its age is
    /// never used.
    fn drop_outdated_lease(&mut self, current: Option<&Version>) {
        let coming = match &self.connection {
            Connection::Responded(Input::Observed(Some(record))) => Some(&record.version),
            _ => None,
        };
        let me = &self.machine.me;
        let outdated = |record: &Record| {
            let version = Some(&record.version);
            !record.is_held_by(me) && version != current && version != coming
        };
        if self.machine.seen.as_ref().is_some_and(|seen| seen.record.as_ref().is_none_or(outdated)) {
            self.machine.seen = None;
        }
    }

    /// Clears the retry state, which has no effect in models where a process may wake at any time.
    fn clear_retry_state(&mut self) {
        (self.machine.round, self.machine.reread) = (NOW, false);
        if let Connection::Asleep(until) = &mut self.connection {
            *until = NOW;
        }
    }
}
