//! Maintains the routes that a failover does not wait for: the DNS name, proxies, Consul keys and the replica Service.
//! Each route has its own task, so one that hangs does not delay the others.

mod access;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::TryFutureExt;
use secrecy::ExposeSecret;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

pub(super) use self::access::RouteAccess;
use super::{
    Shared,
    tasks::{Task, next_round, send_if_changed, spawn},
};
use crate::{
    core::{
        id::{ClusterKey, Epoch, ServerAddr},
        reason::Reason,
        status::{ClusterView, Writer},
    },
    k8s::{
        controller::{
            route_claims::{Destination, Slot},
            status::Problem,
            validate::Desired,
        },
        routing::{
            Wish, leftover,
            outside::{ConsulWish, DnsWish, HostgroupsWish, ProxyWish, RouteSecret},
            readers::Readers,
        },
        secrets::{Loaded, SecretError},
    },
    routing::{consul, dns, haproxy, proxysql},
    telemetry::event::{Event, route::RouteChanged},
};

/// Timeout for one operation on a DNS server, a proxy or Consul.
const LIMIT: Duration = Duration::from_secs(2);
/// Retry interval after a failed route update.
const RETRY: Duration = Duration::from_secs(2);
/// Timeout for updating the Kubernetes objects of one Service.
const SERVICE: Duration = Duration::from_secs(5);
/// Interval at which a standby checks whether it has become the leader.
const STANDBY: Duration = Duration::from_millis(500);

/// Inputs of the route tasks, and of other tasks that only react to a cluster's spec and view.
#[derive(Clone)]
pub(super) struct Means {
    pub(super) shared: Shared,
    pub(super) key: ClusterKey,
    pub(super) desired: watch::Receiver<Arc<Desired>>,
    pub(super) view: watch::Receiver<Option<ClusterView>>,
}

/// Configured route, with the servers to which it should point.
#[derive(Debug, Clone, PartialEq)]
enum Route {
    Dns { wish: DnsWish, to: ServerAddr, epoch: Epoch },
    Proxy { wish: ProxyWish, to: ServerAddr },
    Hostgroups { wish: HostgroupsWish, groups: Vec<proxysql::Group> },
    Keys { wish: ConsulWish, to: ServerAddr, epoch: Epoch },
    Readers { wish: Wish, to: BTreeSet<ServerAddr>, leaving: BTreeSet<ServerAddr> },
}

impl Route {
    /// The entries that the route changes in an external system, each with its target servers.
    fn slots(&self) -> Vec<(Slot, BTreeSet<ServerAddr>)> {
        match self {
            Self::Dns { wish, to, .. } => vec![(Slot::dns(wish), [to.clone()].into())],
            Self::Proxy { wish, to } => vec![(Slot::haproxy(wish), [to.clone()].into())],
            Self::Hostgroups { wish, groups } => {
                groups.iter().map(|group| (Slot::proxysql(wish, group.id), group.members.all())).collect()
            }
            Self::Keys { wish, to, .. } => vec![(Slot::consul(wish), [to.clone()].into())],
            Self::Readers { .. } => Vec::new(),
        }
    }
}

/// Current problems, by route name.
type Problems = BTreeMap<String, Problem>;

/// Route tasks of one cluster.
pub(super) struct Routes {
    problems: watch::Receiver<Problems>,
    _tasks: [Task; 2],
}

impl Routes {
    pub(super) fn keep(means: Means) -> Self {
        let (sender, problems) = watch::channel(Problems::new());
        let tidying = spawn(tidy(means.clone()));
        Self { problems, _tasks: [tidying, spawn(run(means, Arc::new(sender)))] }
    }

    /// Returns the first problem, in order of route name.
    pub(super) fn problem(&self) -> Option<Problem> {
        self.problems.borrow().values().next().cloned()
    }
}

/// Deletes the leftover objects of Services that are no longer in the spec.
async fn tidy(mut means: Means) {
    let mut done = None;
    loop {
        let desired = Arc::clone(&means.desired.borrow_and_update());
        let wishes: Vec<_> = desired.routing.iter().chain(&desired.routes.readers).cloned().collect();
        let leads = means.shared.leads();
        done = done.filter(|_| leads);
        if leads && done.as_ref() != Some(&wishes) {
            let work = Box::pin(leftover::remove(&means.shared.showing, &means.key, &desired.uid, &wishes));
            match timeout(SERVICE.min(means.shared.leads_for()), work).await {
                Ok(Ok(_)) => done = Some(wishes),
                Ok(Err(error)) => tracing::warn!(cluster = %means.key, "{}: {error}", means.key),
                Err(_) => {}
            }
        }
        if !next_round(&mut means.desired, RETRY).await {
            return;
        }
    }
}

