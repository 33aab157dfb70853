//! Lists every side effect of the operator and the situation in which the leader is killed (F31) and frozen (F32)
//! before and after it. Tests check this list against the operator's types, its port traits, the actions in the
//! failover code and the steps in real records.

use baton::core::failover::recovery::Recovery;
use serde_json::Value;

/// Situation in which the leader fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    /// The primary is killed.
    Dead,
    /// The primary is killed while every replica has unapplied transactions in its relay log.
    Backlog,
    /// The primary is killed in a cluster where Baton manages semi-sync.
    Kept,
    /// Like `Kept`, and the old primary restarts after the failover.
    Rejoin,
    /// The primary is killed, and a semi-sync replica dies while the receivers are being stopped. Too few replicas
    /// remain to fence the old primary.
    Blocked,
    /// Like `Blocked`, with three semi-sync replicas and two required ACKs. Enough replicas remain to fence the old
    /// primary, but too few to send ACKs to a new one.
    Short,
    /// Like `Blocked`, but the primary was only cut off and becomes reachable again. The failover is rolled back.
    Back,
    /// The primary is killed, and every replica gets an errant transaction while the receivers are being stopped.
    Errant,
    /// A user forces a failover of a running primary.
    Forced,
    /// Like `Forced`, with asynchronous replication.
    ForcedAsync,
    /// A user requests a switchover of a healthy primary.
    Switchover,
    /// Like `Switchover`, with asynchronous replication.
    SwitchoverAsync,
    /// Like `Switchover`, but the target still lacks transactions when writes are blocked.
    SwitchoverBehind,
    /// Like `Switchover`, but the target dies after writes are blocked. The old primary becomes writable again.
    RolledBack,
    /// The failover is assigned to a Job whose pod never starts.
    Job,
    /// The primary dies, and so does the leader that started the failover. The failpoint is in the next leader.
    TakeOver,
    /// The primary's disk stalls. It answers queries, but its commits hang.
    Stalled,
}

