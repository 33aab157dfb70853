//! Writes the finalizer and the status of a user or database, by compare-and-swap and only if they differ.

use jiff::Timestamp;
use kube::{Api, Client, ResourceExt, api::Patch};
use serde_json::{Value, json};

use super::{problem::Problem, reconcile::Managed};
use crate::{
    k8s::{
        PATCH,
        cache::{Lean, get, lean},
        conditions::{self, DesiredCondition},
        deadline::{CallError, call},
        status,
    },
    v1alpha1::{
        common::Truth,
        mysql_user::{FINALIZER_DROP, Origin},
    },
};

/// An object as the API server last returned it.
pub(super) struct Stored<K> {
    pub(super) object: K,
    pub(super) client: Client,
    /// Whether another object waits to take over the account or database.
    pub(super) has_heir: bool,
    api: Api<Lean<K>>,
}

impl<K: Managed> Stored<K> {
    /// Reads the object. The cached one is trimmed, and may lack the latest `status.origin`.
    pub(super) async fn read(client: &Client, namespace: &str, name: &str) -> Result<Option<Self>, CallError> {
        let api: Api<K> = Api::namespaced(client.clone(), namespace);
        let found = call("read the object", get(api.clone(), name)).await?;
        Ok(found.map(|object| Self { object, client: client.clone(), has_heir: false, api: lean(api) }))
    }

    pub(super) fn has_finalizer(&self) -> bool {
        self.object.finalizers().iter().any(|name| name == FINALIZER_DROP)
    }

    pub(super) async fn set_finalizer(&mut self, present: bool) -> Result<(), CallError> {
        if self.has_finalizer() == present {
            return Ok(());
        }
        let others = self.object.finalizers().iter().map(String::as_str).filter(|name| *name != FINALIZER_DROP);
        let finalizers: Vec<_> = others.chain(present.then_some(FINALIZER_DROP)).collect();
        let patch =
            json!({ "metadata": { "resourceVersion": self.object.resource_version(), "finalizers": finalizers } });
        let name = self.object.name_any();
        self.object = call("update the finalizers", self.api.patch(&name, &PATCH, &Patch::Merge(patch))).await?.0;
        Ok(())
    }

    /// Records in `status.origin` that this object manages its account or database. Adds the finalizer if deleting the
    /// object must drop the account or database, or pass it to another object. Callers persist both before they change
    /// the server.
    pub(super) async fn manage(&mut self, origin: Origin) -> Result<(), CallError> {
        self.set_finalizer(self.object.drops(origin) || self.has_heir).await?;
        self.set_origin(Some(origin)).await
    }

    pub(super) async fn set_origin(&mut self, origin: Option<Origin>) -> Result<(), CallError> {
        self.merge_status(json!({ "origin": origin })).await.map(drop)
    }

    /// Writes the conditions for the result of a reconciliation, and logs a change.
    pub(super) async fn report(&mut self, result: &Result<String, Problem>) -> Result<(), CallError> {
        let (reason, message, stalled) = match result {
            Ok(message) => ("Ready", message, false),
            Err(problem) => (problem.reason, &problem.message, problem.stalled),
        };
        let wanted = [("Ready", result.is_ok()), ("Reconciling", result.is_err() && !stalled), ("Stalled", stalled)];
        let wanted = wanted.map(|(type_, holds)| DesiredCondition::new(type_, Truth::from(holds), reason, message));
        let generation = self.object.meta().generation;
        let mut status = self.object.status_names();
        status["observedGeneration"] = json!(generation);
        status["conditions"] =
            json!(conditions::render(self.object.conditions(), &wanted, generation, Timestamp::now()));
        if self.merge_status(status).await? {
            let (kind, namespace, name) = (K::kind(&()), self.object.namespace(), self.object.name_any());
            tracing::info!(%kind, namespace, name, reason, detail = message, "the status of a user or database changed");
        }
        Ok(())
    }

    /// Merges `fields` into the status. Returns whether any of them differed.
    pub(super) async fn merge_status(&mut self, fields: Value) -> Result<bool, CallError> {
        let Some(object) = status::merge(&self.api, &self.object, fields).await? else { return Ok(false) };
        self.object = object;
        Ok(true)
    }
}