/// Keeps one task running for each route in the spec, and passes it the current target servers.
async fn run(mut means: Means, problems: Arc<watch::Sender<Problems>>) {
    let mut controllers: BTreeMap<String, (watch::Sender<Route>, Task)> = BTreeMap::new();
    loop {
        let desired = Arc::clone(&means.desired.borrow_and_update());
        let view = means.view.borrow_and_update().clone();
        let wished = names(&desired);
        controllers.retain(|name, _| wished.contains(name));
        problems.send_if_modified(|problems| {
            let before = problems.len();
            problems.retain(|name, _| wished.contains(name));
            problems.len() != before
        });
        let given: Vec<_> = view.iter().flat_map(|view| routes(&desired, view)).collect();
        if !means.shared.leads() {
            // On a standby, drop the tasks of routes that have no current target. The leader may move those routes, so
            // their last target could be stale by the time this process becomes the leader.
            controllers.retain(|name, _| given.iter().any(|(given, _)| given == name));
        }
        for (name, route) in given {
            if let Some((sender, _)) = controllers.get(&name) {
                send_if_changed(sender, route);
                continue;
            }
            let (sender, route) = watch::channel(route);
            let controller = RouteController::new(means.clone(), name.clone(), Arc::clone(&problems));
            controllers.insert(name, (sender, spawn(controller.run(route))));
        }
        tokio::select! {
            changed = means.desired.changed() => if changed.is_err() { return },
            changed = means.view.changed() => if changed.is_err() { return },
        }
    }
}

fn service_name(wish: &Wish) -> String {
    format!("Service {}", wish.service)
}

fn proxy_name(name: &str) -> String {
    format!("proxy {name}")
}

fn keys_name(wish: &ConsulWish) -> String {
    let datacenter = wish.datacenter.as_ref().map(|name| format!(" in {name}")).unwrap_or_default();
    format!("key {}{datacenter}", wish.key)
}

/// Returns the names of the routes in the spec.
fn names(desired: &Desired) -> BTreeSet<String> {
    let wishes = &desired.routes;
    let dns = wishes.dns.as_ref().map(|wish| wish.name.clone());
    let service = wishes.readers.as_ref().map(service_name);
    let proxies = wishes.proxies.iter().map(|wish| &wish.name).chain(wishes.hostgroups.iter().map(|wish| &wish.name));
    let keys = wishes.keys.iter().map(keys_name);
    proxies.map(|name| proxy_name(name)).chain(keys).chain(dns).chain(service).collect()
}

/// Returns each route with its target servers. While no primary is known to be writable, the routes for writes are
/// omitted, which leaves them unchanged.
fn routes(desired: &Desired, view: &ClusterView) -> Vec<(String, Route)> {
    let wishes = &desired.routes;
    let mut routes = Vec::new();
    if let Some(Writer { server: to, epoch, .. }) = view.writer.as_ref().filter(|writer| writer.sure) {
        let dns =
            |wish: &DnsWish| (wish.name.clone(), Route::Dns { wish: wish.clone(), to: to.clone(), epoch: *epoch });
        let proxy = |wish: &ProxyWish| (proxy_name(&wish.name), Route::Proxy { wish: wish.clone(), to: to.clone() });
        let keys =
            |wish: &ConsulWish| (keys_name(wish), Route::Keys { wish: wish.clone(), to: to.clone(), epoch: *epoch });
        routes.extend(wishes.dns.iter().map(dns).chain(wishes.proxies.iter().map(proxy)));
        routes.extend(wishes.keys.iter().map(keys));
    }
    routes.extend(wishes.hostgroups.iter().filter_map(|wish| {
        let groups = groups(wish, view);
        (!groups.is_empty()).then(|| (proxy_name(&wish.name), Route::Hostgroups { wish: wish.clone(), groups }))
    }));
    routes.extend(wishes.readers.as_ref().zip(view.readers.as_ref()).map(|(wish, readers)| {
        let leaving = readers.iter().filter(|addr| desired.leaving.contains_key(*addr)).cloned().collect();
        (service_name(wish), Route::Readers { wish: wish.clone(), to: readers.clone(), leaving })
    }));
    routes
}

