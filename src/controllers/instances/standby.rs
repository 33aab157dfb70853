//! Implements `spec.standby` and `spec.import` in the operator. Each reconciliation takes one step of
//! [`Side::next`], writes it to `status.standby`, and only then tells the instance managers. The engine reads the status.

mod condition;
mod facts;
pub(super) mod pods;
mod recopy;
pub(super) mod source;
pub(crate) mod stored;
mod watcher;

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use jiff::Timestamp;
use serde_json::json;
use tokio::{sync::mpsc, time::Instant};

use self::{
    condition::Gauge,
    facts::Inputs,
    recopy::Exporter,
    source::{Routes, Source},
    watcher::Watcher,
};
use super::{engine_view::EngineView, failure::Failure, publish, restore, spec::Cluster, steps::Executor};
use crate::{
    backup::standby::{COPY, ORDER, Order},
    controllers::{model, shared::Shared},
    core::{
        instances::{
            protocol,
            state::{Instance, State},
        },
        model::id::ClusterKey,
        report::printable,
        standby::{
            report::Reason,
            side::{Phase, Side},
        },
    },
    k8s::conditions::{self, cut},
    telemetry::event::{
        Event,
        standby::{SideChanged, StandbyObserved},
    },
    v1alpha1::{
        MysqlClusterStatus,
        mysql_cluster::standby::{STANDBY_READY, StandbyStatus},
    },
};

/// Time to the next reconciliation while a change of sides waits for the engine's probes, and otherwise.
const INTERVALS: (Duration, Duration) = (Duration::from_millis(25), Duration::from_secs(2));
/// Time for which the shorter interval applies.
const CHANGE: Duration = Duration::from_secs(10);
/// Interval at which an unchanged order is sent again.
const RESEND: Duration = Duration::from_secs(30);
/// Limits of `status.standby.findings`: their number, and the bytes of each.
const FINDINGS_MAX: usize = 64;
const FINDING_LEN_MAX: usize = 2048;

/// The state of one cluster between reconciliations. None of it is needed to continue after a leader change.
pub(super) struct StandbyController {
    routes: source::Cache,
    gauge: Gauge,
    exporter: Exporter,
    /// The order that each instance has, and the time at which it was sent.
    sent: BTreeMap<u32, (Order, Instant)>,
    watcher: Watcher,
    /// The persisted state.
    side: Option<Side>,
    /// Time since which a change of sides waits for the engine's probes.
    waits_since: Option<Instant>,
}

impl StandbyController {
    /// `due` receives the cluster when a reconciliation should start at once.
    pub(super) fn new(due: mpsc::Sender<ClusterKey>) -> Self {
        let (routes, gauge, exporter, sent) = Default::default();
        Self { routes, gauge, exporter, sent, watcher: Watcher::new(due), side: None, waits_since: None }
    }

    /// Reads the Secrets of the source, unless they have been read recently.
    pub(super) async fn prepare(&mut self, shared: &Shared, cluster: &Cluster) -> Result<(), Failure> {
        Box::pin(self.routes.refresh(shared, cluster)).await
    }

    pub(super) fn routes(&self) -> &Routes {
        &self.routes.routes
    }

    /// Takes the next step, and returns the new `status.standby`. `moved` is the head that the planner asks for.
    pub(super) fn step(
        &mut self,
        cluster: &Cluster,
        state: &State,
        view: Option<&EngineView>,
        moved: Option<String>,
    ) -> Option<StandbyStatus> {
        let inputs = Inputs { cluster, state, view };
        let side = inputs.next_side()?;
        let mut status = stored::render(&side, cluster);
        let opens = side.phase == Phase::Primary && cluster.side().is_some_and(|it| it.phase == Phase::Promoting);
        if opens {
            // The table baton.epoch can have higher epochs than this status, because the other side wrote them.
            status.promoted_in_epoch = cluster.status.epoch.max(inputs.head_report().map(|report| report.epoch));
        } else if matches!(side.phase, Phase::Standby | Phase::Promoting) {
            (status.head, status.promoted_in_epoch) = (moved.or_else(|| inputs.choose_head()), None);
        } else if status.promoted_in_epoch != Some(cluster.status.epoch.unwrap_or_default()) {
            (status.head, status.promoted_in_epoch) = (None, None);
        }
        note_findings(&inputs, &mut status);
        note_comparison(&inputs, &mut status);
        self.exporter.note(&inputs, &mut status);
        recopy::begin(&inputs, &self.exporter, &mut status);
        Some(status)
    }

