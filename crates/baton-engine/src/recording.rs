//! Recording of the inputs and outcome of one decision. It can be replayed without access to the servers, or with
//! another version of Baton that may decide differently.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{
    cluster_state::ClusterState,
    decide::{Decision, Next},
    facts::History,
    what_if::decide_without_requests,
};
use baton_core::model::{
    id::{Epoch, ServerAddr},
    policy::Policy,
    snapshot::Snapshot,
};

/// Version of the recording format. Increase it when an older program could not read the new format.
const FORMAT: u32 = 1;

/// A decision together with all of its inputs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Recording {
    format: u32,
    /// Version of Baton that made the decision.
    pub version: String,
    snapshot: Snapshot,
    policy: Policy,
    history: History,
    epoch: Epoch,
    readers: Option<BTreeSet<ServerAddr>>,
    /// The decision as lines of text.
    pub decided: Vec<String>,
}

/// Error from reading a recording.
#[derive(Debug, thiserror::Error)]
pub enum RecordingError {
    /// The text is not a recording, or is incomplete.
    #[error("not a valid Baton recording: {0}")]
    Unreadable(#[from] serde_json::Error),
    /// The recording has a format version that this program does not support.
    #[error("unsupported recording format {0} (expected {known}); replay it with the Baton version that recorded it", known = FORMAT)]
    Newer(u32),
}

/// The fields that all format versions share.
#[derive(Deserialize)]
struct Header {
    format: u32,
}

impl Recording {
    /// Records the given cluster state and the decision that follows from it. Returns `None` before the first reconcile
    /// pass.
    pub fn of(cluster_state: ClusterState, version: &str) -> Option<Self> {
        let ClusterState { snapshot, policy, history, view, .. } = cluster_state;
        let view = view?;
        let recording = Self {
            format: FORMAT,
            version: version.to_owned(),
            snapshot,
            policy,
            history,
            epoch: view.epoch,
            readers: view.readers,
            decided: Vec::new(),
        };
        Some(Self { decided: recording.play(), ..recording })
    }

    /// Parses a recording from JSON.
    ///
    /// # Errors
    /// [`RecordingError`] if the text is not a recording in the supported format.
    pub fn read(text: &str) -> Result<Self, RecordingError> {
        match serde_json::from_str::<Header>(text)?.format {
            FORMAT => Ok(serde_json::from_str(text)?),
            other => Err(RecordingError::Newer(other)),
        }
    }

    /// Replays the recording, and returns the decision of this version of Baton as lines of text.
    pub fn play(&self) -> Vec<String> {
        let known = (self.epoch, self.readers.as_ref());
        render(&decide_without_requests(&self.policy, &self.history, known, self.snapshot.clone()).1)
    }

    /// Returns the recorded cluster state, with the view that this version of Baton derives from it.
    pub fn into_state(self) -> ClusterState {
        let known = (self.epoch, self.readers.as_ref());
        let (snapshot, decision) = decide_without_requests(&self.policy, &self.history, known, self.snapshot);
        ClusterState::new(snapshot, self.policy, self.history, Some(decision.view))
    }

