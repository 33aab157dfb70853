//! The task of one cluster's proxy. One loop keeps the proxies and the Service current, and never waits for the other loop,
//! which maintains the objects and the status.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use baton_proxy::control::Report;
use jiff::Timestamp;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    Proxies,
    health::Observed,
    objects::{Objects, REPLICAS},
    pods::{self, Pods},
    records::Recorded,
    replicas::Outages,
    sender,
    target::{Target, View},
};
use crate::{
    controllers::{
        control::Managers,
        model::{Problem, desired::Desired},
        routing::{
            RouteContext,
            services::{Front, Routing},
        },
        tasks::{Task, next_round, send_if_changed, spawn},
    },
    core::model::id::ServerAddr,
    k8s::{
        conditions::{self, DesiredCondition},
        deadline::{CALL, CallError},
        status,
        stored_cluster::{self, StoredCluster},
    },
    telemetry::metrics::proxies::ProxyFigures,
    v1alpha1::{
        MysqlClusterStatus,
        common::Truth,
        mysql_cluster::proxy::{PROXY_READY, proxy_name},
    },
};

/// Pause of both loops when nothing changes. Leadership can begin and end without a notification.
const ROUND: Duration = Duration::from_millis(250);
/// Interval at which the objects and the passwords are read again.
const RECHECK: Duration = Duration::from_secs(30);
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(2);
/// Time for which a new leader leaves the Service alone while it has not heard from every proxy.
const DISCOVERY_MAX: Duration = Duration::from_secs(10);

type Routed = watch::Receiver<Option<Arc<Routing>>>;
/// The identity toward the proxies, with a hash of it.
type Identity = Option<(Managers, String)>;

/// Runs until the engine of the cluster stops.
pub(super) async fn run(mut context: RouteContext, routing: Routed, proxies: Proxies) {
    loop {
        let routes = |desired: &Desired| (desired.routes.proxy.is_some(), desired.routes.has_proxy_status);
        let (is_wanted, has_status) = routes(&context.desired.borrow_and_update());
        if !is_wanted {
            routing.borrow().as_ref().inspect(|routing| routing.set_front(Front::Primary));
        }
        if (is_wanted || has_status) && context.shared.leads() {
            Box::pin(lead(&context, &routing, &proxies, is_wanted)).await;
        }
        let pause = if is_wanted || has_status { ROUND } else { Duration::from_secs(3600) };
        if !next_round(&mut context.desired, pause).await {
            return;
        }
    }
}

/// Does the leader's work until leadership ends or the proxy is turned off.
async fn lead(context: &RouteContext, routing: &Routed, proxies: &Proxies, is_wanted: bool) {
    if is_wanted && context.shared.proxies.is_some() {
        let _reset = Reset(proxies, routing);
        let (pods, identity, health) = Default::default();
        let _pods = spawn(pods::follow(context.clone(), watch::Sender::clone(&pods)));
        let mut director = Director::new(proxies, routing, pods.subscribe(), watch::Sender::subscribe(&identity));
        tokio::select! {
            () = director.run(&health) => {}
            never = maintain(proxies, pods.subscribe(), &identity, health.subscribe()) => match never {},
        }
        return;
    }
    let service = routing.borrow().clone();
    let bypassed = match service {
        Some(service) => {
            service.set_front(Front::Primary);
            publish_once(context, &service).await
        }
        None => Ok(()),
    };
    let uid = context.desired.borrow().uid.clone();
    let objects = Objects { shared: &context.shared, key: &context.key, uid: &uid };
    let removed = if bypassed.is_ok() && context.shared.proxies.is_some() { objects.remove().await } else { bypassed };
    let message = "the operator may not run proxies, so the Service points to the primary; upgrade the chart with proxy.enabled=true";
    let disabled = is_wanted.then(|| Problem { category: "ProxyDisabled".to_owned(), message: message.to_owned() });
    let problem = removed.err().or(disabled);
    let is_done = write_condition(context, problem.clone().map(Err)).await && (is_wanted || problem.is_none());
    let _reset = Reset(proxies, routing);
    context.shared.metrics.proxies.set_problem(&context.key, problem.as_ref().map(|it| &*it.category));
    next_round(&mut context.desired.clone(), if is_done { RECHECK } else { RETRY }).await;
}

/// Forgets what one period of leadership has learned, when it is dropped.
struct Reset<'a>(&'a Proxies, &'a Routed);

