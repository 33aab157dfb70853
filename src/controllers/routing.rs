//! Maintains the routes that a failover does not wait for: the DNS name, proxies, Consul keys and the replica Service.
//! Each route has its own task, so one that hangs does not delay the others.

pub mod clients;
pub(crate) mod external;
pub(crate) mod retire;
pub mod services;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::TryFutureExt;
use kube::Api;
use secrecy::ExposeSecret;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::tasks::{Task, next_round, send_if_changed, spawn};
use crate::{
    controllers::{
        model::{Problem, desired::Desired},
        routing::{
            clients::{consul, dns, haproxy, proxysql},
            external::{ConsulRoute, DnsRoute, HaProxyRoute, ProxySqlRoute, RouteSecret},
            services::{Front, ProxyFront, RoutingError, ServiceConfig, leftover, options, readers::Readers},
        },
        shared::{
            Shared,
            route_access::RouteAccess,
            route_claims::{Destination, Slot},
        },
    },
    core::{
        model::id::{ClusterKey, Epoch, ServerAddr},
        report::{
            reason::Reason,
            status::{ClusterView, Writer},
        },
    },
    k8s::{
        deadline::call,
        secrets::{Loaded, SecretError},
    },
    telemetry::event::{Event, EventType, KubernetesEvent, route::RouteChanged},
    v1alpha1::{MysqlCluster, mysql_cluster::routing::ServiceOptions},
};

/// Timeout for one operation on a DNS server, a proxy or Consul.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// Retry interval after a failed route update.
const RETRY: Duration = Duration::from_secs(2);
/// Timeout for updating the Kubernetes objects of one Service.
const SERVICE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest delay of a change of the replica Service during a recovery. kube-proxy applies one change per second, and that
/// of the primary Service is more urgent.
const READERS_DELAY: Duration = Duration::from_secs(1);
/// Interval at which a standby checks whether it has become the leader.
const STANDBY_POLL: Duration = Duration::from_millis(500);

/// Inputs of the tasks that maintain client routes, and of other tasks that only react to a cluster's spec and the
/// engine's view of it.
#[derive(Clone)]
pub(crate) struct RouteContext {
    pub(crate) shared: Shared,
    pub(crate) key: ClusterKey,
    pub(crate) desired: watch::Receiver<Arc<Desired>>,
    pub(crate) view: watch::Receiver<Option<ClusterView>>,
}

/// A configured DNS name, proxy, Consul key or replica Service, with the servers to which it should point.
#[derive(Debug, Clone, PartialEq)]
enum Route {
    Dns { spec: DnsRoute, to: ServerAddr, epoch: Epoch },
    Proxy { spec: HaProxyRoute, to: ServerAddr },
    Hostgroups { spec: ProxySqlRoute, groups: Vec<proxysql::Group> },
    Keys { spec: ConsulRoute, to: ServerAddr, epoch: Epoch },
    Readers { spec: ServiceConfig, to: BTreeSet<ServerAddr>, leaving: BTreeSet<ServerAddr> },
    ProxiedReaders { spec: ServiceConfig, front: ProxyFront },
    Options { service: String, options: ServiceOptions },
}

impl Route {
    /// The entries that the route changes in an external system, each with its target servers.
    fn slots(&self) -> Vec<(Slot, BTreeSet<ServerAddr>)> {
        match self {
            Self::Dns { spec, to, .. } => vec![(Slot::dns(spec), [to.clone()].into())],
            Self::Proxy { spec, to } => vec![(Slot::haproxy(spec), [to.clone()].into())],
            Self::Hostgroups { spec, groups } => {
                groups.iter().map(|group| (Slot::proxysql(spec, group.id), group.members.all())).collect()
            }
            Self::Keys { spec, to, .. } => vec![(Slot::consul(spec), [to.clone()].into())],
            Self::Readers { .. } | Self::ProxiedReaders { .. } | Self::Options { .. } => Vec::new(),
        }
    }
}

/// Errors that currently prevent route updates, by route name.
type Problems = BTreeMap<String, Problem>;

/// Tasks that maintain the DNS name, proxies, Consul keys and replica Service of one cluster.
pub(crate) struct Routes {
    problems: watch::Receiver<Problems>,
    _tasks: [Task; 2],
}

