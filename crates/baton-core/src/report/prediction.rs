//! The what-if prediction for the death of one server, as it is reported to users and API clients.

use serde::{Deserialize, Serialize};

use crate::{
    failover::recovery::CandidateRecord,
    model::{hook::Event, id::ServerAddr, topology::Role},
};

/// The automatic action that Baton would take.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PredictedAction {
    /// Promote another server in place of the dead one.
    FailsOver,
    /// Repoint the dead server's replicas to another source.
    MovesReplicas,
    /// No action.
    Nothing,
}

/// A predicted diagnosis.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Baton's analysis code.
    pub code: String,
    /// The affected server.
    pub server: ServerAddr,
    /// Description of the problem.
    pub message: String,
}

/// The predicted outcome for a replica of the server that is assumed to die.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fate {
    /// The replica.
    pub server: ServerAddr,
    /// The outcome, as the rest of a sentence that starts with the server's name.
    pub fate: String,
}

/// A hook that would run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PredictedHook {
    /// Hook name.
    pub hook: String,
    /// The event that would trigger the hook.
    pub on: Event,
    /// Whether a failure of the hook would abort the recovery.
    pub may_refuse: bool,
}

/// The predicted consequences if the process of one server ended now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FailurePrediction {
    /// The server that is assumed to die.
    pub server: ServerAddr,
    /// The server's role in the cluster.
    pub role: Role,
    /// The action that Baton would take.
    pub does: PredictedAction,
    /// One-word reason for the action, or for taking none.
    pub reason: String,
    /// The reason as a sentence.
    pub message: String,
    /// The server that would be promoted.
    pub would_promote: Option<ServerAddr>,
    /// A sentence that describes which writes might be lost.
    pub lost: Option<String>,
    /// The diagnoses that the server's death would add.
    pub analyses: Vec<Finding>,
    /// All candidates to replace the dead server, each with its verdict.
    pub candidates: Vec<CandidateRecord>,
    /// The predicted outcome for each of the server's replicas.
    pub replicas: Vec<Fate>,
    /// Hooks that would run during a successful recovery, in order.
    pub hooks: Vec<PredictedHook>,
    /// The routing changes that would direct clients to the new primary.
    pub clients: Vec<String>,
    /// Additional remarks.
    pub notes: Vec<String>,
}

/// A response, together with the identity of the operator replica that gave it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OperatorResponse<T> {
    /// Pod name of the operator replica.
    pub operator: String,
    /// Version of the operator replica.
    pub version: String,
    /// Whether this operator replica is the leader, and so would itself take the predicted action.
    pub leads: bool,
    /// The response.
    #[serde(flatten)]
    pub what: T,
}