/// Returns the desired members of each hostgroup. A hostgroup whose members are currently unknown is omitted, which
/// leaves it unchanged.
fn groups(wish: &HostgroupsWish, view: &ClusterView) -> Vec<proxysql::Group> {
    let writer = view.writer.as_ref().filter(|writer| writer.sure);
    let writer = writer.map(|writer| (wish.writer, proxysql::Members::Primary(writer.server.clone())));
    let readers = wish.reader.zip(view.readers.clone().map(proxysql::Members::Readers));
    writer.into_iter().chain(readers).map(|(id, members)| proxysql::Group { id, members }).collect()
}

/// Task that maintains one route.
struct RouteController {
    means: Means,
    name: String,
    problems: Arc<watch::Sender<Problems>>,
    readers: Readers,
    secret: RouteSecret,
}

impl RouteController {
    fn new(means: Means, name: String, problems: Arc<watch::Sender<Problems>>) -> Self {
        let uid = means.desired.borrow().uid.clone();
        let readers = Readers::new(&means.shared.client, means.key.clone(), &uid);
        let secret = RouteSecret::new(&means.shared.client, &means.key.namespace);
        Self { means, name, problems, readers, secret }
    }

    async fn run(mut self, mut route: watch::Receiver<Route>) {
        loop {
            let wanted = route.borrow_and_update().clone();
            let pause = if self.means.shared.leads() {
                let began = Instant::now();
                let result = self.lead(&wanted).await;
                let result = result.map_err(|found| Problem { message: self.secret.redact(&found.message), ..found });
                self.tell(&wanted, &result, began.elapsed());
                if result.is_err() { RETRY } else { again(&wanted) }
            } else {
                self.note(None);
                STANDBY
            };
            if !next_round(&mut route, pause).await {
                return;
            }
        }
    }

    /// Caps a timeout at the remaining guaranteed leadership time. The next leader may point the route elsewhere, and a
    /// late update must not overwrite that.
    fn within(&self, limit: Duration) -> Duration {
        limit.min(self.means.shared.leads_for())
    }

    /// Updates a route if the cluster may. Returns whether anything changed.
    async fn lead(&mut self, route: &Route) -> Result<bool, Problem> {
        let (access, key, slots) = (self.means.shared.routes.clone(), self.means.key.clone(), route.slots());
        slots.iter().try_for_each(|(slot, _)| access.check_allowed(&key, slot))?;
        let changed = Box::pin(self.update(route, &access, &key)).await?;
        for (slot, servers) in slots {
            access.routed(&key, &slot, servers);
        }
        Ok(changed)
    }

    async fn update(&mut self, route: &Route, access: &RouteAccess, cluster: &ClusterKey) -> Result<bool, Problem> {
        match route {
            Route::Dns { wish, to, epoch } => {
                let key = match &wish.secret {
                    Some(name) => Some(self.secret(name, zone_key).await?),
                    None => None,
                };
                let DnsWish { server, zone, name, ttl_s, .. } = wish.clone();
                let place = dns::Place { server, zone, name, ttl_s, key };
                let failed = |error: dns::DnsError| problem("DnsNotUpdated", &error);
                let current = place.current(self.within(LIMIT)).map_err(failed);
                let current = current.map_ok(|hosts| hosts.into_iter().map(|host| (host, None)).collect());
                access.check_free(cluster, &Slot::dns(wish), current).await?;
                place.lead_to(to.host(), epoch.0, self.within(LIMIT)).await.map_err(failed)
            }
            Route::Proxy { wish, to } => {
                let place = haproxy::Place { address: wish.address.clone(), server: wish.server.clone() };
                let failed = |error: haproxy::HaProxyError| problem("ProxyNotUpdated", &error);
                let current = place.current(self.within(LIMIT)).map_err(failed);
                let current = current.map_ok(|at| at.iter().map(|(ip, port)| (ip.to_string(), Some(*port))).collect());
                access.check_free(cluster, &Slot::haproxy(wish), current).await?;
                place.lead_to(to, self.within(LIMIT)).await.map_err(failed)
            }
            Route::Hostgroups { wish, groups } => {
                let place = |loaded: &Loaded| {
                    let (user, password) = (loaded.text("username")?, loaded.text("password")?);
                    let user = user.expose_secret().to_owned();
                    Ok(proxysql::Place { address: wish.address.clone(), user, password })
                };
                let place = self.secret(&wish.secret, place).await?;
                let failed = |error: proxysql::ProxySqlError| problem("ProxyNotUpdated", &error);
                for group in groups {
                    let current = place.current(group.id, self.within(LIMIT)).map_err(failed).map_ok(destinations);
                    access.check_free(cluster, &Slot::proxysql(wish, group.id), current).await?;
                }
                place.lead_to(groups, self.within(LIMIT)).await.map_err(failed)
            }
            Route::Keys { wish, to, epoch } => {
                let parts = |loaded: &Loaded| Ok((loaded.text_opt("token")?, loaded.bytes("ca.crt").ok()));
                let (token, ca) = match &wish.secret {
                    Some(name) => self.secret(name, parts).await?,
                    None => (None, None),
                };
                let ConsulWish { url, key, datacenter, .. } = wish.clone();
                let place = consul::Place { url, datacenter, key, token, ca };
                let failed = |error: consul::ConsulError| problem("KeysNotUpdated", &error);
                let current = place.current(self.within(LIMIT)).map_err(failed).map_ok(destinations);
                access.check_free(cluster, &Slot::consul(wish), current).await?;
                place.lead_to(to, epoch.0, self.within(LIMIT)).await.map_err(failed)
            }
            Route::Readers { wish, to, leaving } => {
                match timeout(self.within(SERVICE), self.readers.lead(wish, to, leaving)).await {
                    Ok(led) => led.map_err(|error| problem(error.category(), &error)),
                    Err(_) => Err(problem(Reason::ApiUnavailable.name(), &"the api server did not answer in time")),
                }
            }
        }
    }