impl Routes {
    /// `newest` receives the epoch of a route that an earlier `MysqlCluster` of the same servers has left. `read_front` has
    /// the pods of Baton's proxy for the replica Service.
    pub(crate) fn start(
        context: RouteContext,
        newest: watch::Sender<Epoch>,
        read_front: watch::Receiver<Front>,
    ) -> Self {
        let (sender, problems) = watch::channel(Problems::new());
        let cleanup = spawn(delete_leftovers(context.clone()));
        Self { problems, _tasks: [cleanup, spawn(run(context, Arc::new(sender), newest, read_front))] }
    }

    /// Returns the error of the first route that cannot be updated, in order of route name.
    pub(crate) fn problem(&self) -> Option<Problem> {
        self.problems.borrow().values().next().cloned()
    }

    /// Returns the error of the first route for writes that cannot be updated.
    pub(crate) fn write_problem(&self, desired: &Desired) -> Option<Problem> {
        let problems = self.problems.borrow();
        write_names(desired).find_map(|name| problems.get(&name).cloned())
    }
}

/// Deletes the leftover objects of Services that are no longer in the spec.
async fn delete_leftovers(mut context: RouteContext) {
    let mut done = None;
    loop {
        let desired = Arc::clone(&context.desired.borrow_and_update());
        let specs: Vec<_> = desired.routing.iter().chain(&desired.routes.readers).cloned().collect();
        let leads = context.shared.leads();
        done = done.filter(|_| leads);
        if leads && done.as_ref() != Some(&specs) {
            let work =
                Box::pin(leftover::remove(&context.shared.low_priority_client, &context.key, &desired.uid, &specs));
            match timeout(crate::k8s::deadline::extended(SERVICE_TIMEOUT).min(context.shared.leadership_left()), work)
                .await
            {
                Ok(Ok(_)) => done = Some(specs),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "failed to delete the objects of a Service that is no longer in spec.routing; retrying")
                }
                Err(_) => {}
            }
        }
        if !next_round(&mut context.desired, RETRY).await {
            return;
        }
    }
}

/// Keeps one task running for each route in the spec, and passes it the current target servers.
async fn run(
    mut context: RouteContext,
    problems: Arc<watch::Sender<Problems>>,
    newest: watch::Sender<Epoch>,
    mut read_front: watch::Receiver<Front>,
) {
    let mut controllers: BTreeMap<String, (watch::Sender<Route>, Task)> = BTreeMap::new();
    loop {
        let desired = Arc::clone(&context.desired.borrow_and_update());
        let view = context.view.borrow_and_update().clone();
        let configured = names(&desired);
        controllers.retain(|name, _| configured.contains(name));
        problems.send_if_modified(|problems| {
            let before = problems.len();
            problems.retain(|name, _| configured.contains(name));
            problems.len() != before
        });
        let front = read_front.borrow_and_update().clone();
        let targets: Vec<_> = view.iter().flat_map(|view| routes(&desired, view, &front)).collect();
        if !context.shared.leads() {
            // On a standby, drop the tasks of routes that have no current target. The leader may move those routes, so
            // their last target could be stale by the time this process becomes the leader.
            controllers.retain(|name, _| targets.iter().any(|(targets, _)| targets == name));
        }
        for (name, route) in targets {
            if let Some((sender, _)) = controllers.get(&name) {
                send_if_changed(sender, route);
                continue;
            }
            let (sender, route) = watch::channel(route);
            let controller = RouteController::new(context.clone(), name.clone(), Arc::clone(&problems), newest.clone());
            controllers.insert(name, (sender, spawn(controller.run(route))));
        }
        tokio::select! {
            changed = context.desired.changed() => if changed.is_err() { return },
            changed = context.view.changed() => if changed.is_err() { return },
            Ok(()) = read_front.changed() => {}
        }
    }
}

fn service_name(spec: &ServiceConfig) -> String {
    format!("Service {}", spec.service)
}

fn options_name(service: &str) -> String {
    format!("the options of Service {service}")
}

fn proxy_name(name: &str) -> String {
    format!("proxy {name}")
}

