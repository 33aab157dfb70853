//! Tests of determining a rebuild's progress from the server's state.

use super::*;

/// Returns the progress for the given clone state after applying `change`. The persisted errant set is the server's
/// initial one.
fn course_of(state: &str, session: Option<u64>, change: impl FnOnce(&mut Fixture)) -> CloneProgress {
    let mut fixture = fixture();
    change(&mut fixture);
    let copying = Copying { state: state.to_owned(), session, took_ms: 0, error: "error 1".to_owned() };
    let primary = fixture.seen("p").clone();
    let before = transactions(4, 3);
    clone_progress(&fixture.seen("x").observation, Some(&copying), (&addr("p"), &primary.observation), Some(&before))
}

fn complete_clone(fixture: &mut Fixture) {
    fixture.seen("x").observation.executed = fixture.seen("p").observation.executed.clone();
}

#[test]
fn progress_is_derived_from_the_server_state() {
    assert_eq!(course_of("In Progress", Some(7), |_| {}), CloneProgress::Copying(7));
    for state in ["In Progress", "Failed"] {
        assert_eq!(course_of(state, None, |_| {}), CloneProgress::Broken("error 1".to_owned()));
    }
    // An interrupted clone leaves an empty server, which appears to have no errant transactions.
    for state in ["", "Not Started", "Completed"] {
        let empty = course_of(state, None, |fixture| fixture.seen("x").observation.executed = GtidSet::default());
        assert_eq!(
            empty,
            CloneProgress::Broken(
                "the server is empty (gtid_executed is empty), probably after an interrupted clone".to_owned()
            )
        );
    }
    assert_eq!(course_of("", None, |_| {}), CloneProgress::Idle);
    assert_eq!(course_of("Not Started", None, |_| {}), CloneProgress::Idle);
    assert_eq!(course_of("Completed", None, |_| {}), CloneProgress::Idle, "the status belongs to an earlier clone");
    assert_eq!(course_of("Completed", None, complete_clone), CloneProgress::Join);
    let joined = course_of("Completed", None, |fixture| {
        complete_clone(fixture);
        let channel = fixture.seen("r1").observation.channels[0].clone();
        fixture.seen("x").observation.channels.push(channel);
    });
    assert_eq!(joined, CloneProgress::Joined);
    let stopped = course_of("Completed", None, |fixture| {
        complete_clone(fixture);
        let mut channel = fixture.seen("r1").observation.channels[0].clone();
        channel.receiver = Receiver::Stopped;
        fixture.seen("x").observation.channels.push(channel);
    });
    assert_eq!(stopped, CloneProgress::Join);
    let astray = course_of("Completed", None, |fixture| {
        complete_clone(fixture);
        let observation = &mut fixture.seen("x").observation;
        observation.executed = observation.executed.union(&transactions(9, 1));
    });
    assert_eq!(astray, CloneProgress::Astray(transactions(9, 1)));
    let unknown = course_of("Completed", None, |fixture| {
        fixture.seen("x").observation.at = fixture.seen("x").observation.at.plus_ms(1000);
    });
    assert_eq!(unknown, CloneProgress::Unknown);
}

#[test]
fn only_a_rebuild_that_failed_after_it_began_is_stuck() {
    let waits = Rebuild::refused(&Refusal::Waits("not yet".to_owned()));
    assert_eq!((waits.state, waits.stuck()), (State::Waiting, false));
    let unfit = Rebuild::refused(&Refusal::Unfit("no right".to_owned()));
    assert_eq!(
        (unfit.state, unfit.stuck()),
        (State::Failed, false),
        "nothing was changed, so the rebuild is evaluated again"
    );
    let begun = Rebuild { began: Some(Timestamp::UNIX_EPOCH), ..unfit.clone() };
    assert!(begun.stuck() && begun.unusable() && !unfit.unusable() && !waits.unusable());
    assert!(Rebuild { state: State::Running, ..waits }.unusable());
}
