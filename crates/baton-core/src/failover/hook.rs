//! Decides which of a cluster's hooks run for a recovery, and in which order.
//!
//! A *hook run* is one execution of one hook for one event. The planned runs are persisted with the first write of the
//! recovery's record (its `MysqlFailover`). A hook that is added later therefore does not run for earlier events, and
//! the next leader knows which runs are outstanding.

pub mod text;
pub mod variables;

use super::recovery::{Cause, FailedRole, Phase, Recovery};
use crate::model::hook::{Event, HookSpec, Run};

/// Header sent with HTTP requests whose target a user configured, such as HTTP hooks. Baton's own API trusts requests
/// from the local host, so it rejects any request with this header. Otherwise a user who may edit a `MysqlCluster`
/// could call that API with the operator's privileges.
pub const ON_BEHALF: &str = "x-baton-on-behalf-of";

/// Returns the hook runs that a recovery may need, in the order of the spec.
pub fn plan(wanted: &[HookSpec], part: FailedRole, cause: &Cause) -> Vec<Run> {
    let applies = |event: Event| match event {
        Event::OnFailureDetection => !cause.is_forced() && !cause.is_switchover(),
        // `PreSwitchover` hooks run before the recovery's `MysqlFailover` record exists.
        Event::PreSwitchover => false,
        Event::PostSwitchover => cause.is_switchover(),
        // Making the current primary writable again replaces no server, so no failover hook runs.
        _ if cause.reopens() => false,
        Event::PreFailover => !cause.is_switchover(),
        Event::PostPrimaryFailover => part == FailedRole::Primary,
        Event::PostIntermediateFailover => part == FailedRole::IntermediatePrimary,
        Event::PostFailover | Event::PostUnsuccessfulFailover => true,
    };
    runs(wanted, applies)
}

/// Returns one hook run for each hook and each of its events that `applies` accepts.
pub fn runs(wanted: &[HookSpec], applies: impl Fn(Event) -> bool) -> Vec<Run> {
    let of = |hook: &HookSpec| {
        let events = hook.on.iter().copied().filter(|event| applies(*event));
        events.map(|on| Run { hook: hook.name.clone(), on }).collect::<Vec<_>>()
    };
    wanted.iter().flat_map(of).collect()
}

/// Returns whether a recovery has reached the point at which `event` fires.
pub fn happened(recovery: &Recovery, event: Event) -> bool {
    match event {
        Event::OnFailureDetection | Event::PreSwitchover | Event::PreFailover => true,
        Event::PostPrimaryFailover => recovery.phase.promoted(),
        Event::PostIntermediateFailover | Event::PostFailover | Event::PostSwitchover => {
            recovery.phase == Phase::Succeeded
        }
        Event::PostUnsuccessfulFailover => matches!(recovery.phase, Phase::Failed | Phase::Refused),
    }
}

/// Returns whether the hook run `runs[index]` is canceled because an earlier run that it had to wait for vetoed the
/// operation. `ended` holds the result of each run: whether it succeeded, or `None` if it has not finished.
pub fn is_canceled(wanted: &[HookSpec], runs: &[Run], ended: &[Option<bool>], index: usize) -> bool {
    let Some(run) = runs.get(index) else { return false };
    // A hook that is not waited for lets the next hook start at once, unless the next hook can veto too.
    let held_by = |other: &Run| gates(wanted, other) && (gates(wanted, run) || waits(wanted, other));
    let mut earlier = runs.iter().zip(ended).take(index).filter(|(other, _)| other.on == run.on && held_by(other));
    earlier.any(|(_, ended)| *ended == Some(false))
}

fn waits(wanted: &[HookSpec], run: &Run) -> bool {
    wanted.iter().any(|hook| hook.name == run.hook && hook.waits)
}

/// Returns whether the hook run `runs[index]` should have been started by now. `ended` is as for [`is_canceled`].
pub fn due(recovery: &Recovery, wanted: &[HookSpec], runs: &[Run], ended: &[Option<bool>], index: usize) -> bool {
    let Some(run) = runs.get(index) else { return false };
    let mut earlier = runs.iter().zip(ended).take(index).filter(|(other, _)| other.on == run.on);
    // A hook that can veto the operation waits only for other hooks that can veto it.
    let holds = |other: &Run| waits(wanted, other) && (!gates(wanted, run) || gates(wanted, other));
    let held = earlier.any(|(other, ended)| ended.is_none() && holds(other));
    happened(recovery, run.on) && !held && !is_canceled(wanted, runs, ended, index)
}