impl Drop for Reset<'_> {
    fn drop(&mut self) {
        let state = &self.0.0;
        state.target.send_replace(Target::default());
        state.contacts.send_replace(BTreeMap::new());
        state.accounts.send_replace(Vec::new());
        state.context.shared.metrics.proxies.forget(&state.context.key);
        let may_run = state.context.shared.proxies.is_some() && state.context.desired.borrow().routes.proxy.is_some();
        let front = if may_run { Front::Unchanged } else { Front::Primary };
        self.1.borrow().as_ref().inspect(|it| it.set_front(front.clone()));
        send_if_changed(&state.read_front, front);
    }
}

/// Keeps the target, the senders, the Service and the metrics current.
struct Director<'a> {
    proxies: &'a Proxies,
    routing: &'a Routed,
    pods: watch::Receiver<Pods>,
    identity: watch::Receiver<Identity>,
    /// The sender of each proxy, with the hash of the identity that it uses.
    senders: BTreeMap<ServerAddr, (String, Task)>,
    /// The last report of each proxy that the metrics include.
    counted: BTreeMap<ServerAddr, Report>,
    started: Instant,
    writable_since: Option<Instant>,
    /// The task that writes the proxies to the Service, and the result of the last one.
    publishing: Option<(Front, Task)>,
    published: watch::Sender<Result<(), Problem>>,
}

impl<'a> Director<'a> {
    fn new(
        proxies: &'a Proxies,
        routing: &'a Routed,
        pods: watch::Receiver<Pods>,
        identity: watch::Receiver<Identity>,
    ) -> Self {
        let (senders, counted, writable_since, publishing) = Default::default();
        let (started, published) = (Instant::now(), watch::Sender::new(Ok(())));
        Self { proxies, routing, pods, identity, senders, counted, started, writable_since, publishing, published }
    }

    /// `health` gets the problem of the proxies, once it is known whether they have one.
    async fn run(&mut self, health: &watch::Sender<Option<Result<(), Problem>>>) {
        let context = &self.proxies.0.context;
        let (mut view, mut contacts) = (context.view.clone(), self.proxies.0.contacts.subscribe());
        let mut outages = Outages::default();
        while context.shared.leads() && context.desired.borrow().routes.proxy.is_some() {
            if let Some(view) = view.borrow_and_update().as_ref() {
                let (writer, is_recovering) = (view.writer.as_ref(), view.recovering.is_some());
                let is_leaving = |addr: &ServerAddr| context.desired.borrow().leaving.contains_key(addr);
                let replicas = outages.follow(view, is_leaving, Instant::now());
                self.proxies.change(|target| {
                    target.follow(&View { epoch: view.epoch, writer, is_recovering });
                    target.replicas = replicas;
                });
                let is_writable = writer.is_some_and(|writer| writer.sure);
                self.writable_since = is_writable.then(|| self.writable_since.unwrap_or_else(Instant::now));
            }
            self.keep_senders();
            send_if_changed(health, self.route());
            tokio::select! {
                Ok(()) = view.changed() => {}
                Ok(()) = contacts.changed() => {}
                Ok(()) = self.pods.changed() => {}
                Ok(()) = self.identity.changed() => {}
                () = sleep(ROUND) => {}
            }
        }
    }

    /// Keeps one sender for each running pod. One that shuts down still has clients to pause and to move.
    fn keep_senders(&mut self) {
        let pods = self.pods.borrow();
        let running = BTreeSet::from_iter(pods.iter().flatten().filter_map(|(_, pod)| pod.address.as_ref()));
        let Some((identity, hash)) = &*self.identity.borrow() else { return };
        self.senders.retain(|address, (used, _)| running.contains(address) && used == hash);
        self.proxies
            .0
            .contacts
            .send_if_modified(|all| all.extract_if(.., |address, _| !running.contains(address)).count() > 0);
        for address in running {
            if !self.senders.contains_key(address)
                && let Ok(client) = identity.client(address)
            {
                let task = spawn(sender::run(self.proxies.clone(), address.clone(), client));
                self.senders.insert(address.clone(), (hash.clone(), task));
            }
        }
    }