    /// Adds the state and its condition to the cluster's status.
    pub(super) fn render(
        &mut self,
        inputs: (&Cluster, &State, Option<&EngineView>),
        mut standby: Option<StandbyStatus>,
        status: &mut MysqlClusterStatus,
    ) {
        let (inputs, now) = (Inputs { cluster: inputs.0, state: inputs.1, view: inputs.2 }, Timestamp::now());
        let wanted = match &mut standby {
            Some(standby) => {
                status.epoch = status.epoch.max(standby.promoted_in_epoch.filter(|epoch| *epoch > 0));
                // The next promotion chooses semi-sync replicas for its own head.
                status.semi_sync.take_if(|_| model::is_read_only(standby));
                let problems = (&self.routes.routes, self.exporter.failure());
                Some(self.gauge.describe(&inputs, problems, status.rollout.as_ref(), standby, now))
            }
            None => self.gauge.undecided(&inputs, &self.routes.routes),
        };
        let generation = inputs.cluster.object.metadata.generation;
        let rendered = wanted.map(|it| conditions::render(&status.conditions, &[it], generation, now).swap_remove(0));
        let index = status.conditions.iter().position(|it| it.type_ == STANDBY_READY);
        status.conditions.splice(index.map_or(0..0, |index| index..index + 1), rendered);
        let former = status.standby.take().map(|it| it.id).or(status.former_side_id.take());
        (status.former_side_id, status.standby) = (former.filter(|_| standby.is_none()), standby);
    }

    /// Tells the managers the persisted state, and reports it. A manager that does not respond gets it the next time.
    pub(super) async fn execute(&mut self, executor: &Executor<'_>) {
        let (cluster, shared) = (executor.cluster, executor.shared);
        Box::pin(self.send_orders(executor)).await;
        Box::pin(self.exporter.advance(executor)).await;

        let (side, before) = (cluster.side(), self.side.take());
        if let (Some(side), Some(before)) = (&side, &before)
            && (side.phase, side.term.number) != (before.phase, before.term.number)
        {
            publish::event(shared, cluster, &SideChanged { cluster: &cluster.key, before, side });
        }
        let gauge = &self.gauge;
        StandbyObserved {
            cluster: &cluster.key,
            side: side.as_ref(),
            problem: gauge.problem.map(|reason| reason.to_string()).as_deref(),
            lag_s: gauge.lag_s,
            missing: gauge.missing,
        }
        .emit(&shared.metrics);
        self.side = side;
        self.await_next_step(executor);
    }

    /// Prepares to take the next step of a change of sides without delay.
    fn await_next_step(&mut self, executor: &Executor<'_>) {
        let inputs = Inputs { cluster: executor.cluster, state: executor.state, view: None };
        let (phase, wants_primary) = self.side.as_ref().map(|side| (side.phase, side.wants_primary)).unzip();
        let follows = matches!(phase, Some(Phase::Standby | Phase::Promoting));
        self.watcher.update(executor, follows && wants_primary == Some(true));
        let has_finished = follows && inputs.head_report().is_some_and(|report| report.finished);
        let waits = has_finished || phase == Some(Phase::Demoting) && wants_primary == Some(false);
        self.waits_since = waits.then(|| self.waits_since.unwrap_or_else(Instant::now));
    }

    /// Sends each manager its order, unless it has it. A manager that has restarted has not checked the source.
    async fn send_orders(&mut self, executor: &Executor<'_>) {
        let sent = std::mem::take(&mut self.sent);
        let problem = self.gauge.problem;
        let send = async |instance: &Instance| {
            let order = order(executor, instance, problem).filter(|_| executor.shared.leads())?;
            let is_checked = instance.report.as_ref()?.standby.as_ref()?.checked;
            let known =
                sent.get(&instance.number).filter(|(last, at)| is_checked && *last == order && at.elapsed() < RESEND);
            if let Some((_, at)) = known {
                return Some((instance.number, (order, *at)));
            }
            let result = executor.send(instance.number, ORDER, &order).await;
            result.inspect_err(|error| tracing::debug!(%error, "failed to send the state of the standby")).ok()?;
            Some((instance.number, (order, Instant::now())))
        };
        let all = join_all(executor.state.instances.iter().map(send).collect::<Vec<_>>()).await;
        self.sent = all.into_iter().flatten().collect();
    }

