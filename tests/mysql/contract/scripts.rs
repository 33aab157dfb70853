//! The scripts of the contract tests.

use baton::{
    core::model::{action::Action, id::Epoch},
    testing::series::Series,
};
use tokio::runtime::Builder;

use super::{
    real::Real,
    script::{
        BuildAction,
        Line::{self, *},
        ProcessEvent, Setup, play,
    },
    simulated::Simulated,
};

const SEMI_SYNC: Setup = Setup { replicas: 2, acks: 1, relay_log_recovery: false };
const ASYNC: Setup = Setup { replicas: 2, acks: 0, relay_log_recovery: false };

const STOP: BuildAction = |_| Action::StopReceiver;
const START: BuildAction = |_| Action::StartReceiver;
const APPLY: BuildAction = |_| Action::StartApplier;
const FENCE: BuildAction = |_| Action::Fence;
const READ_ONLY: BuildAction = |_| Action::SetReadOnly;
const UNFENCE: BuildAction = |_| Action::Unfence;
const SOURCE_ON: BuildAction = |_| Action::SemiSyncSource { on: true, wait_count: 1 };
const SOURCE_OFF: BuildAction = |_| Action::SemiSyncSource { on: false, wait_count: 0 };
const CLAIM_4: BuildAction = |_| Action::Claim { epoch: Epoch(4), valid_ms: 10_000 };
const CLAIM_5: BuildAction = |_| Action::Claim { epoch: Epoch(5), valid_ms: 10_000 };
const SHORT_CLAIM: BuildAction = |_| Action::Claim { epoch: Epoch(4), valid_ms: 1500 };
const EPOCH_4: BuildAction = |_| Action::WriteEpoch { epoch: Epoch(4), old_primary: None, wait_ms: 2000 };
const FORGET: BuildAction = |_| Action::ForgetSource;
const ACKS: BuildAction = |_| Action::Acknowledge { on: true };
const NO_ACKS: BuildAction = |_| Action::Acknowledge { on: false };
const EMPTY_COMMIT: BuildAction = |_| Action::EmptyCommit;
const TO_SECOND: BuildAction = |all| Action::Repoint { source: all[2].clone(), semi_sync: None };

/// Runs a script on the simulated and on the real servers, and asserts that the results are equal.
fn same(series: Series, setup: Setup, script: &[Line]) {
    let paused = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let simulated = paused.block_on(async {
        let mut bench = Simulated::start(setup);
        play(&mut bench, script, None).await
    });
    // MySQL 5.6 and MariaDB have no `super_read_only`.
    let both = series.version().has_super_read_only();
    let plain = |line: String| if both { line } else { line.replace("super_read_only", "read_only") };
    let simulated: Vec<_> = simulated.into_iter().map(plain).collect();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let real = runtime.block_on(async {
        let mut bench = Real::start(series, setup).await;
        play(&mut bench, script, Some(&simulated)).await
    });
    println!("{}", real.join("\n"));
    assert_eq!(simulated, real, "left: simulated, right: {}", series.name());
}

#[test]
fn commit_waits_for_a_semi_sync_ack() {
    let script = [
        Act(1, STOP),
        Act(2, STOP),
        Write(0),
        WriteOutcome,
        Probe(0),
        Act(1, START),
        WriteOutcome,
        Probe(0),
        Probe(1),
        Probe(2),
    ];
    same(Series::Mysql97, SEMI_SYNC, &script);
}

/// Disabling semi-sync confirms the commits that are waiting for an ACK (M2).
#[test]
fn disabling_semi_sync_confirms_waiting_commits() {
    same(
        Series::Mysql97,
        SEMI_SYNC,
        &[Act(1, STOP), Act(2, STOP), Write(0), WriteOutcome, Act(0, SOURCE_OFF), WriteOutcome, Probe(0)],
    );
}

/// Fencing does not confirm a waiting commit, although the transaction stays on the server (M3). Replicas cannot
/// connect until `offline_mode` is off again.
#[test]
fn fence_confirms_no_waiting_commit() {
    let script = [
        Act(1, STOP),
        Act(2, STOP),
        Write(0),
        WriteOutcome,
        Probe(0),
        Act(0, FENCE),
        WriteOutcome,
        Probe(0),
        Act(1, START),
        Probe(1),
        Write(0),
        WriteOutcome,
        Act(0, READ_ONLY),
        Probe(0),
        Probe(1),
    ];
    same(Series::Mysql97, SEMI_SYNC, &script);
}