    /// Points the Service to the proxies that work. Returns their health, or `None` while that is unknown.
    fn route(&mut self) -> Option<Result<(), Problem>> {
        let (state, pods) = (&self.proxies.0, self.pods.borrow().clone()?);
        let (contacts, now) = (state.contacts.borrow().clone(), Instant::now());
        let observed = Observed { pods: &pods, contacts: &contacts, writable_since: self.writable_since, now };
        if self.publishing.is_none() && observed.is_incomplete() && now < self.started + DISCOVERY_MAX {
            return None;
        }
        let (usable, routing) = (observed.usable(), self.routing.borrow().clone()?);
        let front = observed.front(false);
        routing.set_front(front.clone());
        send_if_changed(&state.read_front, observed.front(true));
        if self.publishing.as_ref().is_none_or(|(published, _)| *published != front) {
            let task = publish(state.context.clone(), self.routing.clone(), self.published.clone());
            self.publishing = Some((front, spawn(task)));
        }
        let wanted = state.context.desired.borrow().routes.proxy.as_ref()?.settings.replicas.unwrap_or(REPLICAS);
        let reports = contacts.iter().filter_map(|(address, it)| Some((address, it.result.as_ref().ok()?)));
        let (mut figures, metrics) =
            (ProxyFigures { pods: usable.len() as u64, ..Default::default() }, &state.context.shared.metrics);
        for (address, report) in reports {
            // The counts of a proxy that this leader finds running are in the metrics of an earlier leader.
            let is_inherited = now < self.started + DISCOVERY_MAX && !self.counted.contains_key(address);
            let before = self.counted.insert(address.clone(), report.clone()).filter(|it| it.process == report.process);
            add(&mut figures, report, &if is_inherited { report.clone() } else { before.unwrap_or_default() });
        }
        self.counted.retain(|address, _| contacts.contains_key(address));
        metrics.proxies.count(&state.context.key, &figures);
        Some(observed.problem(wanted as usize).map_or_else(|| self.published.borrow().clone(), Err))
    }
}

/// Adds the current numbers of a proxy to `figures`, and its counts since the report `before`.
fn add(figures: &mut ProxyFigures, report: &Report, before: &Report) {
    figures.connections += report.connections;
    figures.moved += report.total.moved.saturating_sub(before.total.moved);
    figures.refused += report.refused.saturating_sub(before.refused);
    for reason in baton_proxy::control::Reason::ALL.iter().map(|reason| reason.name()) {
        let of = |all: &BTreeMap<String, u64>| all.get(reason).copied().unwrap_or_default();
        *figures.closed.entry(reason).or_default() += of(&report.total.closed).saturating_sub(of(&before.total.closed));
        *figures.unmovable.entry(reason).or_default() += of(&report.unmovable);
    }
}

/// Keeps the proxies in the Service, or out of it. A round makes no request while the Service is known to be correct.
async fn publish(context: RouteContext, routing: Routed, result: watch::Sender<Result<(), Problem>>) {
    loop {
        let Some(routing) = routing.borrow().clone() else { return };
        send_if_changed(&result, publish_once(&context, &routing).await);
        sleep(RETRY).await;
    }
}

/// The status reporter writes the Service only while there is a writable primary, so it would leave dead proxies there.
async fn publish_once(context: &RouteContext, routing: &Routing) -> Result<(), Problem> {
    let writer = || {
        let view = context.view.borrow();
        let view = view.as_ref()?;
        view.writer
            .as_ref()
            .filter(|writer| writer.sure || view.recovering.is_none())
            .map(|writer| writer.server.clone())
    };
    let written = routing.change_proxies_if(writer, || context.shared.leads()).await;
    written.map_err(|error| Problem { category: error.category().to_owned(), message: error.to_string() })
}