    /// Reads a Secret and extracts a value from it with `of`.
    async fn secret<T>(&mut self, name: &str, of: impl Fn(&Loaded) -> Result<T, SecretError>) -> Result<T, Problem> {
        let read = self.secret.read(name).await.and_then(|loaded| of(&loaded));
        read.map_err(|error| problem(error.category(), &error))
    }

    /// Sets or clears the problem of this route. Returns whether it changed.
    fn note(&self, problem: Option<&Problem>) -> bool {
        self.problems.send_if_modified(|problems| {
            let before = match problem {
                Some(problem) => problems.insert(self.name.clone(), problem.clone()),
                None => problems.remove(&self.name),
            };
            before.as_ref() != problem
        })
    }

    fn tell(&self, route: &Route, result: &Result<bool, Problem>, took: Duration) {
        let to = match route {
            Route::Dns { to, .. } => to.host().to_owned(),
            Route::Proxy { to, .. } | Route::Keys { to, .. } => to.to_string(),
            Route::Hostgroups { groups, .. } => {
                let texts: Vec<_> =
                    groups.iter().map(|group| format!("{}: {}", group.id, joined(&group.members.all()))).collect();
                texts.join("; ")
            }
            Route::Readers { to, .. } => joined(to),
        };
        let other = self.note(result.as_ref().err());
        if !other && *result != Ok(true) {
            return;
        }
        let Means { shared, key, desired, .. } = &self.means;
        let result = result.as_ref().map(drop).map_err(|problem| problem.message.as_str());
        let fact = RouteChanged { cluster: key, route: &self.name, to: &to, took, result };
        fact.emit(&shared.metrics);
        let uid = desired.borrow().uid.clone();
        for event in fact.kubernetes() {
            shared.events.cluster(key, &uid, &event);
        }
    }
}

fn destinations(servers: impl IntoIterator<Item = ServerAddr>) -> Vec<Destination> {
    servers.into_iter().map(|server| (server.host().to_owned(), Some(server.port()))).collect()
}

fn joined(servers: &BTreeSet<ServerAddr>) -> String {
    servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn zone_key(loaded: &Loaded) -> Result<dns::Key, SecretError> {
    let text = |key| loaded.text(key).map(|text| text.expose_secret().to_owned());
    Ok(dns::Key { name: text("name")?, algorithm: text("algorithm")?, secret: loaded.text("secret")? })
}

/// Returns the interval at which a correct route is verified again. An administrator may change the route, and a
/// restarted proxy loses its runtime changes.
fn again(route: &Route) -> Duration {
    match route {
        Route::Proxy { .. } | Route::Hostgroups { .. } => Duration::from_secs(2),
        Route::Dns { .. } | Route::Keys { .. } => Duration::from_secs(15),
        Route::Readers { .. } => Duration::from_secs(30),
    }
}

fn problem(category: &str, error: &impl ToString) -> Problem {
    Problem { category: category.to_owned(), message: error.to_string() }
}

#[cfg(test)]
mod tests;
