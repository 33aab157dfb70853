//! Decides which `MysqlCluster` of a namespace owns a cluster name, a server address or a route that several specs
//! list.
//!
//! An object that already owns one keeps it. Among objects that the operator does not manage yet, the oldest wins. The
//! loser is not managed at all, because two policies on one server would undo each other, and it owns nothing.
//!
//! These ownership claims never cross namespaces, because a user can write anything into a spec. Between namespaces,
//! [`crate::controllers::shared::ownership`] and `controllers::routing::ownership` decide from what the servers and the proxies report.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use jiff::Timestamp;
use tokio::sync::watch;

use crate::{
    controllers::shared::ownership::DUPLICATE_SERVER,
    core::{
        model::id::{ClusterKey, ServerAddr},
        report::reason::Reason,
    },
};

/// The cluster name, servers and routes that one `MysqlCluster` asks to own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Claimant {
    /// Creation time of the object.
    pub created: Timestamp,
    /// UID of the object.
    pub uid: String,
    /// Display name of the cluster.
    pub cluster_name: String,
    /// Addresses of the servers that the spec lists or selects.
    pub servers: BTreeSet<ServerAddr>,
    /// Client routes of the cluster, such as Services and DNS names. Each has a name that must be unique in the
    /// namespace.
    pub routes: BTreeSet<String>,
}

/// A cluster name, server or route that another `MysqlCluster` of the namespace already owns.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Duplicate {
    /// Another object owns the cluster name.
    #[error("cluster name {name} is already used by MysqlCluster {owner}; set a different spec.clusterName")]
    Name {
        /// Cluster name.
        name: String,
        /// `MysqlCluster` that owns the name.
        owner: ClusterKey,
    },
    /// Another object owns one of the servers.
    #[error("server {server} already belongs to MysqlCluster {owner}; remove the server from one of the two specs")]
    Server {
        /// Server address.
        server: ServerAddr,
        /// `MysqlCluster` that owns the server.
        owner: ClusterKey,
    },
    /// Another object owns one of the routes: a Service, DNS name, proxy target or Consul key.
    #[error("{route} is already used by MysqlCluster {owner}; choose a different one in spec.routing")]
    Route {
        /// Name of the route.
        route: String,
        /// `MysqlCluster` that owns the route.
        owner: ClusterKey,
    },
}

impl Duplicate {
    /// Returns the CamelCase reason for conditions, Events and metrics.
    pub(crate) fn category(&self) -> &'static str {
        match self {
            Self::Name { .. } => Reason::DuplicateClusterName.name(),
            Self::Server { .. } => DUPLICATE_SERVER,
            Self::Route { .. } => "DuplicateRoute",
        }
    }
}

/// Grants names, servers and routes to the objects of one namespace in the given order. Returns the rejected objects.
fn grant_in_order(claimants: &[(&ClusterKey, &Claimant)]) -> BTreeMap<ClusterKey, Duplicate> {
    let mut names: BTreeMap<&String, &ClusterKey> = BTreeMap::new();
    let mut servers: BTreeMap<&ServerAddr, &ClusterKey> = BTreeMap::new();
    let mut routes: BTreeMap<&String, &ClusterKey> = BTreeMap::new();
    let mut rejected = BTreeMap::new();
    for &(key, claimant) in claimants {
        let name = names.get(&claimant.cluster_name);
        let name = name.map(|owner| Duplicate::Name { name: claimant.cluster_name.clone(), owner: (*owner).clone() });
        let server = || {
            let (server, owner) = claimant.servers.iter().find_map(|server| servers.get_key_value(server))?;
            Some(Duplicate::Server { server: (*server).clone(), owner: (*owner).clone() })
        };
        let route = || {
            let (route, owner) = claimant.routes.iter().find_map(|route| routes.get_key_value(route))?;
            Some(Duplicate::Route { route: (*route).clone(), owner: (*owner).clone() })
        };
        if let Some(duplicate) = name.or_else(server).or_else(route) {
            rejected.insert(key.clone(), duplicate);
            continue;
        }
        names.insert(&claimant.cluster_name, key);
        servers.extend(claimant.servers.iter().map(|server| (server, key)));
        routes.extend(claimant.routes.iter().map(|route| (route, key)));
    }
    rejected
}

/// Ownership of cluster names, servers and routes, for every `MysqlCluster`. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct Claims {
    namespaces: Arc<Mutex<BTreeMap<String, Namespace>>>,
    version: watch::Sender<u64>,
}

