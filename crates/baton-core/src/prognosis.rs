//! What would happen if one server died now, as people and their programs are told it.

use serde::{Deserialize, Serialize};

use super::{hook::Event, id::ServerAddr, recovery::CandidateRecord, status::Role};

/// What Baton does by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deed {
    /// It puts another server in the dead one's place.
    FailsOver,
    /// It gives the dead one's replicas another source.
    MovesReplicas,
    /// Nothing.
    Nothing,
}

/// An analysis that would be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Baton's name for it.
    pub code: String,
    /// The server it is about.
    pub server: ServerAddr,
    /// What it means.
    pub message: String,
}

/// What becomes of another server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fate {
    /// The server.
    pub server: ServerAddr,
    /// That, as the rest of a sentence.
    pub fate: String,
}

/// A hook that would run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Called {
    /// Its name.
    pub hook: String,
    /// What for.
    pub on: Event,
    /// Its failure would refuse all of it.
    pub may_refuse: bool,
}

/// What would happen if the process of one server ended now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Prognosis {
    /// The server.
    pub server: ServerAddr,
    /// Its part in the cluster.
    pub role: Role,
    /// What Baton would do.
    pub does: Deed,
    /// Why, or why not, as one word.
    pub reason: String,
    /// The same as a sentence.
    pub message: String,
    /// Who would become the primary.
    pub would_promote: Option<ServerAddr>,
    /// Which writes might be lost, as a sentence.
    pub lost: Option<String>,
    /// What would be found wrong that is not now.
    pub analyses: Vec<Finding>,
    /// Everybody who could take its place, with the decision.
    pub candidates: Vec<CandidateRecord>,
    /// What would become of the servers that replicate from it.
    pub replicas: Vec<Fate>,
    /// Hooks that would run if all goes well, in order.
    pub hooks: Vec<Called>,
    /// What would lead clients to the new primary.
    pub clients: Vec<String>,
    /// What else there is to know.
    pub notes: Vec<String>,
}

/// What one replica of the operator tells, and who that is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Told<T> {
    /// Its pod.
    pub operator: String,
    /// Its version.
    pub version: String,
    /// It leads: what it tells of it would do itself.
    pub leads: bool,
    /// What it tells.
    #[serde(flatten)]
    pub what: T,
}
