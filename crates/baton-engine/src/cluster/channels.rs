//! What goes into the task of a cluster, and what comes out.

use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::{
    facts::{Desired, History},
    picture::{Ask, Picture},
    watching::Watching,
};
use baton_core::{id::ServerAddr, observation::Look, status::ClusterView};

/// What the task is fed with.
#[derive(Debug)]
pub struct Inputs {
    /// Looks as they come; bounded.
    pub looks: mpsc::Receiver<(ServerAddr, Look)>,
    /// The owner's wishes.
    pub desired: watch::Receiver<Desired>,
    /// The records.
    pub history: watch::Receiver<History>,
    /// Who wants to know what is known.
    pub asks: mpsc::Receiver<Ask>,
}

/// What the task tells.
#[derive(Debug)]
pub struct Outputs {
    /// The cluster as it is shown.
    pub view: watch::Sender<Option<ClusterView>>,
    /// How servers are to be looked at.
    pub watching: watch::Sender<Watching>,
    /// All that was known when decisions were last made: at once when something is new, else every second or two. Not made
    /// while nobody has a receiver.
    pub picture: watch::Sender<Option<Arc<Picture>>>,
}
