//! Records every revision of a Kubernetes object with a watch. Polling misses a state that Baton repairs quickly, and cannot
//! show that a state never occurred.

use std::io;

use futures::{StreamExt, TryStreamExt};
use kube::{
    Api,
    core::DynamicObject,
    runtime::{
        WatchStreamExt,
        watcher::{Config, Event, watcher},
    },
};
use serde_json::{Value, json};
use tokio::{sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

use super::{
    servers::FixtureError,
    wait::{DEADLINE, Wait},
};

/// A running recording of one object.
#[derive(Debug)]
pub struct Revisions {
    api: Api<DynamicObject>,
    name: String,
    recorded: watch::Receiver<Vec<Value>>,
    task: AbortOnDropHandle<()>,
}

impl Revisions {
    /// Starts to record the object `name`. Every change after this call is recorded.
    ///
    /// # Errors
    /// Fails if the object cannot be listed.
    pub async fn record(api: Api<DynamicObject>, name: &str) -> io::Result<Self> {
        let config = Config::default().fields(&format!("metadata.name={name}"));
        let mut events = watcher(api.clone(), config).default_backoff().boxed();
        let (sender, recorded) = watch::channel(Vec::new());
        loop {
            match timeout(DEADLINE, events.try_next()).await?.map_err(io::Error::other)? {
                Some(Event::InitApply(object)) => sender.send_modify(|all| all.push(json!(object))),
                Some(Event::Init) => {}
                _ => break,
            }
        }
        let task = tokio::spawn(async move {
            while let Some(event) = events.next().await {
                match event {
                    Ok(Event::Apply(object)) => sender.send_modify(|all| all.push(json!(object))),
                    // After an error the watch resumes without a gap, unless it has to list the object again.
                    Ok(Event::Init) => return,
                    _ => {}
                }
            }
        });
        Ok(Self { api, name: name.to_owned(), recorded, task: AbortOnDropHandle::new(task) })
    }

    /// Returns the successive values at a JSON pointer, up to the object's current revision. A missing value is null.
    ///
    /// # Errors
    /// Fails if the object does not exist, or if the watch has missed a revision.
    pub async fn values(&self, pointer: &str) -> Result<Vec<Value>, FixtureError> {
        let current = timeout(DEADLINE, self.api.get(&self.name)).await.map_err(io::Error::from)?;
        let version = json!(current.map_err(io::Error::other)?.metadata.resource_version);
        let is_current = |object: &Value| object["metadata"]["resourceVersion"] == version;
        let arrived = async || self.task.is_finished() || self.recorded.borrow().iter().any(is_current);
        Wait::new("the watch to deliver the current revision", DEADLINE).until(arrived).await?;
        if self.task.is_finished() {
            return Err(FixtureError::Unfit(format!("the watch of {} has missed revisions", self.name)));
        }
        let value = |object: &Value| object.pointer(pointer).cloned().unwrap_or_default();
        let mut values: Vec<_> = self.recorded.borrow().iter().map(value).collect();
        values.dedup();
        Ok(values)
    }
}
