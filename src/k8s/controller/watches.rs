//! Objects of one kind in all of the operator's scope, as they are now.

use std::collections::BTreeSet;

use futures::{StreamExt, stream::BoxStream, stream::SelectAll};
use kube::{
    Api, ResourceExt,
    core::Status,
    runtime::watcher::{self, Event},
};

use crate::k8s::{
    cache::{self, Trim},
    mirror::Mirror,
};

/// A watch over the scope: one stream and one mirror per namespace.
pub(super) struct Watches<K> {
    streams: SelectAll<BoxStream<'static, (usize, watcher::Result<Event<K>>)>>,
    mirrors: Vec<Mirror<K>>,
    /// Those that nobody may list.
    refused: BTreeSet<usize>,
    /// The last event was an error, which was told.
    failing: bool,
}

impl<K: Trim> Watches<K> {
    pub(super) fn new(apis: Vec<Api<K>>) -> Self {
        let mirrors = apis.iter().map(|_| Mirror::default()).collect();
        let refused = BTreeSet::new();
        let streams = apis
            .into_iter()
            .enumerate()
            .map(|(index, api)| cache::watch(api, watcher::Config::default()).map(move |event| (index, event)).boxed());
        Self { streams: streams.collect(), mirrors, refused, failing: false }
    }

    /// Waits for the next change.
    pub(super) async fn changed(&mut self, what: &'static str) {
        loop {
            match self.streams.next().await {
                Some((index, Ok(event))) => {
                    self.failing = false;
                    self.refused.remove(&index);
                    if self.mirrors.get_mut(index).is_some_and(|mirror| mirror.apply(event)) {
                        return;
                    }
                }
                Some((index, Err(error))) => {
                    match std::mem::replace(&mut self.failing, true) {
                        true => tracing::debug!("{what} still cannot be watched: {error}"),
                        false => tracing::warn!("{what} cannot be watched now: {error}"),
                    }
                    let forbidden = |status: &Status| status.code == 403;
                    let refused =
                        matches!(&error, watcher::Error::InitialListFailed(kube::Error::Api(it)) if forbidden(it));
                    if refused && self.refused.insert(index) {
                        return;
                    }
                }
                None => std::future::pending().await,
            }
        }
    }

    /// Waits for the first list. A kind that is not there, or that may not be read, has none.
    pub(super) async fn listed(&mut self, what: &'static str) {
        while !self.complete() {
            match self.streams.next().await {
                Some((index, Ok(event))) => drop(self.mirrors.get_mut(index).map(|mirror| mirror.apply(event))),
                Some((_, Err(watcher::Error::InitialListFailed(kube::Error::Api(status))))) if status.code < 429 => {
                    tracing::warn!("{what} cannot be read, and none counts until they can: {}", status.message);
                    return;
                }
                Some((_, Err(error))) => tracing::debug!("{what} cannot be read yet: {error}"),
                None => return,
            }
        }
    }

    pub(super) fn objects(&self) -> impl Iterator<Item = &K> {
        self.mirrors.iter().flat_map(Mirror::objects)
    }

    /// Whether all of the scope was listed, here and of `others`, but for namespaces of which neither may be: one that was deleted
    /// took the operator's rights there with it, and the rest goes on.
    pub(super) fn complete_with<O>(&self, others: &Watches<O>) -> bool
    where
        O: ResourceExt,
    {
        let each = self.mirrors.iter().zip(&others.mirrors).enumerate();
        let listed = |(_, (one, other)): &(usize, (&Mirror<K>, &Mirror<O>))| one.complete() && other.complete();
        let gone = |index: &usize| self.refused.contains(index) && others.refused.contains(index);
        each.clone().any(|it| listed(&it)) && each.clone().all(|it| listed(&it) || gone(&it.0))
    }

    /// Whether all of the scope was listed.
    fn complete(&self) -> bool {
        self.mirrors.iter().all(Mirror::complete)
    }
}
