//! The steps that users and databases share: choosing between objects with the same name, finding the primary, and
//! deletion.

use std::{fmt::Debug, sync::Arc, time::Duration};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{
    Api, Client, Resource, ResourceExt,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::{controller::Action, reflector::Store},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::sync::watch;

use super::{RECHECK, primary::Primary, problem::Problem, secret, stored::Stored};
use crate::{
    controllers::{control_loop::Reconciler, model::Known, shared::Shared},
    core::model::id::ClusterKey,
    k8s::deadline::{CallError, call},
    v1alpha1::{MysqlCluster, mysql_user::Origin},
};

/// Pause before the next attempt while waiting for the cluster or the API server.
const RETRY: Duration = Duration::from_secs(3);

/// A resource kind that represents a MySQL account or database: `MysqlUser` or `MysqlDatabase`.
pub(super) trait Managed:
    Resource<DynamicType = (), Scope = NamespaceResourceScope>
    + Clone
    + Debug
    + Serialize
    + DeserializeOwned
    + Send
    + Sync
    + 'static
{
    /// Returns `spec.clusterName`.
    fn cluster_name(&self) -> &str;
    /// Returns the name in MySQL, in a form that is equal for objects that mean the same account or database.
    fn sql_name(&self) -> String;
    /// Returns `status.origin`.
    fn origin(&self) -> Option<Origin>;
    /// Returns `status.conditions`.
    fn conditions(&self) -> &[Condition];
    /// Returns the status fields that follow from the spec, as a JSON object.
    fn status_names(&self) -> Value;
    /// Checks whether the account or database is dropped when the object is deleted.
    fn drops(&self, origin: Origin) -> bool;
    /// Refuses a spec that is invalid for every cluster.
    fn check(&self) -> Result<(), Problem>;
    /// Returns the name of the Secret with the password, and the user name that the password is for.
    fn secret(&self) -> Option<(String, String)> {
        None
    }
    /// Makes the primary match the spec, and returns the message of the `Ready` condition.
    fn apply(
        stored: &mut Stored<Self>,
        primary: &mut Primary,
        peers: &[Peer],
    ) -> impl Future<Output = Result<String, Problem>> + Send;
    /// Drops the account or database, if it exists.
    fn remove(&self, primary: &mut Primary) -> impl Future<Output = Result<(), Problem>> + Send;
    /// Prepares the deletion of an object whose account or database another object has taken over.
    fn pass_to(&self, _heir: &Self, _: &Client) -> impl Future<Output = Result<(), Problem>> + Send {
        async { Ok(()) }
    }
    /// Prepares the deletion of an object whose account or database is retained.
    fn retain(&self, _: &Client) -> impl Future<Output = Result<(), Problem>> + Send {
        async { Ok(()) }
    }
}

/// State that the reconciliations of one kind share.
pub(super) struct Context<K: Managed> {
    pub(super) shared: Shared,
    pub(super) known: watch::Receiver<Known>,
    pub(super) store: Store<DeserializeGuard<K>>,
}

/// Another `MysqlUser` or `MysqlDatabase` of the same kind and cluster, which may name the same account or database.
#[derive(Debug, Clone)]
pub(super) struct Peer {
    pub(super) sql_name: String,
    /// Whether the object manages its account or database, which `status.origin` records.
    pub(super) manages: bool,
    deleted: bool,
    name: String,
    created: Option<Time>,
}

impl Peer {
    fn of(object: &impl Managed) -> Self {
        Self {
            sql_name: object.sql_name(),
            manages: object.origin().is_some(),
            deleted: object.meta().deletion_timestamp.is_some(),
            name: object.name_any(),
            created: object.creation_timestamp(),
        }
    }

    /// Returns the sort key among objects that name the same account or database. The oldest object takes precedence.
    /// Creation times have a resolution of one second, so a tie goes to the object that already manages it.
    fn rank(&self) -> (Option<&Time>, bool, &str) {
        (self.created.as_ref(), !self.manages, &self.name)
    }
}

impl<K: Managed> Context<K> {
    fn peers(&self, object: &K) -> Vec<Peer> {
        let cached = self.store.state();
        let is_peer = |other: &&K| {
            other.meta().namespace == object.meta().namespace
                && other.cluster_name() == object.cluster_name()
                && other.meta().name != object.meta().name
        };
        cached.iter().filter_map(|other| other.0.as_ref().ok()).filter(is_peer).map(Peer::of).collect()
    }

    /// Refuses an object if another object in the namespace, of any cluster, uses the same Secret for another user name
    /// and takes precedence. An object that already manages its account comes first, and then the older one.
    fn check_secret(&self, object: &K) -> Result<(), Problem> {
        let Some((name, user)) = object.secret() else { return Ok(()) };
        let rank = |object: &K| (object.origin().is_none(), object.creation_timestamp(), object.name_any());
        let is_earlier = |other: &&K| {
            other.meta().namespace == object.meta().namespace
                && other.meta().name != object.meta().name
                && other.secret().is_some_and(|theirs| theirs.0 == name && theirs.1 != user)
                && rank(other) < rank(object)
        };
        let cached = self.store.state();
        let earlier =
            cached.iter().filter_map(|other| other.0.as_ref().ok()).filter(is_earlier).min_by_key(|it| rank(it));
        earlier.map_or(Ok(()), |other| Err(secret::conflict(&name, &format!("{} {}", K::kind(&()), other.name_any()))))
    }

    async fn primary(&self, key: &ClusterKey) -> Result<Primary, Problem> {
        if !self.known.borrow().contains_key(key) {
            let message = format!("waiting for MysqlCluster {}, which does not exist in this namespace", key.name);
            return Err(Problem::waiting("ClusterNotFound", message));
        }
        Primary::connect(&self.shared, key).await
    }
}

impl<K: Managed> Reconciler for Context<K> {
    type Object = DeserializeGuard<K>;
    type State = ();

    async fn reconcile(&self, cached: Arc<DeserializeGuard<K>>, _: &mut Option<()>) -> Action {
        let (namespace, name) = (cached.namespace().unwrap_or_default(), cached.name_any());
        let cluster = |object: &K| ClusterKey { namespace: namespace.clone(), name: object.cluster_name().to_owned() };
        if cached.0.as_ref().is_ok_and(|object| !self.shared.serves(&cluster(object))) {
            return Action::await_change();
        }
        match Box::pin(reconcile_stored(&namespace, &name, self)).await {
            Ok(action) => action,
            Err(error) if error.is_conflict() || error.is_not_found() => Action::requeue(RETRY),
            Err(error) => {
                tracing::warn!(%error, "failed to reconcile a user or database; retrying");
                Action::requeue(RECHECK)
            }
        }
    }
}

async fn reconcile_stored<K: Managed>(namespace: &str, name: &str, context: &Context<K>) -> Result<Action, CallError> {
    let stored = Stored::<K>::read(&context.shared.low_priority_client, namespace, name).await?;
    let Some(mut stored) = stored else { return Ok(Action::await_change()) };
    let key = ClusterKey { namespace: namespace.to_owned(), name: stored.object.cluster_name().to_owned() };
    let result = if stored.object.meta().deletion_timestamp.is_none() {
        apply(&mut stored, &key, context).await
    } else if !stored.has_finalizer() {
        return Ok(Action::await_change());
    } else if let Err(problem) = finalize(&stored, &key, context).await {
        let skip = "to delete only this object, set spec.whenDeleted to Retain";
        Err(Problem { message: format!("the deletion is blocked ({skip}): {}", problem.message), ..problem })
    } else {
        stored.set_finalizer(false).await?;
        return Ok(Action::await_change());
    };
    if context.shared.leads() {
        stored.report(&result).await?;
    }
    Ok(Action::requeue(if result.is_err_and(|problem| !problem.stalled) { RETRY } else { RECHECK }))
}

async fn apply<K: Managed>(stored: &mut Stored<K>, key: &ClusterKey, context: &Context<K>) -> Result<String, Problem> {
    stored.object.check()?;
    let peers = context.peers(&stored.object);
    if let Some(older) = older(&Peer::of(&stored.object), &peers) {
        let (kind, name, sql_name) = (K::kind(&()), &older.name, &older.sql_name);
        let message =
            format!("the older {kind} {name} also names {sql_name}, so this one has no effect; delete one of the two");
        return Err(Problem::stalled("Duplicate", message));
    }
    context.check_secret(&stored.object)?;
    stored.has_heir = heir(&stored.object.sql_name(), &peers).is_some();
    let mut primary = context.primary(key).await?;
    let result = K::apply(stored, &mut primary, &peers).await;
    primary.close().await;
    result
}

/// Passes the account or database of a deleted object to another object that names it, so that renaming an object loses
/// nothing. Otherwise drops it, unless it is retained.
async fn finalize<K: Managed>(stored: &Stored<K>, key: &ClusterKey, context: &Context<K>) -> Result<(), Problem> {
    let (object, peers) = (&stored.object, context.peers(&stored.object));
    let Some(origin) = object.origin() else { return Ok(()) };
    let own = Peer::of(object);
    let is_duplicate = stays_with_older(&own, &peers);
    let passed = match heir(&own.sql_name, &peers).filter(|_| !is_duplicate) {
        Some(heir) => pass_on(stored, origin, &key.namespace, &heir.name).await?,
        None => false,
    };
    if !object.drops(origin) {
        return object.retain(&stored.client).await;
    }
    if passed || is_duplicate {
        return Ok(());
    }
    if is_gone(&stored.client, key).await? {
        // The account stays on the cluster's volumes, so its password must stay too.
        return object.retain(&stored.client).await;
    }
    let mut primary = context.primary(key).await?;
    let result = object.remove(&mut primary).await;
    primary.close().await;
    result
}

/// Makes the object `name` manage the account or database of `stored`. Returns false if that object is being deleted
/// too.
async fn pass_on<K: Managed>(stored: &Stored<K>, origin: Origin, namespace: &str, name: &str) -> Result<bool, Problem> {
    let (object, client) = (&stored.object, &stored.client);
    let is_heir = |heir: &K| {
        heir.meta().deletion_timestamp.is_none()
            && (heir.cluster_name(), heir.sql_name()) == (object.cluster_name(), object.sql_name())
    };
    let heir = Stored::<K>::read(client, namespace, name).await?;
    let Some(mut heir) = heir.filter(|heir| is_heir(&heir.object)) else { return Ok(false) };
    // If the deleted object would have retained the account, the new object records it as `Adopted`. The default of its
    // `whenDeleted` is then `Retain` too.
    heir.manage(if object.drops(origin) { origin } else { Origin::Adopted }).await?;
    object.pass_to(&heir.object, client).await?;
    Ok(true)
}

/// Returns the object that takes precedence over `own` for the same account or database, if there is one.
fn older<'a>(own: &Peer, peers: &'a [Peer]) -> Option<&'a Peer> {
    let rivals = peers.iter().filter(|peer| peer.sql_name == own.sql_name && peer.rank() < own.rank());
    rivals.min_by_key(|peer| peer.rank())
}

