//! Starts a reconciliation as soon as the head of a promoting side has made progress. A promotion can wait for its source
//! for hours, and clients cannot write from the moment that the source stops.

use tokio::sync::mpsc;

use super::{super::steps::Executor, facts::Inputs};
use crate::{
    backup::standby::PROGRESS,
    controllers::tasks::{Task, spawn},
    core::{
        model::id::{ClusterKey, ServerAddr},
        standby::report::Progress,
    },
};

/// The open request to the head.
pub(super) struct Watcher {
    /// Receives the cluster whose reconciliation is due.
    due: mpsc::Sender<ClusterKey>,
    request: Option<((ServerAddr, Progress), Task)>,
}

impl Watcher {
    pub(super) fn new(due: mpsc::Sender<ClusterKey>) -> Self {
        Self { due, request: None }
    }

    /// Waits for a change of the head's report while `is_promoting`. After a failure, the next call starts again.
    pub(super) fn update(&mut self, executor: &Executor<'_>, is_promoting: bool) {
        let inputs = Inputs { cluster: executor.cluster, state: executor.state, view: None };
        let known = || Some((inputs.head()?.pod.as_ref()?.address.clone()?, inputs.head_report()?.progress()));
        let wanted = is_promoting.then(known).flatten();
        self.request.take_if(|(asked, task)| Some(&*asked) != wanted.as_ref() || task.is_finished());
        let Some((address, known)) = wanted.filter(|_| self.request.is_none()) else { return };
        let (managers, due, key) = (executor.managers.clone(), self.due.clone(), executor.cluster.key.clone());
        let asked = (address.clone(), known.clone());
        let wait = async move {
            while let Ok(progress) = managers.post::<Progress>(&address, PROGRESS, &known).await {
                if progress != known {
                    // With a full queue, the periodic reconciliation finds the change.
                    drop(due.try_send(key));
                    return;
                }
            }
        };
        self.request = Some((asked, spawn(wait)));
    }
}