fn keys_name(spec: &ConsulRoute) -> String {
    let datacenter = spec.datacenter.as_ref().map(|name| format!(" in {name}")).unwrap_or_default();
    format!("key {}{datacenter}", spec.key)
}

/// Returns the names of the routes in the spec that lead to the primary.
fn write_names(desired: &Desired) -> impl Iterator<Item = String> {
    let specs = &desired.routes;
    let dns = specs.dns_names().map(|spec| spec.name.clone());
    let proxies = specs.proxies.iter().map(|spec| &spec.name).chain(specs.hostgroups.iter().map(|spec| &spec.name));
    proxies.map(|name| proxy_name(name)).chain(specs.keys.iter().map(keys_name)).chain(dns)
}

/// Returns the names of the routes in the spec.
fn names(desired: &Desired) -> BTreeSet<String> {
    let options = desired.routes.options.iter().map(|(service, _)| options_name(service));
    write_names(desired).chain(desired.routes.readers.as_ref().map(service_name)).chain(options).collect()
}

/// Returns each route with its target servers. While no primary is known to be writable, the routes for writes are
/// omitted, which leaves them unchanged.
fn routes(desired: &Desired, view: &ClusterView, read_front: &Front) -> Vec<(String, Route)> {
    let specs = &desired.routes;
    let mut routes = Vec::new();
    if let Some(Writer { server: to, epoch, .. }) = view.writer.as_ref().filter(|writer| writer.sure) {
        let dns =
            |spec: &DnsRoute| (spec.name.clone(), Route::Dns { spec: spec.clone(), to: to.clone(), epoch: *epoch });
        let proxy = |spec: &HaProxyRoute| (proxy_name(&spec.name), Route::Proxy { spec: spec.clone(), to: to.clone() });
        let keys =
            |spec: &ConsulRoute| (keys_name(spec), Route::Keys { spec: spec.clone(), to: to.clone(), epoch: *epoch });
        routes.extend(specs.dns_names().map(dns).chain(specs.proxies.iter().map(proxy)));
        routes.extend(specs.keys.iter().map(keys));
    }
    routes.extend(specs.hostgroups.iter().filter_map(|spec| {
        let groups = groups(spec, view);
        (!groups.is_empty()).then(|| (proxy_name(&spec.name), Route::Hostgroups { spec: spec.clone(), groups }))
    }));
    let readers = specs.readers.as_ref();
    routes.extend(
        readers.and_then(|spec| Some((service_name(spec), read_route(spec.clone(), desired, view, read_front)?))),
    );
    let options = specs.options.iter().cloned();
    routes.extend(options.map(|(service, options)| (options_name(&service), Route::Options { service, options })));
    routes
}

/// Returns the route of the replica Service, or `None` while its endpoints are unknown.
fn read_route(spec: ServiceConfig, desired: &Desired, view: &ClusterView, front: &Front) -> Option<Route> {
    match if desired.routes.proxies_readers() { front } else { &Front::Primary } {
        Front::Unchanged => None,
        Front::Proxies(front) => Some(Route::ProxiedReaders { spec, front: front.clone() }),
        Front::Primary => {
            let to = view.readers.clone()?;
            let leaving = to.iter().filter(|addr| desired.leaving.contains_key(*addr)).cloned().collect();
            Some(Route::Readers { spec, to, leaving })
        }
    }
}

/// Returns the desired members of each hostgroup. A hostgroup whose members are currently unknown is omitted, which
/// leaves it unchanged.
fn groups(spec: &ProxySqlRoute, view: &ClusterView) -> Vec<proxysql::Group> {
    let writer = view.writer.as_ref().filter(|writer| writer.sure);
    let writer = writer.map(|writer| (spec.writer, proxysql::Members::Primary(writer.server.clone())));
    let readers = spec.reader.zip(view.readers.clone().map(proxysql::Members::Readers));
    writer.into_iter().chain(readers).map(|(id, members)| proxysql::Group { id, members }).collect()
}

/// Task that keeps one DNS name, proxy, Consul key or replica Service pointing to its servers.
struct RouteController {
    context: RouteContext,
    name: String,
    problems: Arc<watch::Sender<Problems>>,
    newest: watch::Sender<Epoch>,
    readers: Readers,
    secret: RouteSecret,
}

