//! Writes the status subresource of Baton's resources. Every write is a compare-and-swap on the resource version.

use std::{convert::Infallible, fmt::Debug, time::Duration};

use kube::{
    Api, Client, Resource, ResourceExt,
    api::{GetParams, Patch, PatchParams},
    core::{Request, error_boundary::InvalidObject},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    cache::{Lean, Trimmed},
    conditions,
    deadline::{Attempt, CALL, CAS_ATTEMPTS_MAX, CallError, call, retry_on_conflict, within},
    stored_cluster::StoredCluster,
};
use crate::{
    k8s::{PATCH, POST},
    v1alpha1::{
        MysqlBackup, MysqlBackupSchedule, MysqlBackupScheduleStatus, MysqlBackupStatus, MysqlClusterStatus,
        MysqlFailover, MysqlFailoverStatus, MysqlFleet, MysqlFleetStatus, MysqlOperation, MysqlOperationStatus,
        MysqlSwitchover, MysqlSwitchoverStatus,
    },
};

/// An object whose status Baton replaces as a whole.
pub(crate) trait HasStatus: Resource + Clone + Debug + Serialize + DeserializeOwned {
    type Status: PartialEq;
    /// The two requests, as they complete the error message "failed to ...".
    const READ: &'static str;
    const WRITE: &'static str;

    fn stored_status(&self) -> Option<&Self::Status>;
    fn set_status(&mut self, status: Self::Status);
}

macro_rules! has_status {
    ($object:ty, $status:ty, $kind:literal) => {
        impl HasStatus for $object {
            type Status = $status;
            const READ: &'static str = concat!("read the ", $kind);
            const WRITE: &'static str = concat!("write the status of the ", $kind);

            fn stored_status(&self) -> Option<&$status> {
                self.status.as_ref()
            }

            fn set_status(&mut self, status: $status) {
                self.status = Some(status);
            }
        }
    };
}

has_status!(MysqlBackup, MysqlBackupStatus, "MysqlBackup");
has_status!(MysqlBackupSchedule, MysqlBackupScheduleStatus, "MysqlBackupSchedule");
has_status!(MysqlFailover, MysqlFailoverStatus, "MysqlFailover");
has_status!(MysqlOperation, MysqlOperationStatus, "MysqlOperation");
has_status!(MysqlSwitchover, MysqlSwitchoverStatus, "MysqlSwitchover");
has_status!(StoredCluster, MysqlClusterStatus, "MysqlCluster");

impl HasStatus for Trimmed<MysqlFleet> {
    type Status = MysqlFleetStatus;
    const READ: &'static str = "read the MysqlFleet";
    const WRITE: &'static str = "write the status of the MysqlFleet";

    fn stored_status(&self) -> Option<&MysqlFleetStatus> {
        self.0.status.as_ref()
    }

    fn set_status(&mut self, status: MysqlFleetStatus) {
        self.0.status = Some(status);
        // Trimming can add an annotation and a finalizer whose names are invalid.
        (self.0.metadata.annotations, self.0.metadata.finalizers) = (None, None);
    }
}

/// The result of [`update`].
pub(crate) struct Updated<K> {
    /// The object as the API server last returned it.
    pub(crate) object: K,
    /// False if the stored status was already the wanted one.
    pub(crate) written: bool,
}

/// A failure of [`update`].
#[derive(Debug)]
pub(crate) enum UpdateError<E> {
    /// The caller's function found that the stored object must not be changed.
    Declined(E),
    /// The object does not exist, or could not be read.
    Read(CallError),
    /// The write failed, and may or may not have taken effect. A conflict means that all attempts are used up.
    Write(CallError),
}

impl From<UpdateError<Infallible>> for CallError {
    fn from(error: UpdateError<Infallible>) -> Self {
        match error {
            UpdateError::Declined(never) => match never {},
            UpdateError::Read(error) | UpdateError::Write(error) => error,
        }
    }
}

