//! Routes write traffic through a Service without a selector. Its only endpoint is the writable primary, or it has no
//! endpoint (I9). Changing the endpoint takes one API write. With Baton's proxy, the endpoints are the proxy's pods instead,
//! and a failover leaves them alone. The Service then has a selector for them.
//!
//! The Service is created in advance ([`Routing::ensure`]), so a failover only patches the EndpointSlice
//! ([`Routing::publish_if`]). An object that is already correct is not written again (I12). A Service with the requested
//! name that Baton does not own is never modified.

mod details;
pub(crate) mod leftover;
pub(crate) mod objects;
pub(crate) mod options;
pub mod readers;
pub(crate) mod selector;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{MutexGuard, PoisonError},
    time::Duration,
};

use k8s_openapi::api::{core::v1::Service, discovery::v1::EndpointSlice};
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams},
};
use tokio::sync::Mutex;

use crate::{
    controllers::model::desired::Desired,
    core::{
        model::id::{ClusterKey, ServerAddr},
        report::reason::Reason,
    },
    k8s::{
        apply::apply,
        deadline::{CallError, within},
    },
    v1alpha1::{FIELD_MANAGER, mysql_cluster::routing::ServiceOptions},
};
use details::Details;
pub(crate) use details::EndpointPod;
use objects::{Claim, Family, claim, endpoint_of, owned_by_uid, proxies_of, service, slice, slice_name};
use selector::Selector;

pub use crate::controllers::model::routes::{ServiceConfig, ServiceRole};

/// Deadline for each API call. It is short, because routing is on the failover path.
const BUDGET: Duration = Duration::from_secs(2);

/// Reasons why a Service cannot be pointed to its servers.
#[derive(Debug, thiserror::Error)]
pub enum RoutingError {
    /// A call to the API server failed.
    #[error(transparent)]
    Call(#[from] CallError),
    /// A Service with this name exists, and this cluster does not own it or it has a selector.
    #[error(
        "Baton cannot manage Service {service}, which {reason}; delete the Service or change its name in spec.routing"
    )]
    Foreign {
        /// Name of the Service.
        service: String,
        /// Evidence that the Service is not Baton's: its owner or its selector, as in "has a selector".
        reason: String,
    },
    /// The server is addressed by host name, but an EndpointSlice needs an IP address.
    #[error(
        "cannot add {0} to a Service, because endpoints must be IP addresses; list the server by IP in spec.servers"
    )]
    NotAnAddress(ServerAddr),
}

impl RoutingError {
    /// Returns the CamelCase reason for conditions, Events and metrics.
    pub fn category(&self) -> &'static str {
        match self {
            Self::Call(_) => Reason::ApiUnavailable.name(),
            Self::Foreign { .. } => "ServiceNotOurs",
            Self::NotAnAddress(_) => "RoutingUnavailable",
        }
    }
}

/// The kind of endpoints that a Service should have.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Front {
    /// The primary itself, or the replicas.
    #[default]
    Primary,
    /// The proxies if it has them now, and otherwise the primary. This process has not heard from the proxies.
    Unchanged,
    Proxies(ProxyFront),
}

/// The proxies that should get the clients of a Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProxyFront {
    /// There is at least one, and all have one address family.
    pub(crate) pods: BTreeMap<ServerAddr, EndpointPod>,
    /// Whether these are exactly the pods that Kubernetes counts as ready.
    pub(crate) are_ready: bool,
}

/// The primary Service of one cluster.
#[derive(Debug)]
pub struct Routing {
    services: Api<Service>,
    slices: Api<EndpointSlice>,
    key: ClusterKey,
    uid: String,
    config: ServiceConfig,
    /// Servers whose pods are being deleted.
    leaving: std::sync::Mutex<BTreeSet<ServerAddr>>,
    front: std::sync::Mutex<Front>,
    details: std::sync::Mutex<Details>,
    /// Cached state of the Service and its EndpointSlices, as last read or written.
    published: Mutex<Published>,
}

/// Cached state of the primary Service and of its EndpointSlice for each address family.
#[derive(Debug, Default)]
struct Published {
    /// The Service has been read, and is either missing or owned by this cluster.
    service_checked: bool,
    selector: Option<Selector>,
    ipv4: SliceState,
    ipv6: SliceState,
}

/// Cached state of one EndpointSlice.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
enum SliceState {
    /// The slice has not been read, has unexpected content, or the result of the last write is unknown.
    #[default]
    Unknown,
    /// The slice does not exist.
    Absent,
    /// The slice points to this server, or to none. The flag says whether the endpoint is marked as terminating.
    PointsTo(Option<ServerAddr>, bool),
    /// The slice points to these proxies. Without any, the Service selects them.
    Proxies(BTreeSet<ServerAddr>),
}

