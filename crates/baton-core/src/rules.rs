//! Safety rules that mutation tests disable one at a time, to verify that a test then fails (`make mutations`).
//!
//! Without the `mutations` feature, every rule is enabled and the check costs nothing. The operator is never built with
//! that feature.

/// Declares the rules. Each has a name, its reference in docs/design.md, the module that enforces it, and a
/// description.
macro_rules! rules {
    ($($rule:ident, $number:literal, $place:literal, $about:literal;)*) => {
        /// A safety rule.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Rule {
            $(#[doc = $about] $rule,)*
        }

        impl Rule {
            /// All rules.
            pub const ALL: &[Self] = &[$(Self::$rule,)*];

            /// Returns the rule's name.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$rule => stringify!($rule),)* }
            }

            /// Returns the rule's section and number in docs/design.md.
            pub const fn number(self) -> &'static str {
                match self { $(Self::$rule => $number,)* }
            }

            /// Returns the module that enforces the rule.
            pub const fn place(self) -> &'static str {
                match self { $(Self::$rule => $place,)* }
            }

            /// Returns the rule's description.
            pub const fn about(self) -> &'static str {
                match self { $(Self::$rule => $about,)* }
            }
        }
    };
}

rules! {
    OneHears, "Deciding 2, 3", "core::diagnose::analysis::unresponsive", "The primary is not declared dead while any replica still receives its events or heartbeats, or may still receive them.";
    LostByItself, "Deciding 2", "core::diagnose::analysis::unresponsive", "The primary is declared dead only if at least one replica lost its connection to it. A receiver that was stopped on purpose is no evidence.";
    CurrentTest, "Deciding 2", "core::diagnose::analysis::source_test", "A source test is evidence only if it began after the primary stopped responding, and after the replica's own last outage.";
    NoTestWithAcks, "Deciding 2", "core::diagnose::analysis::source_test", "No source test runs in a cluster with semi-sync replicas, because its end would stop their ACKs.";
    LooksTwice, "Deciding 1", "core::diagnose::analysis::liveness", "One failed probe does not confirm that a server has failed. At least two must fail.";
    Isolation, "Deciding 4", "core::diagnose::analysis::liveness", "If more than half of the servers, and at least two, stop responding at once, the operator suspects its own network and does not fail over.";
    GapVoids, "Deciding 5", "engine::cluster", "After the operator process was paused, it confirms a failure only with new probe results.";
    FailoverBudget, "I7", "core::failover::cooldown", "After three unacknowledged failovers within the cooldown, no kind of failure bypasses the cooldown. A user must acknowledge them, or the cooldown must expire.";
    BlockPeriod, "I7", "core::failover::cooldown", "A failover starts a cooldown, during which the new primary is not replaced automatically just because it stops responding.";
    IntentFirst, "Failing over 1", "core::failover::recovery::persist", "A recovery persists its record before it changes any server.";
    EpochSwap, "Failing over 1", "controllers::failover::records", "A recovery acquires its epoch by compare-and-swap. Each epoch is acquired only once, and is higher than all earlier ones.";
    UnderWay, "Failing over 9", "engine::view", "An unfinished failover that another process started counts as running, so the operator does not route clients based on its intermediate state.";
    Quorum, "Failing over 2", "core::model::durability", "With N semi-sync replicas and a wait count of W, the old primary counts as fenced only after the receivers of at least N - W + 1 of them are stopped.";
    UnknownAckers, "Failing over 2", "core::model::durability", "The number of semi-sync replicas (N) includes those that the primary reports but that the operator has not identified.";
    OpenedWith, "Failing over 2", "core::model::durability", "Durability is evaluated with the semi-sync settings that the primary had when it was last seen writable, because its commits were confirmed under those settings.";
    LostProves, "Failing over 2", "core::model::snapshot::lost_transactions", "A semi-sync replica that may have lost transactions is no evidence that confirmed commits are safe, until it has all that the primary had when the loss was detected.";
    Connecting, "Failing over 2", "core::failover::recovery::fence", "Fencing also stops receivers that are still connecting to the old primary.";
    ReceivedCounts, "Failing over 3", "core::model::observation", "Replicas are compared by their received and executed GTID sets together, not by the executed set alone.";
    LargestWins, "Failing over 3", "core::failover::candidate", "A replica that lacks transactions of the most advanced replica is not promoted, unless it catches up first or the spec accepts data loss.";
    Incomparable, "Failing over 3", "core::failover::candidate", "No server is promoted if two replicas each have transactions that the other lacks.";
    EmptyIsReset, "Failing over 3", "core::failover::candidate::preconditions", "In a cluster that has transactions, a server with an empty GTID set is treated as new or reset, not as lagging, and is not promoted.";
    ErrantOut, "Failing over 3", "core::failover::candidate::preconditions", "A replica with errant transactions is not promoted.";
    DrainFirst, "Failing over 4", "core::failover::recovery::promote", "The chosen server applies all transactions in its relay logs before it is made writable.";
    StillComplete, "Failing over 4", "core::failover::recovery::promoted_set", "The replicas are compared again if the chosen server or its catch-up source has lost transactions since the choice.";
    InheritedChoice, "Failing over 4", "core::failover::recovery::promoted_set", "After a takeover, the chosen server does not count toward the fencing quorum while no stopped replica has the promoted set.";
    BootIsNoPromotion, "Failing over 4", "core::failover::recovery::promoted_set", "A chosen server that boots writable without the promoted set does not count as promoted.";
    DrainBeforeRepoint, "Failing over 4", "core::failover::recovery::repoint", "A replica applies its relay logs before it is pointed to the new primary.";
    SyncFirst, "Failing over 13", "core::failover::recovery::promote", "The chosen server syncs its binary log at each commit again before it is made writable.";
    CrashSafeDefer, "Failing over 13", "mysql::dialect::binlog_sync", "Syncing the binary log is deferred only where InnoDB flushes each commit and stores its GTID.";
    FenceOrder, "Failing over 6", "mysql::execute::promotion::fence", "Fencing sets `offline_mode` before it disables semi-sync. In the opposite order, commits that wait for an ACK would be confirmed to their clients.";
    FenceOld, "Failing over 6", "core::maintain::housekeeping::failover", "An old primary that still accepts writes is fenced.";
    ServerDeadline, "Failing over 7", "mysql::dialect::promotion", "The statement that makes a server writable checks a deadline against the server's own clock. After the deadline, the server stays read-only.";
    InTime, "Failing over 7", "mysql::session", "Before a statement changes a server, the server checks the statement's deadline, and refuses it if it arrived late.";
    ClaimEnds, "Failing over 7", "mysql::execute::promotion", "Taking the promotion lock on a server kills the sessions of lower epochs and the session that held the lock.";
    ChoiceRecorded, "Failing over 7", "core::failover::recovery::promote", "The persisted record names the chosen server before the epoch row is written on that server.";
    EpochFirst, "Failing over 7", "core::failover::recovery::promote", "The epoch row is the new primary's first write. It is committed before clients can write.";
    SemiSyncFirst, "Failing over 8", "core::failover::recovery::promote", "Semi-sync is enabled on the new primary before its first commit, so that every commit waits for ACKs.";
    AckersFirst, "Failing over 8", "core::failover::recovery::promote", "The first semi-sync replicas are attached to the new primary before it is made writable.";
    WithdrawFirst, "Failing over 9", "core::failover::recovery::promote", "The old primary is removed from routing before the new primary is made writable.";
    RouteLast, "Failing over 9", "core::failover::recovery::promote", "Clients are routed to the new primary only after it has written its epoch row or is writable.";
    GiveUpRestores, "Failing over 10", "core::failover::recovery::abort", "A recovery that is aborted restarts the receivers that it stopped.";
    OpenedStays, "Failing over 10", "core::failover::recovery::abort", "A recovery is not aborted once clients may have written to a server that it chose.";
    SilentWinner, "Failing over 2", "core::failover::recovery::fence", "If a chosen server may have been made writable and stops responding, no other is chosen until it responds or provably cannot confirm commits.";
    ReplacedStays, "Failing over 9", "engine::decide", "A server that a recovery replaced is not treated as the primary again just because the new primary is unreachable.";
    WritesStopFirst, "Switching over 2", "core::failover::recovery::forced", "Replicas are detached from a healthy primary only after writes on it are blocked.";
    HandsOverAll, "Switching over 3", "core::failover::recovery::forced", "A switchover proceeds only after the new primary has received every transaction that the old primary had when writes were blocked.";
    NoWayBack, "Switching over 4", "core::failover::recovery::switchover", "A switchover is not rolled back once the statement that writes the new epoch row was sent to any server.";
    TakenBackFirst, "Switching over 5", "core::failover::recovery::reopen", "Before a rollback makes the old primary writable again, the persisted record must no longer state that it is fenced or dead.";
    ReopenProof, "The old primary", "core::failover::reopen", "A read-only primary is made writable again without candidate selection only if no other server has transactions that it lacks.";
    SavedFirst, "The old primary", "core::maintain::rebuild", "A server's errant transactions are exported before a rebuild discards them.";
    Quarantine, "The old primary", "core::maintain::housekeeping::failover", "An old primary with errant transactions is not rejoined as a replica.";
    Unacknowledged, "The old primary", "core::diagnose::quarantine", "The errant transactions of an old primary count as never confirmed to a client only if the failover record proves it.";
    ServerDecides, "Rebuilding 3", "mysql::dialect::clone", "The statements that start a rebuild check, on the server itself, that it is still in the state that the operator evaluated. Otherwise they fail and no data is overwritten.";
    RewindReplaced, "Rewinding 2", "core::instances::rewind::verdict", "A server is rewound only after a failover has promoted another one in place of its `server_uuid`.";
    RewindIsLater, "Rewinding 2", "core::instances::rewind::verdict", "Only a failover of a later epoch than the server's mark allows a rewind. A switchover allows none.";
    RewindLossless, "Rewinding 2", "core::instances::rewind::verdict", "A server is rewound only if the failover's record proves that no confirmed commit was lost.";
    RewindWritable, "Rewinding 2", "core::instances::rewind::verdict", "A server is rewound only to a writable primary, which has applied its relay log.";
    RewindPromotedSet, "Rewinding 2", "core::instances::rewind::verdict", "A server is not rewound to a primary that has lost transactions since its promotion.";
    RewindHasLogs, "Rewinding 2", "core::instances::rewind::verdict", "A server is not rewound if the primary has purged binary logs that were written after its promotion.";
    RewindUnseen, "Rewinding 2", "core::instances::rewind::verdict", "A server that was seen with errant transactions is not rewound.";
    CutIsTail, "Rewinding 4", "core::instances::rewind::cut", "The transactions that the primary lacks must be exactly the end of the last binary log.";
    CutIsOwn, "Rewinding 4", "core::instances::rewind::cut", "Only transactions with the server's own UUID and without a tag are cut.";
    CutLeavesNoGap, "Rewinding 4", "core::instances::rewind::cut", "The primary must have exactly the server's own transactions before the cut.";
    CutIsPlain, "Rewinding 4", "core::instances::rewind::cut", "Only row changes and statements that change no data are cut.";
    CutNeedsInnodb, "Rewinding 4", "core::instances::rewind::cut", "A server with a table outside InnoDB is not rewound.";
    CutFollowsDdl, "Rewinding 4", "core::instances::rewind::cut", "A server is not rewound if the directory of a database has changed since the first cut transaction.";
    CutWasUncommitted, "Rewinding 5", "core::instances::rewind::cut", "After the cut, `gtid_executed` must have nothing that the primary lacks.";
    CutKeepsRest, "Rewinding 5", "core::instances::rewind::cut", "After the cut, `gtid_executed` must have every transaction that was kept.";
    CutRolledBack, "Rewinding 5", "core::instances::rewind::cut", "Crash recovery must have rolled back as many transactions as were cut with row changes.";
    FenceWaitsLossless, "Rewinding", "core::maintain::housekeeping::failover", "The fence of an old primary waits for its rewind only while lossless semi-sync keeps it from confirming commits.";
    ForcedProof, "Failing over 2", "core::failover::recovery::fence", "A forced failover also requires proof that the old primary is fenced.";
    RecordedFirst, "Semi-sync", "core::maintain::semi_sync::plan", "A replica is added to the persisted semi-sync membership before it is allowed to send ACKs.";
    ProofFirst, "Auto 3", "core::report::readiness", "No automatic failover replaces a primary that is alone.";
    AloneFirst, "Auto 6", "core::maintain::semi_sync::auto", "Semi-sync is turned off only after the primary is recorded as alone.";
    RaisedFirst, "Auto 4", "core::maintain::semi_sync::auto", "A primary is recorded as protected only after a member has every transaction that it may have confirmed without an ACK.";
    RestartsClosed, "Auto 4", "core::maintain::semi_sync::restart", "A primary that can persist `super_read_only` is recorded as protected only after it has.";
    OffExpires, "Auto 4", "core::model::snapshot::watermark", "A primary is recorded as protected only after every statement that turns semi-sync off has ended or expired.";
    ProbeDisproves, "Auto 1", "core::model::protection", "A primary that is seen writable without lossless semi-sync counts as alone, whatever is recorded.";
    SetHasEpoch, "Auto 2", "core::model::protection", "The semi-sync membership protects a primary only in its own epoch, and is not written once a later one has begun.";
    SetDecides, "Auto 7", "core::failover::recovery::protection", "A recovery acquires its epoch only if the semi-sync membership is still the one on which it was decided.";
    CopiedFirst, "Auto 5", "core::model::snapshot::watermark", "A semi-sync replica stops counting only after another one has every transaction for which it may have sent an ACK.";
    SilentCounts, "Auto 5", "core::model::durability", "A silent semi-sync replica counts in N, unless the primary has died and had stopped listing it.";
    BootsWithAcks, "Auto 5", "core::maintain::semi_sync::auto", "A member that is down stays in the set if it had semi-sync on before Baton's first change.";
    SwitchoverProof, "Switching over 4", "core::failover::recovery::switchover", "A switchover whose primary dies before its writes are blocked goes on only with lossless semi-sync.";
    UnseenShutdown, "The old primary", "core::model::snapshot", "The errant transactions of an existing server that restarted unseen count as possibly confirmed.";
    AloneWinner, "Auto 8", "core::failover::recovery::fence", "A chosen server that may have been made writable without semi-sync is not replaced while it does not respond.";
    KeepsLossless, "Auto 10", "core::model::policy", "Lossless semi-sync that the user has set up is never turned off.";
    UnsyncedIsLost, "Failing over 2", "core::model::snapshot::lost_transactions", "A replica that does not sync its logs counts as having lost transactions after its host may have restarted.";
    LossIsBounded, "Failing over 16", "core::failover::candidate::loss", "A replica that lacks what the primary had ten seconds before its last response is not promoted, unless the spec accepts data loss.";
    Validity, "Leadership", "core::election", "Leadership is timed from before the request that acquired or renewed the Lease, and ends before the Lease expires.";
    ClaimValidity, "Leadership", "core::failover::executor_lease", "A Job's executor lease is timed from before the request that acquired or renewed it, and ends before another process may take over.";
    ClaimExpires, "Leadership", "core::failover::executor_lease", "A record that a Job holds is taken over only after it has been unchanged for the duration of the executor lease.";
    JointLease, "Leadership", "k8s::lease", "The leader of a shard acts only while it also holds the main Lease, which excludes a single leader and replicas with another number of shards.";
    LeaseExpires, "Leadership", "core::election", "An operator replica acquires a Lease that another replica holds only after that Lease has expired.";
}

/// Checks whether a rule is enabled. Always true outside mutation tests.
#[cfg(not(feature = "mutations"))]
#[inline]
pub const fn holds(_: Rule) -> bool {
    true
}

#[cfg(feature = "mutations")]
pub use switched::{holds, switch_off};

#[cfg(feature = "mutations")]
mod switched {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::Rule;

    /// Index of the disabled rule; `usize::MAX` if none is disabled.
    static OFF: AtomicUsize = AtomicUsize::new(usize::MAX);

    /// Checks whether a rule is enabled.
    pub fn holds(rule: Rule) -> bool {
        OFF.load(Ordering::Relaxed) != rule as usize
    }

    /// Disables `rule`, or no rule for `None`. The previously disabled rule is enabled again.
    pub fn switch_off(rule: Option<Rule>) {
        OFF.store(rule.map_or(usize::MAX, |rule| rule as usize), Ordering::Relaxed);
    }
}