/// Ownership claims in one namespace.
#[derive(Debug, Default)]
struct Namespace {
    claimants: BTreeMap<ClusterKey, Claimant>,
    /// The `MysqlCluster` objects that the operator manages according to their status. The status preserves ownership
    /// across an operator restart, and makes all operator replicas agree.
    managed: BTreeSet<ClusterKey>,
    /// The `MysqlCluster` objects that lost an ownership conflict. Cached, because every object repeats its ownership
    /// claim every few seconds.
    rejected: BTreeMap<ClusterKey, Duplicate>,
}

/// Order in which objects are granted their names, servers and routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    /// The `MysqlCluster` is managed and owns the name, servers and routes that it asks for.
    Holder,
    /// The `MysqlCluster` is managed and has just changed the name, servers or routes that it asks for.
    ChangedHolder,
    /// The `MysqlCluster` is managed according to its status, but owns no name, server or route in this process.
    Recorded,
    /// The operator does not manage the `MysqlCluster` yet.
    Applicant,
}

impl Namespace {
    /// Grants all ownership claims again and returns the rejected objects. `precedence` applies to the object
    /// `changed`, if it is managed.
    fn grant(&self, changed: &ClusterKey, precedence: Precedence) -> BTreeMap<ClusterKey, Duplicate> {
        let precedence_of = |key: &ClusterKey| match () {
            () if !self.managed.contains(key) => Precedence::Applicant,
            () if self.rejected.contains_key(key) => Precedence::Recorded,
            () if key == changed => precedence,
            () => Precedence::Holder,
        };
        let mut ordered: Vec<_> = self.claimants.iter().collect();
        ordered.sort_by_cached_key(|&(key, claimant)| (precedence_of(key), claimant.created, &claimant.uid));
        grant_in_order(&ordered)
    }
}

impl Default for Claims {
    fn default() -> Self {
        Self { namespaces: Arc::default(), version: watch::Sender::new(0) }
    }
}

impl Claims {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Namespace>> {
        self.namespaces.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the name, servers and routes that an object asks for. Returns the conflict if another object owns one of
    /// them.
    pub(crate) fn claim(&self, key: &ClusterKey, wanted: Claimant) -> Option<Duplicate> {
        let mut namespaces = self.lock();
        let namespace = namespaces.entry(key.namespace.clone()).or_default();
        if namespace.claimants.get(key) != Some(&wanted) {
            let before = namespace.claimants.insert(key.clone(), wanted);
            self.grant(namespace, key, if before.is_some() { Precedence::ChangedHolder } else { Precedence::Recorded });
        }
        namespace.rejected.get(key).cloned()
    }

    /// Records whether the status of an object shows that the operator manages it.
    pub(super) fn set_managed(&self, key: &ClusterKey, managed: bool) {
        let mut namespaces = self.lock();
        let namespace = namespaces.entry(key.namespace.clone()).or_default();
        let changed = if managed { namespace.managed.insert(key.clone()) } else { namespace.managed.remove(key) };
        if changed {
            self.grant(namespace, key, Precedence::Holder);
        }
    }

    fn grant(&self, namespace: &mut Namespace, changed: &ClusterKey, precedence: Precedence) {
        let rejected = namespace.grant(changed, precedence);
        if rejected != namespace.rejected {
            namespace.rejected = rejected;
            self.version.send_modify(|version| *version += 1);
        }
    }

    /// Releases the name, servers and routes of an object that is deleted or invalid.
    pub(crate) fn release(&self, key: &ClusterKey) {
        let mut namespaces = self.lock();
        let Some(namespace) = namespaces.get_mut(&key.namespace) else { return };
        namespace.managed.remove(key);
        if namespace.claimants.remove(key).is_some() {
            self.grant(namespace, key, Precedence::Holder);
        }
        if namespace.claimants.is_empty() && namespace.managed.is_empty() {
            namespaces.remove(&key.namespace);
        }
    }

    /// Returns a receiver that is notified whenever a `MysqlCluster` enters or leaves an ownership conflict, or its
    /// conflict changes.
    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> ClusterKey {
        ClusterKey { namespace: "default".to_owned(), name: name.to_owned() }
    }

    fn claimant(created: i64, name: &str, servers: &[&str], route: Option<&str>) -> Claimant {
        Claimant {
            created: Timestamp::from_second(created).unwrap(),
            uid: format!("uid-{name}"),
            cluster_name: name.to_owned(),
            servers: servers.iter().map(|server| server.parse().unwrap()).collect(),
            routes: route.map(str::to_owned).into_iter().collect(),
        }
    }

    /// Returns the conflicts once every object has made its ownership claim.
    fn verdicts(claimants: &BTreeMap<ClusterKey, Claimant>) -> BTreeMap<ClusterKey, Duplicate> {
        let claims = Claims::default();
        for (key, wanted) in claimants {
            claims.claim(key, wanted.clone());
        }
        claimants.iter().filter_map(|(key, wanted)| Some((key.clone(), claims.claim(key, wanted.clone())?))).collect()
    }