impl Published {
    fn of(&mut self, family: Family) -> &mut SliceState {
        match family {
            Family::Ipv4 => &mut self.ipv4,
            Family::Ipv6 => &mut self.ipv6,
        }
    }
}

impl Routing {
    /// Creates the router for the `MysqlCluster` with this `key` and `uid`.
    pub fn new(client: &Client, key: ClusterKey, uid: &str, config: ServiceConfig) -> Self {
        let services = Api::namespaced(client.clone(), &key.namespace);
        let slices = Api::namespaced(client.clone(), &key.namespace);
        Self {
            services,
            slices,
            key,
            uid: uid.to_owned(),
            config,
            leaving: std::sync::Mutex::default(),
            front: std::sync::Mutex::default(),
            details: std::sync::Mutex::default(),
            published: Mutex::default(),
        }
    }

    /// Replaces the set of servers whose pods are being deleted. The next [`Self::publish_if`] marks such a server's
    /// endpoint as terminating.
    fn set_leaving(&self, servers: impl IntoIterator<Item = ServerAddr>) {
        *self.leaving() = servers.into_iter().collect();
    }

    /// Takes the servers' pods and the Service's options from the spec.
    pub(crate) fn update(&self, desired: &Desired) {
        self.set_leaving(desired.leaving.keys().cloned());
        self.details().update(desired, &self.config.service);
    }

    fn details(&self) -> MutexGuard<'_, Details> {
        self.details.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the kind of endpoints for the next [`Self::publish_if`].
    pub(crate) fn set_front(&self, front: Front) {
        if let Front::Proxies(proxies) = &front {
            self.details().set_proxies(proxies);
        }
        *self.front.lock().unwrap_or_else(PoisonError::into_inner) = front;
    }

    fn leaving(&self) -> MutexGuard<'_, BTreeSet<ServerAddr>> {
        self.leaving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn slice(&self, family: Family, primary: Option<&ServerAddr>, leaving: bool) -> EndpointSlice {
        self.details().name_pods(slice(&self.key, &self.uid, &self.config, family, primary, leaving))
    }

    fn is_terminating(&self, primary: Option<&ServerAddr>) -> bool {
        primary.is_some_and(|primary| self.leaving().contains(primary))
    }

    /// Creates or updates the Service if needed, and refreshes the cached state of its EndpointSlices.
    ///
    /// # Errors
    /// [`RoutingError`]. A Service that Baton does not own is left unchanged.
    pub async fn ensure(&self) -> Result<(), RoutingError> {
        let mut published = self.published.lock().await;
        published.service_checked = false;
        let options = self.details().options.clone();
        published.selector = ensure(&self.services, (&self.key, &self.uid), &self.config, &options, None).await?;
        published.service_checked = true;
        for family in [Family::Ipv4, Family::Ipv6] {
            *published.of(family) = self.read(family).await?;
        }
        Ok(())
    }

    /// Discards the cached state, because another process may have changed the EndpointSlices.
    pub async fn forget(&self) {
        *self.published.lock().await = Published::default();
    }

    async fn read(&self, family: Family) -> Result<SliceState, RoutingError> {
        let name = slice_name(&self.config.service, family);
        let found = within(BUDGET, "read the EndpointSlice", self.slices.get_opt(&name)).await?;
        Ok(match found {
            None => SliceState::Absent,
            // A slice left by a deleted cluster of the same name is about to be garbage-collected, so it must be
            // rewritten.
            Some(found) if !owned_by_uid(&found, &self.uid) => SliceState::Unknown,
            Some(found) if proxies_of(&found).is_some() => {
                let is_intact = |proxies: &_| same(&found, &self.proxy_slice(family, proxies));
                proxies_of(&found).filter(is_intact).map_or(SliceState::Unknown, SliceState::Proxies)
            }
            Some(found) => {
                let target = endpoint_of(&found).map(|to| (self.is_terminating(to.as_ref()), to));
                let target = target.filter(|(leaving, to)| same(&found, &self.slice(family, to.as_ref(), *leaving)));
                target.map_or(SliceState::Unknown, |(leaving, to)| SliceState::PointsTo(to, leaving))
            }
        })
    }