/// Setting `super_read_only` blocks while a commit waits for a semi-sync ACK (M4).
#[test]
fn a_commit_that_waits_keeps_a_server_from_becoming_read_only() {
    same(
        Series::Mysql97,
        SEMI_SYNC,
        &[Act(1, STOP), Act(2, STOP), Write(0), WriteOutcome, Probe(0), Act(0, READ_ONLY), WriteOutcome],
    );
}

/// A frozen primary that resumes confirms no commit while no semi-sync replica is connected (M5).
#[test]
fn resumed_primary_confirms_no_commit_without_a_semi_sync_replica() {
    let script = [
        Process(0, ProcessEvent::Freeze),
        Act(1, STOP),
        Act(2, STOP),
        Probe(0),
        Process(0, ProcessEvent::Thaw),
        Write(0),
        WriteOutcome,
        Probe(0),
    ];
    same(Series::Mysql97, SEMI_SYNC, &script);
}

/// Crash recovery commits transactions that never got a semi-sync ACK (M6).
#[test]
fn crash_recovery_commits_transactions_without_a_semi_sync_ack() {
    let script = [
        Act(1, STOP),
        Act(2, STOP),
        Write(0),
        WriteOutcome,
        Probe(0),
        Process(0, ProcessEvent::Crash),
        WriteOutcome,
        Process(0, ProcessEvent::Boot),
        Probe(0),
        Write(0),
        WriteOutcome,
    ];
    same(Series::Mysql97, SEMI_SYNC, &script);
}

/// Crashes a replica with an unapplied transaction, which survives unless `relay_log_recovery` is on (M7).
fn crashes_behind(series: Series, setup: Setup) {
    let script = [
        StopApplier(1),
        Write(0),
        WriteOutcome,
        Probe(1),
        Process(1, ProcessEvent::Crash),
        Probe(1),
        Process(1, ProcessEvent::Boot),
        Probe(1),
        Act(1, APPLY),
        Probe(1),
    ];
    same(series, setup, &script);
}

#[test]
fn a_relay_log_survives_a_crash() {
    crashes_behind(Series::Mysql97, SEMI_SYNC);
}

#[test]
fn relay_log_recovery_discards_transactions_despite_a_semi_sync_ack() {
    crashes_behind(Series::Mysql97, Setup { relay_log_recovery: true, ..SEMI_SYNC });
}

#[test]
fn a_relay_log_of_mysql_56_survives_a_crash() {
    crashes_behind(Series::Mysql56, ASYNC);
}

#[test]
fn a_relay_log_of_mysql_57_survives_a_crash() {
    crashes_behind(Series::Mysql57, SEMI_SYNC);
}

#[test]
fn a_relay_log_of_mysql_80_survives_a_crash() {
    crashes_behind(Series::Mysql80, SEMI_SYNC);
}

/// The server stays read-only if the unfence statement comes after the promotion deadline (M8).
#[test]
fn server_stays_read_only_after_the_promotion_deadline() {
    let late = [Act(1, STOP), Act(1, SHORT_CLAIM), Act(1, EPOCH_4), Pause(2000), Act(1, UNFENCE), Access(1)];
    same(Series::Mysql97, ASYNC, &late);
    let in_time = [Act(1, STOP), Act(1, CLAIM_4), Act(1, EPOCH_4), Act(1, UNFENCE), Access(1), Write(1), WriteOutcome];
    same(Series::Mysql97, ASYNC, &in_time);
}

/// A promotion with a higher epoch kills the session of a lower one (M9).
#[test]
fn higher_epoch_takes_over_the_promotion_lock() {
    let script = [Act(1, STOP), Act(1, CLAIM_4), Other(1, CLAIM_5), Act(1, UNFENCE), Access(1)];
    same(Series::Mysql97, ASYNC, &script);
}

