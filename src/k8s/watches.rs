//! Cache of all objects of one kind in the watched namespaces.

use std::collections::BTreeSet;

use futures::StreamExt;
use kube::{
    Api, ResourceExt,
    core::Status,
    runtime::watcher::{self, Event},
};
use tokio::{sync::mpsc, task::JoinSet};

use crate::k8s::{
    cache::{self, Trim},
    mirror::Mirror,
};

/// Capacity of the queue of watch events. The controller applies all queued events at once, so that a burst in one
/// namespace does not build up a backlog in front of the events of another.
const BACKLOG: usize = 128;

/// Watches one kind in all namespaces of the scope, with one stream and one cache (mirror) per namespace.
pub(crate) struct Watches<K> {
    /// The events of all streams, each with the index of its mirror.
    events: mpsc::Receiver<(usize, watcher::Result<Event<K>>)>,
    _streams: JoinSet<()>,
    mirrors: Vec<Mirror<K>>,
    /// Indexes of the namespaces whose list failed with 403 Forbidden.
    refused: BTreeSet<usize>,
    /// The last watch event was an error, and it has been logged.
    failing: bool,
    observe: Observer<K>,
}

/// Callback that receives the old and the new version of a changed object.
type Observer<K> = fn(Option<&K>, Option<&K>);

impl<K: Trim> Watches<K> {
    pub(crate) fn new(apis: Vec<Api<K>>) -> Self {
        let mirrors = apis.iter().map(|_| Mirror::default()).collect();
        let refused = BTreeSet::new();
        let ((sender, events), mut streams) = (mpsc::channel(BACKLOG), JoinSet::new());
        for (index, api) in apis.into_iter().enumerate() {
            let (sender, mut stream) = (sender.clone(), cache::watch(api, watcher::Config::default()));
            streams.spawn(async move {
                while let Some(event) = stream.next().await {
                    if sender.send((index, event)).await.is_err() {
                        return;
                    }
                }
            });
        }
        Self { events, _streams: streams, mirrors, refused, failing: false, observe: |_, _| {} }
    }

    /// Calls `observe` for every change after the first list.
    pub(crate) fn observed(self, observe: Observer<K>) -> Self {
        Self { observe, ..self }
    }

    /// Waits until the objects may have changed. `kind` is the name for log lines.
    pub(crate) async fn changed(&mut self, kind: &'static str) {
        let (mut batch, mut changed) = (Vec::new(), false);
        while !changed {
            if self.events.recv_many(&mut batch, BACKLOG).await == 0 {
                std::future::pending::<()>().await;
            }
            for (index, event) in batch.drain(..) {
                changed |= self.apply(kind, index, event);
            }
        }
    }

    /// Applies one watch event. Returns whether the objects, or the permission to list them, may have changed.
    fn apply(&mut self, kind: &'static str, index: usize, event: watcher::Result<Event<K>>) -> bool {
        match event {
            Ok(event) => {
                self.failing = false;
                self.refused.remove(&index);
                self.mirrors.get(index).inspect(|mirror| mirror.preview(&event, self.observe));
                self.mirrors.get_mut(index).is_some_and(|mirror| mirror.apply(event))
            }
            Err(error) => {
                match std::mem::replace(&mut self.failing, true) {
                    true => tracing::debug!(kind, %error, "watch is still failing"),
                    false => tracing::warn!(kind, %error, "failed to watch resources; retrying"),
                }
                let forbidden = |status: &Status| status.code == 403;
                let refused =
                    matches!(&error, watcher::Error::InitialListFailed(kube::Error::Api(it)) if forbidden(it));
                refused && self.refused.insert(index)
            }
        }
    }

    /// Waits for the first list of every namespace. Skips a namespace whose list fails with a client error, for example
    /// because the CRD is not installed or listing is forbidden. The objects of that namespace then count as absent.
    pub(crate) async fn listed(&mut self, kind: &'static str) {
        let mut skipped = BTreeSet::new();
        while self.mirrors.iter().enumerate().any(|(index, mirror)| !mirror.complete() && !skipped.contains(&index)) {
            match self.events.recv().await {
                Some((index, Ok(event))) => drop(self.mirrors.get_mut(index).map(|mirror| mirror.apply(event))),
                Some((index, Err(watcher::Error::InitialListFailed(kube::Error::Api(status)))))
                    if status.code < 429 =>
                {
                    if skipped.insert(index) {
                        tracing::warn!(kind, error = status.message, "failed to list resources; ignoring them for now");
                    }
                }
                Some((_, Err(error))) => tracing::debug!(kind, %error, "failed to list resources; retrying"),
                None => return,
            }
        }
    }

    pub(crate) fn objects(&self) -> impl Iterator<Item = &K> {
        self.mirrors.iter().flat_map(Mirror::objects)
    }

    /// Checks whether both this watch and `others` have listed every namespace of the scope, and at least one.
    ///
    /// A namespace in which both lists are forbidden is skipped. Deleting a namespace also deletes the operator's
    /// permissions in it, and that must not stop the other namespaces.
    pub(crate) fn complete_with<O>(&self, others: &Watches<O>) -> bool
    where
        O: ResourceExt,
    {
        let each = self.mirrors.iter().zip(&others.mirrors).enumerate();
        let listed = |(_, (one, other)): &(usize, (&Mirror<K>, &Mirror<O>))| one.complete() && other.complete();
        let gone = |index: &usize| self.refused.contains(index) && others.refused.contains(index);
        each.clone().any(|it| listed(&it)) && each.clone().all(|it| listed(&it) || gone(&it.0))
    }
}
