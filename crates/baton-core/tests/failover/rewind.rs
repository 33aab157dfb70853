//! The rules of a rewind. Each check returns whether its rule is in effect, and `make mutations` also runs it without that
//! rule. Each begins with a case that allows the rewind, and changes one fact.

use baton_core::{
    failover::recovery::Recovery,
    instances::rewind::{
        Content, Cut, Database, Failover, Inputs, LastLog, Logged, Marked, Replacement, Verdict, verdict,
    },
    maintain::housekeeping,
    model::{action::Action, gtid::GtidSet, observation::SemiSyncSource, policy::InstanceRole},
    rules::Rule,
    testing::{
        record::lossless_failover,
        snapshot::{Cluster, addr, policy, transactions, uuid},
    },
};

macro_rules! cases {
    ($($rule:ident: $check:ident,)*) => {
        /// Each rule with the name of its check, and the check.
        pub const CASES: &[(Rule, &str, fn() -> bool)] =
            &[$((Rule::$rule, concat!("rewind::", stringify!($check)), $check),)*];
    };
}

cases! {
    RewindReplaced: failover_of_another_server_allows_no_rewind,
    RewindIsLater: earlier_failover_allows_no_rewind,
    RewindLossless: lossy_failover_allows_no_rewind,
    RewindWritable: read_only_primary_allows_no_rewind,
    RewindPromotedSet: primary_that_lost_transactions_allows_no_rewind,
    RewindHasLogs: purged_binary_logs_allow_no_rewind,
    RewindUnseen: errant_transactions_allow_no_rewind,
    CutIsTail: cut_drops_nothing_that_the_primary_has,
    CutIsOwn: transaction_of_another_server_is_not_cut,
    CutLeavesNoGap: errant_transaction_in_an_earlier_file_prevents_a_cut,
    CutIsPlain: ddl_is_not_cut,
    CutNeedsInnodb: table_of_another_engine_prevents_a_cut,
    CutFollowsDdl: new_directory_prevents_a_cut,
    CutWasUncommitted: committed_transaction_fails_the_check,
    CutKeepsRest: missing_transaction_fails_the_check,
    CutRolledBack: missing_rollback_fails_the_check,
    FenceWaitsLossless: old_primary_without_semi_sync_is_fenced_at_once,
}

#[test]
fn every_rule_is_in_effect() {
    assert!(approves(|_, _| {}) && plan(TAIL, &transactions(1, 3)).is_ok());
    assert!(allows_files(0, None) && passes(&transactions(1, 3), 2));
    let broken: Vec<_> = CASES.iter().filter(|(_, _, holds)| !holds()).map(|(_, name, _)| name).collect();
    assert!(broken.is_empty(), "{broken:?}");
}

/// Returns whether the operator approves the rewind of `r1`, which a failover has replaced by `p`, after `change`.
fn approves(change: impl FnOnce(&mut Cluster, &mut Recovery)) -> bool {
    let (mut cluster, mut record) = (Cluster::primary_and_replicas(2), lossless_failover("r1", "p"));
    let server = Marked { uuid: cluster.server("r1").observation.identity.uuid.clone(), epoch: 6 };
    record.old_primary_uuid = Some(server.uuid.clone());
    record.promoted_set = Some(cluster.server("p").observation.executed.clone());
    cluster.look();
    change(&mut cluster, &mut record);
    let (snapshot, last) = (&cluster.look(), Some(&record));
    let inputs = Inputs { server: &server, waited_ms: 0, answer_ms: 500, snapshot, last, failover: Failover::Absent };
    matches!(verdict(&inputs), Verdict::Rewind(_))
}

fn failover_of_another_server_allows_no_rewind() -> bool {
    !approves(|_, record| record.old_primary_uuid = Some(uuid(9)))
}

fn earlier_failover_allows_no_rewind() -> bool {
    !approves(|_, record| record.epoch.0 = 5)
}

fn lossy_failover_allows_no_rewind() -> bool {
    !approves(|_, record| record.lossless = false)
}

fn read_only_primary_allows_no_rewind() -> bool {
    !approves(|cluster, _| cluster.server("p").observation.settings.read_only = true)
}

fn primary_that_lost_transactions_allows_no_rewind() -> bool {
    !approves(|_, record| record.promoted_set = Some(transactions(1, 1000)))
}