impl RouteController {
    fn new(
        context: RouteContext,
        name: String,
        problems: Arc<watch::Sender<Problems>>,
        newest: watch::Sender<Epoch>,
    ) -> Self {
        let uid = context.desired.borrow().uid.clone();
        let readers = Readers::new(&context.shared.client, context.key.clone(), &uid);
        let secret = RouteSecret::new(&context.shared.client, &context.key.namespace);
        Self { context, name, problems, newest, readers, secret }
    }

    async fn run(mut self, mut route: watch::Receiver<Route>) {
        loop {
            if matches!(*route.borrow(), Route::Readers { .. }) {
                let recovered =
                    self.context.view.wait_for(|view| view.as_ref().is_none_or(|it| it.recovering.is_none()));
                drop(timeout(READERS_DELAY, recovered).await);
            }
            let target = route.borrow_and_update().clone();
            let pause = if self.context.shared.leads() {
                let began = Instant::now();
                // A route that has failed may need a new password or key.
                self.secret.prefers_cached =
                    self.context.shared.limiter.is_burst() && !self.problems.borrow().contains_key(&self.name);
                let result = self.reconcile(&target).await;
                let result = result.map_err(|found| Problem { message: self.secret.redact(&found.message), ..found });
                self.report(&target, &result, began.elapsed());
                let is_handing_over = self.readers.is_handing_over && matches!(target, Route::ProxiedReaders { .. });
                if result.is_err() || is_handing_over { RETRY } else { verify_interval(&target) }
            } else {
                self.set_problem(None);
                STANDBY_POLL
            };
            if !next_round(&mut route, pause).await {
                return;
            }
        }
    }

    /// Caps a timeout at the remaining guaranteed leadership time. The next leader may point the route elsewhere, and a
    /// late update must not overwrite that.
    fn within(&self, limit: Duration) -> Duration {
        limit.min(self.context.shared.leadership_left())
    }

    /// Points a route to its servers, if the installation allows it and no other cluster holds it. Returns whether
    /// anything changed.
    async fn reconcile(&mut self, route: &Route) -> Result<bool, Problem> {
        let (access, key, slots) = (self.context.shared.routes.clone(), self.context.key.clone(), route.slots());
        slots.iter().try_for_each(|(slot, _)| access.check_allowed(&key, slot))?;
        let changed = Box::pin(self.update(route, &access, &key)).await?;
        for (slot, servers) in slots {
            access.routed(&key, &slot, servers);
        }
        Ok(changed)
    }