    fn rejected(claimants: &[(&str, Claimant)]) -> Vec<(String, &'static str)> {
        let claimants = claimants.iter().map(|(name, claimant)| (key(name), claimant.clone())).collect();
        verdicts(&claimants).iter().map(|(key, duplicate)| (key.name.clone(), duplicate.category())).collect()
    }

    #[test]
    fn older_object_owns_a_duplicate_name_server_or_route() {
        let old = claimant(1, "shop", &["db-1:3306"], Some("shop"));
        for (young, duplicate) in [
            (claimant(2, "shop", &["db-2:3306"], None), "DuplicateClusterName"),
            (claimant(2, "other", &["db-2:3306", "db-1:3306"], None), "DuplicateServer"),
            (claimant(2, "other", &["db-2:3306"], Some("shop")), "DuplicateRoute"),
        ] {
            assert_eq!(rejected(&[("a", old.clone()), ("b", young.clone())]), [("b".to_owned(), duplicate)]);
            assert_eq!(rejected(&[("a", young), ("b", old.clone())]), [("a".to_owned(), duplicate)]);
        }
    }

    #[test]
    fn smaller_uid_wins_if_creation_times_are_equal() {
        let a = Claimant { uid: "1".to_owned(), ..claimant(1, "shop", &[], None) };
        let b = Claimant { uid: "2".to_owned(), ..claimant(1, "shop", &[], None) };
        assert_eq!(rejected(&[("z", a), ("y", b)]), [("y".to_owned(), "DuplicateClusterName")]);
    }

    #[test]
    fn rejected_object_owns_nothing() {
        let first = claimant(1, "a", &["db-1:3306"], None);
        let refused_one = claimant(2, "b", &["db-1:3306", "db-2:3306"], None);
        let third = claimant(3, "c", &["db-2:3306"], None);
        assert_eq!(rejected(&[("a", first), ("b", refused_one), ("c", third)]), [("b".to_owned(), "DuplicateServer")]);
    }

    #[test]
    fn different_ports_do_not_collide() {
        let a = claimant(1, "a", &["db-1:3306"], Some("Service a/shop"));
        let b = claimant(2, "b", &["db-1:3307"], Some("Service b/shop"));
        let other = ClusterKey { namespace: "other".to_owned(), name: "b".to_owned() };
        assert_eq!(verdicts(&[(key("a"), a), (other, b)].into()), BTreeMap::new());
    }

    #[test]
    fn claims_do_not_cross_namespaces() {
        let same = |created| claimant(created, "shop", &["db-1:3306"], Some("DNS name shop.example"));
        let other = ClusterKey { namespace: "other".to_owned(), name: "b".to_owned() };
        assert_eq!(verdicts(&[(key("a"), same(1)), (other, same(2))].into()), BTreeMap::new());
    }

    #[test]
    fn holder_keeps_its_claims_when_an_older_object_asks_for_them() {
        let (claims, held) = (Claims::default(), claimant(2, "shop", &["db-2:3306"], None));
        for (name, wanted) in [("old", claimant(1, "crm", &[], None)), ("young", held.clone())] {
            claims.set_managed(&key(name), true);
            assert_eq!(claims.claim(&key(name), wanted), None);
        }
        assert!(claims.claim(&key("old"), claimant(1, "shop", &[], None)).is_some());
        assert_eq!(claims.claim(&key("young"), held), None);
        assert_eq!(claims.claim(&key("young"), claimant(2, "shop", &["db-3:3306"], None)), None, "after an edit");
    }

    #[test]
    fn holder_is_known_from_its_status_after_a_restart() {
        let (claims, older) = (Claims::default(), claimant(1, "shop", &[], None));
        assert_eq!(claims.claim(&key("old"), older.clone()), None);
        claims.set_managed(&key("young"), true);
        assert_eq!(claims.claim(&key("young"), claimant(2, "shop", &[], None)), None);
        assert!(claims.claim(&key("old"), older).is_some());
    }

    #[test]
    fn released_name_can_be_owned_by_another_object() {
        let claims = Claims::default();
        assert_eq!(claims.claim(&key("a"), claimant(1, "shop", &[], None)), None);
        assert!(claims.claim(&key("b"), claimant(2, "shop", &[], None)).is_some());
        let changes = claims.changes();
        claims.release(&key("a"));
        assert!(changes.has_changed().unwrap());
        assert_eq!(claims.claim(&key("b"), claimant(2, "shop", &[], None)), None);
    }
}