    /// Points the Service to `primary`, or removes its endpoint for `None`. Writes nothing if the slices are already
    /// correct.
    ///
    /// Publishes only if `is_current` returns true after this call has acquired the lock. A failover may have made the
    /// request obsolete while it waited. Returns whether it published.
    ///
    /// # Errors
    /// [`RoutingError`]. With [`RoutingError::NotAnAddress`], the endpoint has been removed.
    pub async fn publish_if(
        &self,
        primary: Option<&ServerAddr>,
        is_current: impl Fn() -> bool + Send,
    ) -> Result<bool, RoutingError> {
        let target_family =
            primary.map(|addr| Family::of(addr).ok_or_else(|| RoutingError::NotAnAddress(addr.clone())));
        let (target_family, refused) = match target_family.transpose() {
            Ok(target_family) => (target_family, None),
            Err(error) => (None, Some(error)),
        };
        let mut published = self.published.lock().await;
        if !is_current() {
            return Ok(false);
        }
        self.check_service(&mut published).await?;
        if Box::pin(self.publish_proxies(&mut published, false)).await? {
            return Ok(true);
        }
        // Clear the other address family first, so that the two slices never point to two different servers.
        for family in [Family::Ipv4, Family::Ipv6].into_iter().filter(|family| target_family != Some(*family)) {
            self.write(&mut published, family, None).await?;
        }
        if let Some(family) = target_family {
            self.write(&mut published, family, primary).await?;
        }
        // A failover does not depend on this. A Job may lack the permission, and the operator repeats it.
        if let Err(error) = Box::pin(self.select(&mut published, Selector::Nothing)).await {
            tracing::warn!(%error, "failed to remove the proxies from the Service");
        }
        refused.map_or(Ok(true), Err)
    }

    /// Checks ownership before the first write: the slice would otherwise add endpoints to an unrelated Service.
    async fn check_service(&self, published: &mut Published) -> Result<(), RoutingError> {
        if !published.service_checked {
            published.selector = read_claim(&self.services, (&self.key, &self.uid), &self.config, None).await?.1;
            published.service_checked = true;
        }
        Ok(())
    }

    /// Points the Service to the proxies if it should have them, and replaces them by `primary` if it no longer should. Both
    /// functions are called after this call has acquired the lock.
    pub(crate) async fn change_proxies_if(
        &self,
        primary: impl Fn() -> Option<ServerAddr> + Send,
        is_current: impl Fn() -> bool + Send,
    ) -> Result<(), RoutingError> {
        let mut published = self.published.lock().await;
        if !is_current() {
            return Ok(());
        }
        self.check_service(&mut published).await?;
        if Box::pin(self.publish_proxies(&mut published, true)).await? {
            return Ok(());
        }
        if self.has_proxies(&mut published).await? {
            let primary = primary();
            for family in [Family::Ipv4, Family::Ipv6] {
                let primary = primary.as_ref().filter(|addr| Family::of(addr) == Some(family));
                self.write(&mut published, family, primary).await?;
            }
        }
        Box::pin(self.select(&mut published, Selector::Nothing)).await
    }

    /// Changes the selector. A Service that has none does not get one that matches nothing.
    async fn select(&self, published: &mut Published, selector: Selector) -> Result<(), RoutingError> {
        if published.selector.unwrap_or(Selector::Nothing) == selector {
            return Ok(());
        }
        let wanted = service_with((&self.key, &self.uid), &self.config, Some(selector));
        let (params, patch) = (PatchParams::apply(FIELD_MANAGER).force(), Patch::Apply(&wanted));
        published.service_checked = false;
        within(BUDGET, "apply the Service", self.services.patch(&self.config.service, &params, &patch)).await?;
        (published.service_checked, published.selector) = (true, Some(selector));
        Ok(())
    }

    /// Checks whether the Service points to proxies now.
    async fn has_proxies(&self, published: &mut Published) -> Result<bool, RoutingError> {
        for family in [Family::Ipv4, Family::Ipv6] {
            if *published.of(family) == SliceState::Unknown {
                *published.of(family) = self.read(family).await?;
            }
        }
        Ok([&published.ipv4, &published.ipv6].iter().any(|state| matches!(state, SliceState::Proxies(_))))
    }

    /// Points the Service to the proxies, if it should have them. Returns whether it has them. A failover does not wait
    /// for the selector, which changes only with `may_hand_over`.
    async fn publish_proxies(&self, published: &mut Published, may_hand_over: bool) -> Result<bool, RoutingError> {
        let front = self.front.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if front == Front::Primary {
            return Ok(false);
        }
        let has_proxies = self.has_proxies(published).await?;
        let Front::Proxies(front) = front else { return Ok(has_proxies) };
        let Some(family) = front.pods.keys().next().and_then(Family::of) else { return Ok(false) };
        let mut is_selected =
            published.selector == Some(Selector::Proxies) && *published.of(family) == SliceState::Proxies([].into());
        if front.are_ready && may_hand_over && !is_selected && has_proxies {
            self.select(published, Selector::Proxies).await?;
            is_selected = selector::are_listed(&self.slices, &self.config.service, &front).await?;
        }
        let proxies = if front.are_ready && is_selected { [].into() } else { front.pods.into_keys().collect() };
        let (wanted, state) = (self.proxy_slice(family, &proxies), SliceState::Proxies(proxies));
        if *published.of(family) != state {
            *published.of(family) = SliceState::Unknown;
            self.apply(&wanted).await?;
            *published.of(family) = state;
        }
        self.write(published, if family == Family::Ipv4 { Family::Ipv6 } else { Family::Ipv4 }, None).await?;
        if !front.are_ready && may_hand_over {
            self.select(published, Selector::Nothing).await?;
        }
        Ok(true)
    }