fn purged_binary_logs_allow_no_rewind() -> bool {
    !approves(|cluster, _| {
        let primary = &mut cluster.server("p").observation;
        (primary.executed, primary.purged) = (transactions(1, 1000), transactions(1, 1000));
    })
}

fn errant_transactions_allow_no_rewind() -> bool {
    !approves(|cluster, _| {
        let executed = &mut cluster.server("r1").observation.executed;
        *executed = executed.union(&transactions(9, 1));
    })
}

/// The server number, the sequence number and the kind of a transaction. Server 1 has crashed.
type Transaction = (u32, u64, Content);

const TAIL: &[Transaction] = &[(1, 3, Content::Rows), (1, 4, Content::Rows), (1, 5, Content::Rows)];
/// Commit time of all transactions.
const NOW_US: i64 = 1000;

fn replacement(on_primary: &GtidSet) -> Replacement {
    let replaced = Marked { uuid: uuid(1), epoch: 6 };
    Replacement { replaced, record: String::new(), server: String::new(), on_primary: on_primary.clone() }
}

fn plan(file: &[Transaction], on_primary: &GtidSet) -> Result<Cut, String> {
    let mut log = LastLog::default();
    for (&(server, number, content), offset) in file.iter().zip(1..) {
        log.push(Logged { source: uuid(server), number, offset, committed_us: NOW_US, content }, offset + 1);
    }
    Cut::plan(&log, &replacement(on_primary)).map(Option::unwrap)
}

fn cut_drops_nothing_that_the_primary_has() -> bool {
    let file = [(1, 4, Content::Rows), (2, 4, Content::Rows)];
    plan(&file, &transactions(1, 3).union(&transactions(2, 4))).is_err()
}

fn transaction_of_another_server_is_not_cut() -> bool {
    plan(&[(1, 4, Content::Rows), (2, 1, Content::Rows)], &transactions(1, 3)).is_err()
}

fn errant_transaction_in_an_earlier_file_prevents_a_cut() -> bool {
    plan(TAIL, &transactions(1, 1)).is_err()
}

fn ddl_is_not_cut() -> bool {
    plan(&[(1, 4, Content::Rows), (1, 5, Content::Other)], &transactions(1, 3)).is_err()
}

fn allows_files(changed_us: i64, other_engine: Option<&str>) -> bool {
    let database = Database { name: "app".to_owned(), changed_us, other_engine: other_engine.map(str::to_owned) };
    plan(TAIL, &transactions(1, 3)).unwrap().check_files(NOW_US, &[database]).is_ok()
}

fn table_of_another_engine_prevents_a_cut() -> bool {
    !allows_files(0, Some("app/sessions_371.sdi"))
}

fn new_directory_prevents_a_cut() -> bool {
    !allows_files(NOW_US + 1, None)
}

/// Returns whether a server passes the check after the last two transactions of [`TAIL`] were cut.
fn passes(executed: &GtidSet, rolled_back: u64) -> bool {
    let on_primary = transactions(1, 3);
    plan(TAIL, &on_primary).unwrap().verify(&replacement(&on_primary), executed, rolled_back).is_ok()
}

fn committed_transaction_fails_the_check() -> bool {
    !passes(&transactions(1, 4), 2)
}

fn missing_transaction_fails_the_check() -> bool {
    !passes(&transactions(1, 2), 2)
}

fn missing_rollback_fails_the_check() -> bool {
    !passes(&transactions(1, 3), 1)
}

/// Returns whether an old primary is fenced that has just returned, with semi-sync active or not.
fn is_fenced_on_return(active: bool) -> bool {
    let (mut cluster, mut policy) = (Cluster::primary_and_replicas(1), policy());
    cluster.semi_sync(1);
    let source = cluster.server("p").observation.semi_sync.source.clone();
    cluster.add("old").observation.semi_sync.source = source.map(|source| SemiSyncSource { active, ..source });
    let mut snapshot = cluster.look();
    let state = snapshot.servers.get_mut(&addr("old")).unwrap();
    state.back_at = state.last.as_ref().map(|seen| seen.at);
    policy.instances.rewinds = true;
    policy.servers.entry(addr("old")).or_default().instance = Some(InstanceRole::Member);
    let due = housekeeping::due(&snapshot, &policy, Some(&lossless_failover("old", "p")));
    due.iter().any(|planned| planned.server == addr("old") && planned.action == Action::Fence)
}

fn old_primary_without_semi_sync_is_fenced_at_once() -> bool {
    !is_fenced_on_return(true) && is_fenced_on_return(false)
}