/// Maintains the objects, the passwords, the condition and the counts in the records.
async fn maintain(
    proxies: &Proxies,
    mut pods: watch::Receiver<Pods>,
    identity: &watch::Sender<Identity>,
    health: watch::Receiver<Option<Result<(), Problem>>>,
) -> Infallible {
    let context = &proxies.0.context;
    let (mut recorded, mut written, mut due) = (Recorded::default(), None, Instant::now());
    let (mut applied, mut applied_generation, mut stored) = (Ok(String::new()), None, None);
    loop {
        let desired = Arc::clone(&context.desired.borrow());
        // A new pod can come from `kubectl rollout restart`, which asks for the newest image.
        if Instant::now() >= due || desired.generation != applied_generation || pods.has_changed().unwrap_or(false) {
            pods.mark_unchanged();
            // Another writer may have changed the condition.
            (written, stored) = (None, None);
            (applied, applied_generation) = (Box::pin(apply(proxies, &desired, identity)).await, desired.generation);
            due = Instant::now() + if applied.is_ok() { RECHECK } else { RETRY };
        }
        let known = health.borrow().clone().map(|health| applied.clone().and_then(|message| health.map(|()| message)));
        let condition = known.or_else(|| applied.clone().err().map(Err));
        let reason = condition.as_ref().and_then(|it| it.as_ref().err()).map(|it| &*it.category);
        context.shared.metrics.proxies.set_problem(&context.key, reason);
        // A recovery writes the same objects by compare-and-swap, and a conflict would delay it.
        if context.view.borrow().as_ref().is_none_or(|view| view.recovering.is_none()) {
            let wanted = Some((condition.clone(), desired.generation));
            let is_due = condition.is_some() && written != wanted;
            if is_due && write_condition(context, condition).await {
                written = wanted;
            }
            recorded.update(proxies).await;
            let lasting = sender::lasting_assignment(proxies);
            if let Some(assignment) = lasting.as_ref().filter(|_| lasting != stored && context.shared.leads()) {
                let objects = Objects { shared: &context.shared, key: &context.key, uid: &desired.uid };
                if let Err(Problem { message, .. }) = Box::pin(objects.store(assignment)).await {
                    tracing::warn!(error = message, "failed to store the primary for new pods of the proxy; retrying");
                }
                stored = lasting;
            }
        }
        sleep(ROUND).await;
    }
}

/// Applies the objects, and reads the passwords. Returns the message of a true condition.
async fn apply(proxies: &Proxies, desired: &Desired, identity: &watch::Sender<Identity>) -> Result<String, Problem> {
    let RouteContext { shared, key, .. } = &proxies.0.context;
    let (Some(proxy), Some(settings)) = (&desired.routes.proxy, &shared.proxies) else { return Ok(String::new()) };
    let objects = Objects { shared, key, uid: &desired.uid };
    identity.send_replace(Some(objects.identity().await?));
    let unreadable = proxies.read_accounts().await;
    let image = objects.ensure(&proxy.settings, &settings.pods).await?;
    unreadable.map_or(Ok(()), |message| Err(Problem { category: "AccountSecretUnusable".to_owned(), message }))?;
    let outdated = format!(
        "; they run the earlier image {image}, until you run kubectl rollout restart deployment/{}",
        proxy_name(&key.name)
    );
    // The numbers change often, so they are read only as often as the objects.
    let forecast = proxies.forecast().map(|forecast| format!("; {forecast}")).unwrap_or_default();
    Ok(format!(
        "the primary Service points to the proxies{}{forecast}",
        if image == settings.pods.image { "" } else { &outdated }
    ))
}

/// Sets the condition, or removes it for `None`. Returns whether that succeeded.
async fn write_condition(context: &RouteContext, condition: Option<Result<String, Problem>>) -> bool {
    let wanted = Vec::from_iter(condition.map(|condition| match condition {
        Ok(message) => DesiredCondition::new(PROXY_READY, Truth::True, "Proxying", &message),
        Err(problem) => DesiredCondition::new(PROXY_READY, Truth::False, &problem.category, &problem.message),
    }));
    let generation = context.desired.borrow().generation;
    let change = |cluster: &StoredCluster| {
        let before = cluster.status.clone().unwrap_or_default();
        let mut conditions = before.conditions.clone();
        let new = conditions::render(&conditions, &wanted, generation, Timestamp::now()).into_iter().next();
        // The place in the list stays, so that an unchanged condition causes no write.
        match (conditions.iter_mut().find(|it| it.type_ == PROXY_READY), new.filter(|_| !wanted.is_empty())) {
            (Some(old), Some(new)) => *old = new,
            (None, new) => conditions.extend(new),
            (Some(_), None) => conditions.retain(|it| it.type_ != PROXY_READY),
        }
        Ok::<_, Infallible>(context.shared.leads().then_some(MysqlClusterStatus { conditions, ..before }))
    };
    let api = stored_cluster::clusters(&context.shared.low_priority_client, &context.key.namespace);
    let written = Box::pin(status::update(&api, &context.key.name, CALL, change)).await.map_err(CallError::from);
    if let Err(error) = &written {
        tracing::warn!(%error, "failed to write the condition of the proxy; retrying");
        sleep(RETRY).await;
    }
    written.is_ok()
}