/// Enabling the semi-sync source side on a replica stalls its applier (M10).
#[test]
fn semi_sync_source_enabled_on_a_replica_stalls_its_applier() {
    same(
        Series::Mysql97,
        SEMI_SYNC,
        &[Act(1, SOURCE_ON), Write(0), WriteOutcome, Probe(1), Act(1, SOURCE_OFF), Probe(1)],
    );
}

/// A replica with a stopped applier and unapplied transactions cannot be repointed. It can once the applier runs.
fn moves(series: Series) {
    let script = [
        StopApplier(1),
        Write(0),
        WriteOutcome,
        Probe(1),
        Act(1, TO_SECOND),
        Probe(1),
        Act(1, APPLY),
        Probe(1),
        Act(1, TO_SECOND),
        Probe(1),
        Write(0),
        Probe(1),
    ];
    same(series, ASYNC, &script);
}

#[test]
fn replica_is_repointed_once_its_relay_log_is_applied() {
    moves(Series::Mysql97);
}

#[test]
fn replica_of_mysql_56_is_repointed_once_its_relay_log_is_applied() {
    moves(Series::Mysql56);
}

/// A receiver that cannot connect can be stopped like any other, and tries to connect again when it is started.
fn connects(series: Series) {
    let script = [
        Process(0, ProcessEvent::Crash),
        Probe(1),
        Act(1, STOP),
        Probe(1),
        Act(1, START),
        Probe(1),
        Process(0, ProcessEvent::Boot),
        Probe(1),
        Write(0),
        WriteOutcome,
    ];
    same(series, ASYNC, &script);
}

#[test]
fn a_receiver_that_cannot_connect_is_stopped() {
    connects(Series::Mysql97);
}

#[test]
fn a_receiver_of_mysql_56_that_cannot_connect_is_stopped() {
    connects(Series::Mysql56);
}

#[test]
fn a_receiver_of_mariadb_that_cannot_connect_is_stopped() {
    connects(Series::MariaDb1011);
}

/// Writing the epoch row also removes the source, but only if all received transactions are applied.
fn forgets(series: Series) {
    same(series, ASYNC, &[Act(1, STOP), Act(1, CLAIM_4), Act(1, EPOCH_4), Act(1, UNFENCE), Follows(1)]);
    let behind = [
        StopApplier(1),
        Write(0),
        WriteOutcome,
        Probe(1),
        Act(1, STOP),
        Act(1, FORGET),
        Act(1, CLAIM_4),
        Act(1, EPOCH_4),
        Follows(1),
        Act(1, APPLY),
        Follows(1),
        Act(1, FORGET),
        Follows(1),
    ];
    same(series, ASYNC, &behind);
}

#[test]
fn epoch_write_removes_the_source_of_a_new_primary() {
    forgets(Series::Mysql97);
}

#[test]
fn epoch_write_removes_the_source_of_mysql_56_primary() {
    forgets(Series::Mysql56);
}

/// A replica never sends an ACK for a transaction that it received before its current connection. The ACK for the next
/// commit releases all earlier commits.
#[test]
fn semi_sync_ack_of_the_next_commit_releases_earlier_commits() {
    let script = [
        Act(1, NO_ACKS),
        Act(2, NO_ACKS),
        Write(0),
        WriteOutcome,
        Probe(1),
        Act(1, ACKS),
        WriteOutcome,
        Act(0, EMPTY_COMMIT),
        WriteOutcome,
        Probe(0),
        Probe(1),
    ];
    same(Series::Mysql97, SEMI_SYNC, &script);
}

/// Two ACKs must come from two replicas. A replica with semi-sync disabled still replicates, but does not count.
#[test]
fn commit_waits_for_two_semi_sync_replicas() {
    let both = Setup { acks: 2, ..SEMI_SYNC };
    let script = [
        Write(0),
        WriteOutcome,
        Act(1, STOP),
        Write(0),
        WriteOutcome,
        Act(1, START),
        WriteOutcome,
        Act(2, NO_ACKS),
        Write(0),
        WriteOutcome,
        Probe(2),
        Act(2, ACKS),
        Write(0),
        WriteOutcome,
        Probe(0),
    ];
    same(Series::Mysql97, both, &script);
}