    async fn update(&mut self, route: &Route, access: &RouteAccess, cluster: &ClusterKey) -> Result<bool, Problem> {
        match route {
            Route::Dns { spec, to, epoch } => {
                let place = self.secret.dns(spec).await.map_err(|error| problem(error.category(), &error))?;
                let failed = |error: dns::DnsError| problem("DnsNotUpdated", &error);
                let current = || place.current(self.within(CALL_TIMEOUT)).map_err(failed).map_ok(hosts);
                access.check_free(cluster, &Slot::dns(spec), current()).await?;
                let result = place.point_to(to.host(), epoch.0, self.within(CALL_TIMEOUT)).await;
                if let Err(dns::DnsError::Superseded(_, later)) = &result {
                    self.adopt_epoch(*later, &current().await?).await;
                }
                result.map_err(failed)
            }
            Route::Proxy { spec, to } => {
                let place = haproxy::BackendServer { address: spec.address.clone(), server: spec.server.clone() };
                let failed = |error: haproxy::HaProxyError| problem("ProxyNotUpdated", &error);
                let current = place.current(self.within(CALL_TIMEOUT)).map_err(failed);
                let current = current.map_ok(|at| at.iter().map(|(ip, port)| (ip.to_string(), Some(*port))).collect());
                access.check_free(cluster, &Slot::haproxy(spec), current).await?;
                place.point_to(to, self.within(CALL_TIMEOUT)).await.map_err(failed)
            }
            Route::Hostgroups { spec, groups } => {
                let place = |loaded: &Loaded| {
                    let (user, password) = (loaded.text("username")?, loaded.text("password")?);
                    let user = user.expose_secret().to_owned();
                    Ok(proxysql::AdminInterface { address: spec.address.clone(), user, password })
                };
                let place = self.secret(&spec.secret, place).await?;
                let failed = |error: proxysql::ProxySqlError| problem("ProxyNotUpdated", &error);
                for group in groups {
                    let current =
                        place.current(group.id, self.within(CALL_TIMEOUT)).map_err(failed).map_ok(destinations);
                    access.check_free(cluster, &Slot::proxysql(spec, group.id), current).await?;
                }
                place.point_to(groups, self.within(CALL_TIMEOUT)).await.map_err(failed)
            }
            Route::Keys { spec, to, epoch } => {
                let place = self.secret.consul(spec).await.map_err(|error| problem(error.category(), &error))?;
                let failed = |error: consul::ConsulError| problem("KeysNotUpdated", &error);
                let current = || place.current(self.within(CALL_TIMEOUT)).map_err(failed).map_ok(destinations);
                access.check_free(cluster, &Slot::consul(spec), current()).await?;
                let result = place.point_to(to, epoch.0, self.within(CALL_TIMEOUT)).await;
                if let Err(consul::ConsulError::Superseded(_, later)) = &result {
                    self.adopt_epoch(*later, &current().await?).await;
                }
                result.map_err(failed)
            }
            Route::Options { service, options } => Box::pin(self.apply_options(service, options)).await,
            Route::Readers { spec, to, leaving } => {
                self.readers.update(&self.context.desired.borrow(), &spec.service);
                let limit = self.within(crate::k8s::deadline::extended(SERVICE_TIMEOUT));
                update_service(limit, self.readers.route_to(spec, to, leaving)).await
            }
            Route::ProxiedReaders { spec, front } => {
                self.readers.update(&self.context.desired.borrow(), &spec.service);
                let limit = self.within(crate::k8s::deadline::extended(SERVICE_TIMEOUT));
                update_service(limit, self.readers.route_through(spec, front)).await
            }
        }
    }

    async fn apply_options(&self, service: &str, options: &ServiceOptions) -> Result<bool, Problem> {
        let RouteContext { shared, key, desired, .. } = &self.context;
        let api = Api::namespaced(shared.low_priority_client.clone(), &key.namespace);
        let uid = desired.borrow().uid.clone();
        let change = options::apply(&api, &uid, service, options).await.map_err(|error| match error.is_refusal() {
            true => problem("ServiceOptionsRefused", &error),
            false => problem(Reason::ApiUnavailable.name(), &error),
        })?;
        if change == options::Change::LateLoadBalancer {
            let note = format!(
                "Service {service} became a LoadBalancer after its creation, so another controller may provide it and \
                 ignore its annotations; check that it is not public, or delete the Service to have it created again"
            );
            let event = KubernetesEvent::new(EventType::Warning, "ServiceTypeChanged", service, &note);
            shared.events.cluster(key, &uid, &event);
        }
        Ok(change != options::Change::None)
    }

    /// Continues from the epoch in a route, which without the table `baton.epoch` is all that remains of a deleted
    /// `MysqlCluster`. The route must point to this cluster, and the epoch must not be one that this object has reached,
    /// because then it is this process that is behind.
    async fn adopt_epoch(&self, epoch: u64, current: &[Destination]) {
        let RouteContext { shared, key, .. } = &self.context;
        let clusters = Api::<MysqlCluster>::namespaced(shared.client.clone(), &key.namespace);
        let Ok(cluster) = call("read the MysqlCluster", clusters.get(&key.name)).await else { return };
        let stored = cluster.status.as_ref().and_then(|status| status.epoch).unwrap_or_default();
        if u32::try_from(epoch).is_ok_and(|epoch| i64::from(epoch) > stored) && points_to(current, &cluster) {
            tracing::info!(route = self.name, epoch, "continuing from the epoch that a route has");
            self.newest.send_modify(|newest| *newest = Epoch(epoch).max(*newest));
        }
    }

