//! Hooks in the owner's words, and the runs that a recovery is written down with.

use serde::{Deserialize, Serialize};

/// What happened, or is about to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Event {
    /// A failure was detected.
    OnFailureDetection,
    /// The checks of a switchover have passed.
    PreSwitchover,
    /// A failover is written down, and nothing was touched.
    PreFailover,
    /// Clients can write to another primary.
    PostPrimaryFailover,
    /// The replicas of a lost intermediate primary have another source.
    PostIntermediateFailover,
    /// A failover succeeded.
    PostFailover,
    /// A failover or switchover came to nothing.
    PostUnsuccessfulFailover,
    /// A switchover succeeded.
    PostSwitchover,
}

/// A hook as the owner wants it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wanted {
    /// Its name, unique in the cluster.
    pub name: String,
    /// What it runs for.
    pub on: Vec<Event>,
    /// Its failure before a failover or switchover refuses that.
    pub aborts: bool,
    /// Later hooks of the same event wait for it.
    pub waits: bool,
    /// Why it is never run; `None`: it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub never: Option<String>,
}

impl Wanted {
    /// Whether what `event` is before has to wait for it.
    #[must_use]
    pub fn gates(&self, event: Event) -> bool {
        self.aborts && matches!(event, Event::PreSwitchover | Event::PreFailover)
    }
}

/// One run of a hook that a recovery calls for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Name of the hook.
    pub hook: String,
    /// What for.
    pub on: Event,
}