/// Reads an object, and writes the status that `change` computes from it. After a conflict, it does both again. It writes
/// nothing if `change` returns `None` or the stored status. `budget` limits each request.
pub(crate) async fn update<K: HasStatus, E>(
    api: &Api<K>,
    name: &str,
    budget: Duration,
    change: impl Fn(&K) -> Result<Option<K::Status>, E>,
) -> Result<Updated<K>, UpdateError<E>> {
    let object = within(budget, K::READ, api.get(name)).await.map_err(UpdateError::Read)?;
    Box::pin(update_from(api, object, budget, change)).await
}

/// Does the same as [`update`] for an object that the caller has just read.
pub(crate) async fn update_from<K: HasStatus, E>(
    api: &Api<K>,
    object: K,
    budget: Duration,
    change: impl Fn(&K) -> Result<Option<K::Status>, E>,
) -> Result<Updated<K>, UpdateError<E>> {
    let name = object.name_any();
    let mut first = Some(object);
    let attempt = |_: Option<CallError>| {
        let (first, name, change) = (first.take(), name.as_str(), &change);
        async move {
            let mut object = match first {
                Some(object) => object,
                None => within(budget, K::READ, api.get(name)).await.map_err(UpdateError::<E>::Read)?,
            };
            let wanted = change(&object).map_err(UpdateError::Declined)?;
            let Some(status) = wanted.filter(|status| object.stored_status() != Some(status)) else {
                return Ok(Attempt::Done(Updated { object, written: false }));
            };
            object.set_status(status);
            match replace(api, &object, budget, K::WRITE).await {
                Ok(object) => Ok(Attempt::Done(Updated { object, written: true })),
                Err(error) if error.is_conflict() => Ok(Attempt::Conflict(error)),
                Err(error) => Err(UpdateError::<E>::Write(error)),
            }
        }
    };
    retry_on_conflict(CAS_ATTEMPTS_MAX, attempt).await?.map_err(UpdateError::Write)
}

/// Writes a status that was computed from a cached object, unless the object has it already. It does not retry after a
/// conflict, because the caller must decide again from the newer object.
pub(crate) async fn write_once<K: HasStatus>(api: &Api<K>, object: &K, status: K::Status) -> Result<(), CallError> {
    if object.stored_status() == Some(&status) {
        return Ok(());
    }
    let mut object = object.clone();
    object.set_status(status);
    replace(api, &object, CALL, K::WRITE).await.map(drop)
}

/// Writes the status of `object` with one request. Only the epoch and the record of a recovery need this directly, because
/// their writers must find out whether a failed write took effect.
pub(crate) async fn replace<K: HasStatus>(
    api: &Api<K>,
    object: &K,
    budget: Duration,
    what: &'static str,
) -> Result<K, CallError> {
    Box::pin(within(budget, what, api.replace_status(&object.name_any(), &POST, object))).await
}

/// Merges `fields` into the status of `object`. Returns the new object, or `None` if no field differs.
pub(crate) async fn merge<K>(api: &Api<Lean<K>>, object: &K, fields: Value) -> Result<Option<K>, CallError>
where
    K: Resource + Clone + Debug + Serialize + DeserializeOwned,
{
    let stored = json!(object);
    if fields.as_object().into_iter().flatten().all(|(field, value)| stored["status"][field] == *value) {
        return Ok(None);
    }
    let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": object.resource_version() }, "status": fields }));
    Ok(Some(call("write the status", api.patch_status(&object.name_any(), &PATCH, &patch)).await?.0))
}

/// Sets the conditions of an object that cannot be parsed as `K`.
pub(crate) async fn report_unreadable<K: Resource<DynamicType = ()>>(
    client: &Client,
    invalid: &InvalidObject,
) -> kube::Result<()> {
    let url = Request::new(K::url_path(&(), invalid.metadata.namespace.as_deref()));
    report_unreadable_at(client, url, invalid).await
}