/// Checks whether an older object keeps the account or database of `own`. One that is being deleted does not: it may
/// have passed the account to `own`.
fn stays_with_older(own: &Peer, peers: &[Peer]) -> bool {
    peers.iter().any(|peer| peer.sql_name == own.sql_name && peer.rank() < own.rank() && !peer.deleted)
}

/// Returns the object that takes over the account or database `sql_name` when its present object is deleted.
fn heir<'a>(sql_name: &str, peers: &'a [Peer]) -> Option<&'a Peer> {
    peers.iter().filter(|peer| peer.sql_name == sql_name && !peer.deleted).min_by_key(|peer| peer.rank())
}

/// Checks whether the cluster is deleted or being deleted. Asks the API server, because the cache is empty at first.
async fn is_gone(client: &Client, key: &ClusterKey) -> Result<bool, CallError> {
    let api = Api::<MysqlCluster>::namespaced(client.clone(), &key.namespace);
    let cluster = call("read the MysqlCluster", api.get_metadata_opt(&key.name)).await?;
    Ok(cluster.is_none_or(|cluster| cluster.metadata.deletion_timestamp.is_some()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::v1alpha1::MysqlUser;

    /// Returns a `MysqlUser` for the account `app` at `host`.
    fn peer(name: &str, host: &str, created_s: u32) -> Peer {
        let metadata = json!({ "name": name, "creationTimestamp": format!("2027-01-01T00:00:{created_s:02}Z") });
        let spec = json!({ "clusterName": "shop", "name": "app", "host": host });
        let user: MysqlUser = serde_json::from_value(json!({ "metadata": metadata, "spec": spec })).unwrap();
        Peer::of(&user)
    }

    fn name_of(found: Option<&Peer>) -> Option<&str> {
        found.map(|it| it.name.as_str())
    }

    #[test]
    fn oldest_object_for_an_account_takes_precedence_and_a_tie_goes_to_the_one_that_manages_it() {
        let peers = [peer("other-host", "%", 0), peer("b", "db.example", 2), peer("c", "DB.example", 1)];
        assert_eq!(name_of(older(&peer("a", "db.example", 3), &peers)), Some("c"));
        assert_eq!(name_of(older(&peer("d", "db.example", 1), &peers)), Some("c"));
        let managing = Peer { manages: true, ..peer("d", "db.example", 1) };
        assert_eq!(name_of(older(&managing, &peers)), None);
    }

    #[test]
    fn account_passes_to_the_oldest_object_that_is_not_being_deleted() {
        let deleted = Peer { deleted: true, ..peer("deleted", "%", 1) };
        let peers = [peer("other-host", "localhost", 0), deleted, peer("newer", "%", 3), peer("older", "%", 2)];
        assert_eq!(name_of(heir("app@%", &peers)), Some("older"));
        assert_eq!(name_of(heir("app@%", &peers[..2])), None);
    }

    #[test]
    fn account_is_not_left_to_an_object_that_is_being_deleted() {
        let (first, second) = (peer("first", "%", 1), Peer { deleted: true, ..peer("second", "%", 2) });
        assert!(stays_with_older(&second, std::slice::from_ref(&first)));
        assert!(!stays_with_older(&second, &[Peer { deleted: true, ..first }]));
    }
}