/// Returns whether the failover or switchover must wait for this hook run, because its failure is a veto.
pub fn gates(wanted: &[HookSpec], run: &Run) -> bool {
    wanted.iter().any(|hook| hook.name == run.hook && hook.gates(run.on))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        failover::recovery::{FORCED, SWITCHOVER},
        testing::{record::recovery, snapshot::addr},
    };

    const ALL: [Event; 8] = [
        Event::OnFailureDetection,
        Event::PreSwitchover,
        Event::PreFailover,
        Event::PostPrimaryFailover,
        Event::PostIntermediateFailover,
        Event::PostFailover,
        Event::PostUnsuccessfulFailover,
        Event::PostSwitchover,
    ];

    fn hook(name: &str, on: &[Event], aborts: bool, waits: bool) -> HookSpec {
        HookSpec { name: name.to_owned(), on: on.to_vec(), aborts, waits, never: None }
    }

    fn planned(analysis: &str, part: FailedRole) -> Vec<Event> {
        let cause = Cause { analysis: analysis.to_owned(), server: addr("p"), reason: String::new() };
        plan(&[hook("all", &ALL, false, true)], part, &cause).into_iter().map(|run| run.on).collect()
    }

    #[test]
    fn each_kind_of_recovery_has_its_events() {
        use Event::{
            OnFailureDetection, PostFailover, PostIntermediateFailover, PostPrimaryFailover, PostSwitchover,
            PostUnsuccessfulFailover, PreFailover,
        };
        let primary = [OnFailureDetection, PreFailover, PostPrimaryFailover, PostFailover, PostUnsuccessfulFailover];
        assert_eq!(planned("DeadPrimary", FailedRole::Primary), primary);
        assert_eq!(planned(FORCED, FailedRole::Primary), primary[1..]);
        let moved = [OnFailureDetection, PreFailover, PostIntermediateFailover, PostFailover, PostUnsuccessfulFailover];
        assert_eq!(planned("DeadIntermediatePrimary", FailedRole::IntermediatePrimary), moved);
        let switched = [PostPrimaryFailover, PostFailover, PostUnsuccessfulFailover, PostSwitchover];
        assert_eq!(planned(SWITCHOVER, FailedRole::Primary), switched);
        assert_eq!(planned("NoWritablePrimary", FailedRole::Primary), [OnFailureDetection]);
    }

    #[test]
    fn events_fire_according_to_the_recovery_phase() {
        let happens = |phase: Phase| {
            let mut record = recovery(7, "a", &addr("p"));
            record.phase = phase;
            let posts = ALL.into_iter().filter(|event| *event >= Event::PostPrimaryFailover);
            posts.filter(|event| happened(&record, *event)).collect::<Vec<_>>()
        };
        assert_eq!(happens(Phase::Promoting), []);
        assert_eq!(happens(Phase::Writable), [Event::PostPrimaryFailover]);
        assert_eq!(happens(Phase::Succeeded).len(), 4);
        assert_eq!(happens(Phase::Refused), [Event::PostUnsuccessfulFailover]);
    }

    /// Returns the names of the hooks that should be running, given the result of each hook run.
    fn running(wanted: &[HookSpec], ended: &[Option<bool>]) -> Vec<String> {
        let record = recovery(7, "a", &addr("p"));
        let runs = runs(wanted, |event| event == Event::PreFailover);
        let due = |index: &usize| due(&record, wanted, &runs, ended, *index) && ended[*index].is_none();
        (0..runs.len()).filter(due).map(|index| runs[index].hook.clone()).collect()
    }

    #[test]
    fn hooks_run_in_order_where_they_are_waited_for() {
        let on = [Event::PreFailover];
        let wanted = [hook("note", &on, false, true), hook("aside", &on, false, false), hook("last", &on, false, true)];
        assert_eq!(running(&wanted, &[None, None, None]), ["note"]);
        assert_eq!(
            running(&wanted, &[Some(false), None, None]),
            ["aside", "last"],
            "a failed hook does not block later ones"
        );
    }

    #[test]
    fn veto_hook_waits_only_for_veto_hooks_and_a_veto_cancels_later_ones() {
        let on = [Event::PreFailover];
        let wanted = [hook("note", &on, false, true), hook("ask", &on, true, true), hook("again", &on, true, true)];
        assert_eq!(running(&wanted, &[None, None, None]), ["note", "ask"]);
        assert_eq!(running(&wanted, &[None, Some(true), None]), ["note", "again"]);
        assert_eq!(running(&wanted, &[Some(true), Some(false), None]), Vec::<String>::new());
        let runs = runs(&wanted, |event| event == Event::PreFailover);
        let moot =
            |ended: &[Option<bool>]| (0..3).map(|index| is_canceled(&wanted, &runs, ended, index)).collect::<Vec<_>>();
        assert_eq!(moot(&[Some(true), Some(false), None]), [false, false, true], "the hook is not waited for");
        assert_eq!(moot(&[Some(false), Some(true), None]), [false; 3]);
    }

    #[test]
    fn veto_cancels_hooks_that_waited_for_it() {
        let on = [Event::PreFailover];
        let running = |ask_waits, ended: &[Option<bool>]| {
            running(&[hook("ask", &on, true, ask_waits), hook("tell", &on, false, true)], ended)
        };
        assert_eq!(running(true, &[None, None]), ["ask"]);
        assert_eq!(running(true, &[Some(true), None]), ["tell"]);
        assert_eq!(running(true, &[Some(false), None]), Vec::<String>::new());
        assert_eq!(running(false, &[None, None]), ["ask", "tell"], "the first hook is not waited for");
        assert_eq!(running(false, &[Some(false), None]), ["tell"]);
    }
}