    /// Reads a Secret and extracts a value from it with `of`.
    async fn secret<T>(&mut self, name: &str, of: impl Fn(&Loaded) -> Result<T, SecretError>) -> Result<T, Problem> {
        let read = self.secret.read(name).await.and_then(|loaded| of(&loaded));
        read.map_err(|error| problem(error.category(), &error))
    }

    /// Sets or clears the problem of this route. Returns whether it changed.
    fn set_problem(&self, problem: Option<&Problem>) -> bool {
        self.problems.send_if_modified(|problems| {
            let before = match problem {
                Some(problem) => problems.insert(self.name.clone(), problem.clone()),
                None => problems.remove(&self.name),
            };
            before.as_ref() != problem
        })
    }

    fn report(&self, route: &Route, result: &Result<bool, Problem>, took: Duration) {
        let to = match route {
            Route::Dns { to, .. } => to.host().to_owned(),
            Route::Proxy { to, .. } | Route::Keys { to, .. } => to.to_string(),
            Route::Hostgroups { groups, .. } => {
                let texts: Vec<_> =
                    groups.iter().map(|group| format!("{}: {}", group.id, joined(&group.members.all()))).collect();
                texts.join("; ")
            }
            Route::Readers { to, .. } => joined(to),
            Route::ProxiedReaders { front, .. } => joined(&front.pods.keys().cloned().collect()),
            // The options route no client, so only the condition reports them.
            Route::Options { .. } => {
                self.set_problem(result.as_ref().err());
                return;
            }
        };
        let changed = self.set_problem(result.as_ref().err());
        if !changed && *result != Ok(true) {
            return;
        }
        let RouteContext { shared, key, desired, .. } = &self.context;
        let result = result.as_ref().map(drop).map_err(|problem| problem.message.as_str());
        let fact = RouteChanged { cluster: key, route: &self.name, to: &to, took, result };
        fact.emit(&shared.metrics);
        let uid = desired.borrow().uid.clone();
        for event in fact.kubernetes() {
            shared.events.cluster(key, &uid, &event);
        }
    }
}

async fn update_service(
    limit: Duration,
    update: impl Future<Output = Result<bool, RoutingError>>,
) -> Result<bool, Problem> {
    match timeout(limit, update).await {
        Ok(result) => result.map_err(|error| problem(error.category(), &error)),
        Err(_) => Err(problem(Reason::ApiUnavailable.name(), &"the API server did not respond in time")),
    }
}

/// Checks whether a route points to the primary of `cluster`, or to the one before.
fn points_to(current: &[Destination], cluster: &MysqlCluster) -> bool {
    let Some(status) = &cluster.status else { return false };
    let servers = status.primary.iter().chain(status.last_failover.iter().flat_map(|last| &last.from));
    servers.filter_map(|server| server.parse::<ServerAddr>().ok()).any(|server| {
        let is_host = |host: &str| host.trim_end_matches('.').eq_ignore_ascii_case(server.host());
        current.iter().any(|(host, port)| is_host(host) && port.is_none_or(|port| port == server.port()))
    })
}

fn hosts(hosts: Vec<String>) -> Vec<Destination> {
    hosts.into_iter().map(|host| (host, None)).collect()
}

fn destinations(servers: impl IntoIterator<Item = ServerAddr>) -> Vec<Destination> {
    servers.into_iter().map(|server| (server.host().to_owned(), Some(server.port()))).collect()
}

fn joined(servers: &BTreeSet<ServerAddr>) -> String {
    servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns the interval at which a correct route is verified again. An administrator may change the route, and a
/// restarted proxy loses its runtime changes.
fn verify_interval(route: &Route) -> Duration {
    match route {
        Route::Proxy { .. } | Route::Hostgroups { .. } => Duration::from_secs(2),
        Route::Dns { .. } | Route::Keys { .. } => Duration::from_secs(15),
        Route::Readers { .. } | Route::ProxiedReaders { .. } => Duration::from_secs(30),
        Route::Options { options, .. } if *options == ServiceOptions::default() => Duration::from_secs(3600),
        // The Service may not exist yet.
        Route::Options { .. } => Duration::from_secs(5),
    }
}

fn problem(category: &str, error: &impl ToString) -> Problem {
    Problem { category: category.to_owned(), message: error.to_string() }
}

#[cfg(test)]
mod tests;