/// Test coverage of an effect.
#[derive(Debug, Clone, Copy)]
pub enum At {
    /// The leader fails at the effect in this situation.
    In(Situation),
    /// Not covered, because no failover uses the effect.
    NotAsked,
    /// Not covered, for the given reason.
    Never(&'static str),
}

/// All effects, under the names that they pass to [`passing`](../../src/controllers/cluster/failpoint.rs).
pub const EFFECTS: [(&str, At); 67] = [
    ("Begin", At::In(Situation::Dead)),
    ("TakeOver", At::In(Situation::TakeOver)),
    ("Refuse", At::Never("rejects a user's request before any action has started")),
    ("Checked", At::In(Situation::Switchover)),
    ("Report", At::Never("reports the progress of an operation, which the next leader resumes")),
    ("StartJob", At::In(Situation::Job)),
    ("Leave", At::In(Situation::Job)),
    // A quick failover replaces a dead primary in the Service without removing it first.
    ("Withdraw", At::In(Situation::Blocked)),
    ("Route", At::In(Situation::Dead)),
    ("Members", At::In(Situation::Rejoin)),
    ("Save:Pending", At::Never("Begin persists this phase, and the next write has a later one")),
    ("Save:Fencing", At::In(Situation::Blocked)),
    ("Save:Choosing", At::In(Situation::Short)),
    ("Save:Promoting", At::In(Situation::Dead)),
    ("Save:Writable", At::In(Situation::Dead)),
    ("Save:Completing", At::NotAsked),
    ("Save:Succeeded", At::In(Situation::Dead)),
    ("Save:Failed", At::In(Situation::Back)),
    ("Save:Refused", At::In(Situation::Errant)),
    ("Look", At::Never("a probe changes nothing")),
    ("StartReplication", At::NotAsked),
    ("StopReplication", At::NotAsked),
    ("SkipTransaction", At::NotAsked),
    ("InjectEmpty", At::NotAsked),
    ("ResetGtids", At::NotAsked),
    ("PurgeBinaryLogs", At::NotAsked),
    ("FlushBinaryLogs", At::Never("no later step depends on whether it ran")),
    ("DelayReplication", At::NotAsked),
    ("StopReceiver", At::In(Situation::Dead)),
    ("StartReceiver", At::In(Situation::Back)),
    ("RestartReceiver", At::Never("only repeats an attempt to connect")),
    ("StartApplier", At::In(Situation::Backlog)),
    ("WaitApplied", At::In(Situation::Backlog)),
    ("BlockWrites", At::In(Situation::Switchover)),
    ("Fence", At::In(Situation::Forced)),
    ("SetReadOnly", At::In(Situation::ForcedAsync)),
    ("SemiSyncSource", At::In(Situation::Dead)),
    ("LosslessSemiSync", At::In(Situation::Kept)),
    ("Acknowledge", At::In(Situation::Rejoin)),
    ("LoadSemiSync", At::NotAsked),
    ("LowerSemiSync", At::NotAsked),
    ("RestoreSemiSync", At::NotAsked),
    ("DisconnectReplica", At::NotAsked),
    ("PersistReadOnly", At::NotAsked),
    ("EmptyCommit", At::NotAsked),
    ("AllowConnections", At::Never("no later step depends on whether it ran")),
    ("SemiSyncReplica", At::NotAsked),
    ("Claim", At::In(Situation::Dead)),
    ("WriteEpoch", At::In(Situation::Dead)),
    ("Unfence", At::In(Situation::Dead)),
    ("ForgetSource", At::In(Situation::Dead)),
    ("Repoint", At::In(Situation::Dead)),
    ("Join", At::In(Situation::Switchover)),
    ("EnforceReplicationSettings", At::NotAsked),
    ("StartFeed", At::NotAsked),
    ("ReleaseFeed", At::NotAsked),
    ("RestoreEvents", At::NotAsked),
    ("DisableEvents", At::NotAsked),
    ("StartSourceTest", At::NotAsked),
    ("StopSourceTest", At::NotAsked),
    ("RemoveSourceTest", At::NotAsked),
    ("DeferBinlogSync", At::In(Situation::Backlog)),
    ("RestoreBinlogSync", At::In(Situation::Backlog)),
    ("AdoptOwnTransactions", At::Never("follows a second fault; the simulation interrupts it")),
    ("SkipOwnDuplicate", At::NotAsked),
    ("GoOffline", At::NotAsked),
    ("DiscardRelayLog", At::Never("only a guided recovery uses it; tests/operator/recover.rs runs that")),
];

/// Effects that are also tested with a stalled primary. It is still reachable, so it is fenced, repeatedly for as long
/// as its commits hang.
pub const OF_A_STALL: [(&str, Situation); 2] = [("Fence", Situation::Stalled), ("Unfence", Situation::Stalled)];

/// Effects that are tested in a switchover: first those of every switchover, in order, then those that occur only in
/// some.
pub const OF_A_SWITCHOVER: [(&str, Situation); 17] = [
    ("Begin", Situation::Switchover),
    ("Claim", Situation::Switchover),
    ("Withdraw", Situation::Switchover),
    ("StopReceiver", Situation::Switchover),
    ("Join", Situation::Switchover),
    ("Save:Promoting", Situation::Switchover),
    ("WriteEpoch", Situation::Switchover),
    ("Unfence", Situation::Switchover),
    ("Route", Situation::Switchover),
    ("Save:Writable", Situation::Switchover),
    ("ForgetSource", Situation::Switchover),
    ("Repoint", Situation::Switchover),
    ("Save:Succeeded", Situation::Switchover),
    ("WaitApplied", Situation::SwitchoverBehind),
    ("Fence", Situation::SwitchoverAsync),
    ("SetReadOnly", Situation::RolledBack),
    ("Unfence", Situation::RolledBack),
];

fn asked(effect: &str) -> bool {
    EFFECTS.iter().any(|(name, at)| *name == effect && !matches!(at, At::NotAsked))
}

/// Returns the steps and the phase in a record that the list omits or marks as unused by failovers.
pub fn unlisted(record: &Value) -> Vec<String> {
    let steps = record["steps"].as_array().into_iter().flatten().filter_map(|step| step["step"].as_str());
    let phase = record["phase"].as_str().map(|phase| format!("Save:{phase}"));
    let done = steps.filter(|step| *step != Recovery::LEFT).map(str::to_owned).chain(phase);
    done.filter(|effect| !asked(effect)).collect()
}

mod tests {
    use std::{collections::BTreeSet, fs, path::Path};

    use baton::core::{
        failover::recovery::{Phase, machine::Effect},
        model::action::Action,
    };
    use serde::{
        Deserialize, Deserializer,
        de::{Error, Visitor, value},
    };
    use serde_json::json;

    use super::*;

    const PORTS: &str = include_str!("../../crates/baton-engine/src/ports.rs");
    const WORLD: &str = include_str!("../../src/controllers/cluster/ports.rs");