    /// Checks whether two lines of [`Self::decided`] or [`Self::play`] state the same part of a decision. Servers,
    /// analyses, reasons, verdicts and actions are compared. Explanations are not, because versions word them
    /// differently.
    pub fn same_line(one: &str, other: &str) -> bool {
        without_explanation(one) == without_explanation(other)
    }
}

/// Prefixes of the lines that end with an explanation, each with the number of `": "`-separated parts before it.
/// Recordings store these lines, so the prefixes are part of the format.
const EXPLAINED: [(&str, usize); 3] = [("failover: ", 2), ("candidate ", 2), ("no action on ", 1)];

/// Phrases in the recordings of release 6b150e1, with their current wording. They are replaced in this order.
const REWORDED: [(&str, &str); 8] = [
    ("the primary is nobody", "the primary is unknown"),
    ("leaves ", "no action on "),
    ("does: goes on with ", "action: resume "),
    ("does: fails over, for ", "action: fail over because of "),
    ("does: moves the replicas of ", "action: relocate the replicas of "),
    ("does: opens ", "action: make "),
    (" again", " writable"),
    ("does: ", "action: "),
];

/// Returns the `": "`-separated parts of a line in the current wording, without the explanation.
fn without_explanation(line: &str) -> Vec<String> {
    let line = REWORDED.iter().fold(line.to_owned(), |line, (old, new)| line.replacen(old, new, 1));
    let parts = EXPLAINED.iter().find(|(prefix, _)| line.starts_with(prefix)).map_or(usize::MAX, |(_, parts)| *parts);
    line.split(": ").take(parts).map(str::to_owned).collect()
}

/// Renders a decision as lines of text. Equal decisions give equal text.
fn render(decision: &Decision) -> Vec<String> {
    let Decision { view, next, repair_plan, .. } = decision;
    let primary = view.primary.as_ref().map_or("unknown".to_owned(), ToString::to_string);
    let mut lines = vec![format!("the primary is {primary}")];
    lines.extend(view.analyses.iter().map(|found| format!("{} of {}", found.code, found.server)));
    lines.push(format!("failover: {}: {}", view.readiness.reason.name(), view.readiness.message));
    let candidates = view.readiness.candidates.iter();
    lines.extend(candidates.map(|one| format!("candidate {}: {:?}: {}", one.server, one.verdict, one.reason)));
    match next {
        Next::Resume(record) => lines.push(format!("action: resume {record}")),
        Next::Answer(_) => lines.push("action: handle a request".to_owned()),
        Next::Failover(analysis) => lines.push(format!("action: fail over because of {}", analysis.code.name())),
        Next::Reopen(analysis) => lines.push(format!("action: make {} writable", analysis.server)),
        Next::Duties(duties) => {
            lines.extend(
                duties.iter().map(|planned| format!("action: {} on {}", planned.action.name(), planned.server)),
            );
        }
    }
    lines.extend(repair_plan.begin.iter().map(|(lost, _)| format!("action: relocate the replicas of {}", lost.server)));
    lines.extend(
        repair_plan.repairs.iter().map(|planned| format!("action: {} on {}", planned.action.name(), planned.server)),
    );
    lines.extend(repair_plan.reasons.iter().map(|(server, reason)| format!("no action on {server}: {reason}")));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{
        model::{observation::FailureKind, policy::patterns::Compiler},
        testing::snapshot::{Cluster, addr, policy},
    };

    fn recording(cluster: &Cluster) -> Recording {
        let (snapshot, mut policy, history) = (cluster.snapshot.clone(), policy(), History::default());
        policy.discovery.ignore = vec![Compiler::default().compile("^r9").unwrap()];
        let view = decide_without_requests(&policy, &history, (Epoch(3), None), snapshot.clone()).1.view;
        Recording::of(ClusterState::new(snapshot, policy, history, Some(view)), "0.1.0").unwrap()
    }

    #[test]
    fn replaying_a_recording_gives_the_same_decision() {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        cluster.look();
        let healthy = recording(&cluster);
        cluster.fail("p", FailureKind::Refused);
        ["r1", "r2"].into_iter().for_each(|name| cluster.lose_source(name));
        cluster.look();
        cluster.look();
        let dead = recording(&cluster);
        for made in [&healthy, &dead] {
            let read = Recording::read(&serde_json::to_string(made).unwrap()).unwrap();
            assert_eq!((read.snapshot.clone(), read.play()), (made.snapshot.clone(), made.decided.clone()));
        }
        assert!(!healthy.decided.iter().any(|line| line.starts_with("action: ")), "{:?}", healthy.decided);
        assert!(dead.decided.contains(&"action: fail over because of DeadPrimary".to_owned()), "{:?}", dead.decided);
        let mut other = dead;
        other.policy.maintenance.insert(addr("r1"));
        assert_ne!(other.play(), other.decided, "a different decision renders differently");
    }

    #[test]
    fn comparison_ignores_only_the_wording() {
        for (one, other, same) in [
            ("failover: Ready: one text", "failover: Ready: another: text", true),
            ("failover: Ready: text", "failover: Blocked: text", false),
            ("candidate a:1: Chosen: one text", "candidate a:1: Chosen: another text", true),
            ("candidate a:1: Chosen: text", "candidate a:1: Eligible: text", false),
            ("candidate a:1: Chosen: text", "candidate a:2: Chosen: text", false),
            ("no action on a:1: text", "no action on b:1: text", false),
            ("action: Fence on a:1", "action: Fence on b:1", false),
            ("action: Fence on a:1", "action: Repoint on a:1", false),
            // The first line of each pair is worded as in release 6b150e1.
            ("the primary is nobody", "the primary is unknown", true),
            ("leaves a:1: one text", "no action on a:1: another text", true),
            ("does: goes on with shop-2", "action: resume shop-2", true),
            ("does: fails over, for DeadPrimary", "action: fail over because of DeadPrimary", true),
            ("does: opens a:1 again", "action: make a:1 writable", true),
            ("does: moves the replicas of a:1", "action: relocate the replicas of a:1", true),
            ("does: Fence on a:1", "action: Fence on a:1", true),
            ("does: Fence on a:1", "action: Fence on b:1", false),
        ] {
            assert_eq!(Recording::same_line(one, other), same, "{one} | {other}");
        }
    }

    #[test]
    fn unreadable_recording_reports_the_reason() {
        let error = |text: &str| Recording::read(text).unwrap_err().to_string();
        assert!(error("{}").starts_with("not a valid Baton recording: missing field `format`"));
        assert!(error(r#"{"format": 2}"#).starts_with("unsupported recording format 2 (expected 1)"));
    }
}
