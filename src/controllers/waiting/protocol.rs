//! The operator's requests to a waiting Job. Each can be repeated.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{controllers::model::desired::Desired, core::model::id::ServerAddr, v1alpha1::MysqlFailover};

/// Raise this with every change. It is a part of a pool's identity, so both sides always have the same version.
pub(crate) const VERSION: u32 = 5;

pub(crate) const HEARTBEAT: &str = "/heartbeat";
pub(crate) const FAILOVER: &str = "/failover";
pub(crate) const HOOK: &str = "/hook";
/// The variable with the program of a user's container in which Baton runs instead.
pub(crate) const PROGRAM_VARIABLE: &str = "BATON_HOOK_PROGRAM";
pub(crate) const NO_PROGRAM: &str = "the hook's command is not an executable file in its container";

/// Longest time for which a Job delays its response until a hook has ended, or until it has connected.
pub(crate) const LONG_POLL: Duration = Duration::from_millis(300);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    /// Whether the Job must end as soon as it has neither work nor a recent result.
    pub(crate) retire: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Status {
    /// The time on the Job's monotonic clock, in milliseconds.
    pub(crate) now_ms: u64,
    /// Whether the Job is due to be replaced, because it is old, or has executed failovers and has been idle for a while.
    pub(crate) spent: bool,
    /// Whether the Job takes no more work.
    pub(crate) closing: bool,
    /// Whether the Job's container lacks the program in [`PROGRAM_VARIABLE`].
    pub(crate) lacks_program: bool,
}

/// The announcement of a failover. It gives the Job no right to act; only the executor lease does.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Failover {
    /// The desired state that is in force, so that the Job reads nothing from the API server.
    pub(crate) cluster: Arc<Desired>,
    /// Name of the MysqlFailover, which may not exist yet.
    pub(crate) record: String,
    /// The servers that answer the leader.
    pub(crate) servers: Vec<ServerAddr>,
    pub(crate) stage: Stage,
    /// The time that the operator currently allows for slow responses of the API server, in milliseconds.
    pub(crate) allowance_ms: u64,
    /// Whether the operator runs many recoveries at once. The Job sees only some of them.
    pub(crate) is_burst: bool,
}

/// The leader's progress in a failover.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// The leader creates the record, and runs the pre-checks.
    Beginning,
    /// The leader waits for the Job to connect to the servers.
    Waiting,
    /// The Job is to acquire the executor lease directly from the leader. The request fails unless it has done so.
    Offered(Box<Offer>),
    /// The leader has stored the record without an executor.
    Delegated,
}

/// A record as the leader would store it to delegate it, with the resource version that the leader last saw.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) record: MysqlFailover,
    /// The end of the leader's Lease on the Job's clock. Later, another leader may have started a further epoch.
    pub(crate) accept_by_ms: u64,
}

/// The state of a Job's connections to one server. The response to a [`Failover`] has those that are not `Open`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Connection {
    Open,
    /// The server is at `max_connections`.
    Full,
    /// The Job has not connected, for this reason.
    Missing(String),
}

pub(crate) type Connections = BTreeMap<ServerAddr, Connection>;

/// A request for the state of one attempt of a hook.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    /// Every leader derives the same identifier, and a Job runs each at most once.
    pub(crate) id: String,
    /// The command to start if the Job does not know the attempt.
    pub(crate) command: Option<Command>,
}

/// A process to run. As in a container, `$(NAME)` and `$$` are expanded in all texts.
#[derive(Serialize, Deserialize)]
pub(crate) struct Command {
    /// The program and its first arguments. If empty, the program is Baton.
    pub(crate) command: Vec<String>,
    pub(crate) args: Vec<String>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) timeout_ms: u64,
    /// The last time on the Job's clock at which it may start. A Job that was frozen must not call a hook late.
    pub(crate) start_by_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Progress {
    /// The Job has not started the attempt.
    Unknown,
    Running,
    /// The attempt has succeeded, with the end of its output.
    Succeeded(String),
    Failed(String),
}