    /// A deserializer that captures the variant names of an enum instead of producing a value.
    struct Names<'a>(&'a mut &'static [&'static str]);

    impl<'de> Deserializer<'de> for Names<'_> {
        type Error = value::Error;

        fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
            Err(Error::custom("no enum"))
        }

        fn deserialize_enum<V: Visitor<'de>>(
            self,
            _: &'static str,
            variants: &'static [&'static str],
            _: V,
        ) -> Result<V::Value, Self::Error> {
            *self.0 = variants;
            Err(Error::custom("names only"))
        }

        serde::forward_to_deserialize_any! {
            bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
            unit_struct newtype_struct seq tuple tuple_struct map struct identifier ignored_any
        }
    }

    fn variants<T: for<'de> Deserialize<'de>>() -> &'static [&'static str] {
        let mut names: &[&str] = &[];
        assert!(T::deserialize(Names(&mut names)).is_err() && !names.is_empty());
        names
    }

    /// Returns the name of the port method that executes an effect of the state machine.
    fn port(effect: &Effect) -> Option<&'static str> {
        Some(match effect {
            Effect::Begin => "begin",
            Effect::Save => "save",
            Effect::Route(_) => "route",
            Effect::Act(..) => "act",
            Effect::StartJob => "start_job",
            Effect::Leave => "leave",
            Effect::Finish => return None,
        })
    }

    /// Returns the port methods that have side effects: all async methods except `sleep_ms` and the read-only
    /// `history`.
    fn ports() -> BTreeSet<&'static str> {
        let methods = PORTS.split("    fn ").skip(1).filter(|method| {
            let head = method.split(['{', ';']).next().unwrap_or_default();
            head.contains("-> impl Future") && !head.starts_with("sleep_ms") && !head.starts_with("history")
        });
        methods.filter_map(|method| method.split('(').next()).collect()
    }

    /// Returns the failpoint names that occur as string literals in the implementation of a port method. Literals with
    /// a space are error messages.
    fn passed(method: &str) -> Vec<&'static str> {
        let body = WORLD.split(&format!("async fn {method}(")).nth(1).unwrap_or_default();
        let body = body.split("\n    }\n").next().unwrap_or_default();
        assert!(body.contains("passing("), "{method} has no failpoint");
        body.split('"')
            .skip(1)
            .step_by(2)
            .filter(|name| name.starts_with(|first: char| first.is_ascii_uppercase()) && !name.contains(' '))
            .collect()
    }

    #[test]
    fn every_effect_is_listed() {
        let mut effects: BTreeSet<String> = variants::<Action>().iter().map(|&name| name.to_owned()).collect();
        for method in ports() {
            for name in passed(method) {
                match name.strip_suffix("{:?}") {
                    Some(save) => effects.extend(variants::<Phase>().iter().map(|phase| format!("{save}{phase}"))),
                    None => drop(effects.insert(name.to_owned())),
                }
            }
        }
        let listed: BTreeSet<String> = EFFECTS.iter().map(|(name, _)| (*name).to_owned()).collect();
        assert_eq!(listed.len(), EFFECTS.len(), "an effect is listed twice");
        let missing: Vec<_> = effects.symmetric_difference(&listed).collect();
        assert!(missing.is_empty(), "effects that are not in EFFECTS, or entries without an effect: {missing:?}");
    }

    #[test]
    fn every_effect_of_a_failover_goes_through_a_port() {
        let act = Effect::Act("a:1".parse().unwrap(), Action::Look, 1);
        for effect in [Effect::Begin, Effect::Save, Effect::Route(None), act, Effect::StartJob, Effect::Leave] {
            assert!(port(&effect).is_some_and(|port| ports().contains(port)), "{effect:?}");
        }
        assert_eq!(port(&Effect::Finish), None);
    }

    /// Checks that the failover code does not mention any effect that the list marks as unused.
    #[test]
    fn effects_marked_unused_do_not_occur_in_failover_code() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("crates/baton-core/src/failover/recovery");
        let sources = fs::read_dir(folder).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
        let sources: String = sources.map(|text| text.split("#[cfg(test)]").next().unwrap().to_owned()).collect();
        let names = |what: &str| {
            sources.split(what).skip(1).any(|rest| !rest.starts_with(|next: char| next.is_ascii_alphanumeric()))
        };
        assert!(names("Action::Claim") && names("Phase::Writable") && !names("Action::SemiSync"));
        for (effect, at) in EFFECTS {
            let name = effect.strip_prefix("Save:").map(|phase| format!("Phase::{phase}"));
            let name = name.unwrap_or_else(|| format!("Action::{effect}"));
            assert!(
                !matches!(at, At::NotAsked) || !names(&name),
                "the failover code uses {effect}, but no scenario covers it"
            );
            assert!(!matches!(at, At::Never("")), "{effect}: no reason");
        }
    }

    #[test]
    fn unlisted_steps_in_a_record_are_detected() {
        let record = |step: &str| json!({ "phase": "Succeeded", "steps": [{ "step": "Claim" }, { "step": step }] });
        assert!(unlisted(&record("Fence")).is_empty() && unlisted(&record(Recovery::LEFT)).is_empty());
        assert_eq!(unlisted(&record("LoadSemiSync")), ["LoadSemiSync"]);
        assert_eq!(unlisted(&json!({ "phase": "Completing" })), ["Save:Completing"]);
    }
}