    fn proxy_slice(&self, family: Family, proxies: &BTreeSet<ServerAddr>) -> EndpointSlice {
        self.details().name_pods(objects::proxy_slice(&self.key, &self.uid, &self.config, family, proxies))
    }

    async fn apply(&self, slice: &EndpointSlice) -> Result<(), CallError> {
        let (name, params, patch) = (slice.name_any(), PatchParams::apply(FIELD_MANAGER).force(), Patch::Apply(slice));
        within(BUDGET, "apply the EndpointSlice", self.slices.patch(&name, &params, &patch)).await.map(drop)
    }

    async fn write(
        &self,
        published: &mut Published,
        family: Family,
        primary: Option<&ServerAddr>,
    ) -> Result<(), RoutingError> {
        let (state, leaving) = (published.of(family), self.is_terminating(primary));
        if *state == SliceState::Unknown && primary.is_none() {
            *state = self.read(family).await?;
        }
        let settled = match state {
            SliceState::Unknown | SliceState::Proxies(_) => false,
            SliceState::Absent => primary.is_none(),
            SliceState::PointsTo(to, terminating) => to.as_ref() == primary && *terminating == leaving,
        };
        if settled {
            return Ok(());
        }
        *state = SliceState::Unknown;
        self.apply(&self.slice(family, primary, leaving)).await?;
        *published.of(family) = SliceState::PointsTo(primary.cloned(), leaving);
        Ok(())
    }
}

/// Checks whether a slice has the desired endpoints and labels. Another writer may have changed an endpoint's
/// readiness, or the label that links the slice to its Service.
fn same(found: &EndpointSlice, wanted: &EndpointSlice) -> bool {
    let [mut present, expected] = [found, wanted].map(|slice| slice.endpoints.clone().unwrap_or_default());
    // A Job or a new leader does not know the proxy's pods.
    for (endpoint, _) in present.iter_mut().zip(&expected).filter(|(_, expected)| expected.target_ref.is_none()) {
        (endpoint.target_ref, endpoint.node_name) = (None, None);
    }
    present == expected && wanted.labels().iter().all(|(name, value)| found.labels().get(name) == Some(value))
}

/// The key and the UID of a `MysqlCluster`.
type Owner<'a> = (&'a ClusterKey, &'a str);

fn service_with((key, uid): Owner<'_>, config: &ServiceConfig, selector: Option<Selector>) -> Service {
    let mut built = service(key, uid, config);
    selector.inspect(|selector| selector.add_to(&mut built, &key.name, config.part));
    built
}

/// Creates the Service if it is missing, and updates it if it differs. Returns its selector, which stays unless one is given.
async fn ensure(
    services: &Api<Service>,
    owner: Owner<'_>,
    config: &ServiceConfig,
    options: &ServiceOptions,
    selector: Option<Selector>,
) -> Result<Option<Selector>, RoutingError> {
    let (claim, selector) = read_claim(services, owner, config, selector).await?;
    if claim == Claim::Missing {
        Box::pin(options::create(services, &service_with(owner, config, None), options)).await?;
    }
    if claim != Claim::AsWanted {
        Box::pin(apply(services, &config.service, "apply the Service", &service_with(owner, config, selector))).await?;
    }
    Ok(selector)
}

/// Compares the Service with the desired one, which has `selector` or else its own. Fails if Baton does not own it.
async fn read_claim(
    services: &Api<Service>,
    owner: Owner<'_>,
    config: &ServiceConfig,
    selector: Option<Selector>,
) -> Result<(Claim, Option<Selector>), RoutingError> {
    let name = &config.service;
    let found = within(BUDGET, "read the Service", services.get_opt(name)).await?;
    let selector = selector.or_else(|| Selector::of(found.as_ref()?));
    match claim(found.as_ref(), owner.1, &service_with(owner, config, selector)) {
        Claim::Foreign(reason) => Err(RoutingError::Foreign { service: name.clone(), reason }),
        claim => Ok((claim, selector)),
    }
}

#[cfg(test)]
mod tests;
