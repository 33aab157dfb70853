//! Hooks as configured in the spec, and the hook runs that are persisted in a `MysqlFailover` record.

use serde::{Deserialize, Serialize};

/// An event that triggers hooks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Event {
    /// A failure was detected.
    OnFailureDetection,
    /// The pre-checks of a switchover have passed.
    PreSwitchover,
    /// The `MysqlFailover` record of a failover exists, and no server has been changed yet.
    PreFailover,
    /// The new primary is writable.
    PostPrimaryFailover,
    /// The replicas of a failed intermediate primary have a new source.
    PostIntermediateFailover,
    /// A failover succeeded.
    PostFailover,
    /// A failover or switchover failed or was refused.
    PostUnsuccessfulFailover,
    /// A switchover succeeded.
    PostSwitchover,
}

/// One hook from the spec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookSpec {
    /// Hook name, unique within the cluster.
    pub name: String,
    /// The events that trigger the hook.
    pub on: Vec<Event>,
    /// Whether a failure of the hook on `PreFailover` or `PreSwitchover` aborts the failover or switchover.
    pub aborts: bool,
    /// Whether later hooks for the same event wait for this one.
    pub waits: bool,
    /// The reason why the hook can never run, or `None` if it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub never: Option<String>,
}

impl HookSpec {
    /// Returns whether the failover or switchover that `event` precedes must wait for this hook.
    pub fn gates(&self, event: Event) -> bool {
        self.aborts && matches!(event, Event::PreSwitchover | Event::PreFailover)
    }
}

/// One planned run of a hook for a recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Name of the hook.
    pub hook: String,
    /// The event that triggers the hook run.
    pub on: Event,
}