    /// Returns the longest time to the next reconciliation.
    pub(super) fn pause(&self) -> Duration {
        match self.waits_since {
            _ if self.side.is_none() => Duration::MAX,
            Some(since) if since.elapsed() < CHANGE => INTERVALS.0,
            _ => INTERVALS.1,
        }
    }
}

/// Copies the findings of the newest instance that has checked the source. They stay when that instance is gone.
fn note_findings(inputs: &Inputs<'_>, status: &mut StandbyStatus) {
    if let Some(findings) = inputs.reports().filter_map(|report| report.findings.as_ref()).last() {
        let shown = findings.iter().take(FINDINGS_MAX).map(|text| printable::line(cut(text, FINDING_LEN_MAX)));
        status.findings = shown.collect();
        if findings.len() > FINDINGS_MAX {
            status.findings[FINDINGS_MAX - 1] = format!("and {} more findings", findings.len() + 1 - FINDINGS_MAX);
        }
    }
}

/// Adds the head's comparison of an import to the status, or removes one that is outdated.
fn note_comparison(inputs: &Inputs<'_>, status: &mut StandbyStatus) {
    let Some(Source::Import(spec)) = &inputs.cluster.source else { return };
    let Some(before) = inputs.cluster.side().filter(|side| side.phase != Phase::Primary) else { return };
    // Replication skips a whole statement that names a skipped table, such as a RENAME TABLE into a copied database.
    let is_requested = before.phase == Phase::Standby && spec.promote && !spec.skip_databases.is_empty();
    let hash = Some(crate::controllers::model::digest(&json!([spec.skip_databases, spec.skip_gtids])));
    if is_requested || status.skip_hash != hash {
        (status.compared, status.skip_hash) = (None, hash);
    } else if status.compared.is_none() {
        status.compared = inputs.head_report().and_then(|report| report.compared.clone()?.ok());
    }
}

/// Returns the order for an instance, or `None` if its manager needs none.
fn order(executor: &Executor<'_>, instance: &Instance, problem: Option<Reason>) -> Option<Order> {
    let (cluster, report) = (executor.cluster, instance.report.as_ref()?);
    let (own, side) = (report.standby.as_ref()?, cluster.side().map(|side| side.with_obstacle(problem)));
    if cluster.source.is_none() && side.is_none() {
        let waits = own.stored.is_some() || report.has_data && report.phase == protocol::Phase::Preparing;
        return waits.then(|| Order { may_start: true, ..Order::default() });
    }
    if side.is_none() && !report.has_data && executor.routes.problem.is_some() {
        // With only some of the routes, the manager could report that a source does not exist.
        return None;
    }
    let is_head = match cluster.status.standby.as_ref().filter(|it| model::is_read_only(it)) {
        Some(status) => status.head == Some(executor.state.name_of(instance)),
        None => instance.is_primary(),
    };
    // The state in this order is based on that check.
    let may_start = side.is_some() && (own.checked || executor.state.is_serving());
    let accounts = executor.accounts.map(super::accounts::Generated::wanted).unwrap_or_default();
    Some(Order { side, is_head, may_start, accounts, ..executor.routes.order(cluster) })
}

/// Asks an instance to copy the source, if the cluster is to be a copy. Returns whether it is.
pub(super) async fn copy(executor: &Executor<'_>, instance: &Instance) -> Result<bool, Failure> {
    if executor.cluster.side().is_none_or(|side| side.phase != Phase::Copying) {
        return Ok(false);
    }
    if let Some(order) = order(executor, instance, None).filter(|it| it.repository.is_some() || it.server.is_some()) {
        let own_backups = Box::pin(restore::own_backups(executor)).await?;
        executor.send(instance.number, COPY, &Order { own_backups, ..order }).await?;
    }
    Ok(true)
}