/// The body of [`report_unreadable`], which is compiled once for all kinds.
async fn report_unreadable_at(client: &Client, url: Request, invalid: &InvalidObject) -> kube::Result<()> {
    let InvalidObject { metadata, error } = invalid;
    let name = metadata.name.as_deref().unwrap_or_default();
    let send =
        async |request: Result<_, _>| client.request::<Lean<Value>>(request.map_err(kube::Error::BuildRequest)?).await;
    let stored = send(url.get(name, &GetParams::default())).await?.0;
    let before: Vec<_> = serde_json::from_value(stored["status"]["conditions"].clone()).unwrap_or_default();
    let wanted = [("Ready", false), ("Stalled", true)]
        .map(|(kind, holds)| conditions::DesiredCondition::new(kind, holds.into(), "Unreadable", error));
    let conditions = conditions::render(&before, &wanted, metadata.generation, jiff::Timestamp::now());
    if conditions != before {
        let status = json!({ "conditions": conditions, "observedGeneration": metadata.generation });
        let patch =
            Patch::Merge(json!({ "metadata": { "resourceVersion": metadata.resource_version }, "status": status }));
        send(url.patch_subresource("status", name, &PatchParams::default(), &patch)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;
    use crate::testing::api_server::ApiServer;

    fn put(server: &ApiServer, team: u32) {
        let metadata = json!({ "name": "daily", "namespace": "prod", "labels": { "team": team.to_string() } });
        let types = ("mysql.baton.dev/v1alpha1", "MysqlBackup");
        let backup =
            json!({ "apiVersion": types.0, "kind": types.1, "metadata": metadata, "spec": { "clusterName": "shop" } });
        server.put("mysqlbackups", &backup);
    }

    #[tokio::test]
    async fn field_that_cannot_be_parsed_is_reported_once() {
        let server = ApiServer::new();
        put(&server, 1);
        let stored = || server.object("mysqlbackups", "prod", "daily").unwrap();
        let mut object = stored();
        object["spec"]["testOnly"] = json!({ "time": 5 });
        server.put("mysqlbackups", &object);
        let report = async || {
            let guard: kube::core::DeserializeGuard<MysqlBackup> = serde_json::from_value(stored()).unwrap();
            report_unreadable::<MysqlBackup>(&server.client(), &guard.0.unwrap_err()).await.unwrap();
            stored()
        };
        let reported = report().await;
        let stalled = &reported["status"]["conditions"][1];
        assert_eq!([&stalled["type"], &stalled["status"], &stalled["reason"]], ["Stalled", "True", "Unreadable"]);
        assert!(stalled["message"].as_str().unwrap().contains("a string"), "{stalled}");
        assert_eq!(report().await, reported);
    }

    /// Copies a label to the status, while another writer changes that label during the first `conflicts` attempts.
    async fn copy_label(server: &ApiServer, conflicts: u32) -> Result<(String, bool), CallError> {
        let (api, attempts) = (Api::<MysqlBackup>::namespaced(server.client(), "prod"), AtomicU32::new(0));
        let change = |backup: &MysqlBackup| {
            let attempt = attempts.fetch_add(1, Ordering::Relaxed) + 1;
            if attempt <= conflicts {
                put(server, attempt);
            }
            Ok::<_, Infallible>(Some(MysqlBackupStatus {
                message: backup.labels()["team"].clone(),
                ..Default::default()
            }))
        };
        let Updated { object, written } = update(&api, "daily", CALL, change).await?;
        Ok((object.status.unwrap().message, written))
    }

    #[tokio::test(start_paused = true)]
    async fn status_is_computed_again_after_a_conflict_and_is_not_written_twice() {
        let server = ApiServer::new();
        assert!(copy_label(&server, 0).await.unwrap_err().is_not_found());
        put(&server, 0);
        assert!(copy_label(&server, CAS_ATTEMPTS_MAX).await.unwrap_err().is_conflict());
        assert_eq!(copy_label(&server, 2).await.unwrap(), ("2".to_owned(), true));
        let writes = server.writes().len();
        assert_eq!((copy_label(&server, 0).await.unwrap(), server.writes().len()), (("2".to_owned(), false), writes));
    }
}
