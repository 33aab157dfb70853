//! Follows the source of a cluster with `spec.standby` or `spec.import`, as the operator's [`Order`] says.
//!
//! `source` reads the source, `continuity` checks its binary log, and `signal` publishes this cluster's state.
//! `outage` measures how long the instance has not served. On the head, `follow` feeds the server through `channel`,
//! from a server or from `archive`, until `promotion` is complete. `copy` creates the first server. `import` implements
//! the steps that are specific to an import. The decisions are in `core::standby`.

mod archive;
mod channel;
mod continuity;
pub(super) mod copy;
mod follow;
mod import;
mod local;
mod outage;
mod promotion;
mod signal;
pub(super) mod source;
mod witness;

use std::{convert::Infallible, io, time::Duration};

use baton_backup::standby::Order;
use baton_core::{
    model::gtid::GtidSet,
    standby::{
        report::{Progress, Report},
        side::{Phase, Side},
    },
};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep, timeout},
};

use super::{
    files::{self, Volume},
    manager::Manager,
};

/// Longest time for which a request for the progress stays open, and the interval at which it is checked.
const PROGRESS_WAIT: (Duration, Duration) = (Duration::from_secs(5), Duration::from_millis(10));

/// The state that the tasks share.
#[derive(Debug, Default)]
pub(super) struct Standby {
    /// The last order, or `None` before the first.
    order: watch::Sender<Option<Order>>,
    seen: watch::Sender<source::Seen>,
    /// Lock for storing and accepting an order.
    accepting: Mutex<()>,
    /// Lock for starting and stopping the channel.
    channel: Mutex<()>,
    /// Lock that a running comparison of an import holds.
    comparison: Mutex<()>,
    /// The last copy of an import, if another attempt would fail in the same way.
    hopeless: Mutex<Option<import::Failure>>,
}

/// The content of [`Volume::standby`].
#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    side: Side,
    /// Transactions of this server, by which a source is recognized before the server has started.
    gtids: GtidSet,
}

/// Returns the report of a manager that has just started.
pub(super) fn load(volume: Volume<'_>) -> io::Result<Report> {
    let stored: Option<Stored> = files::read_json(&volume.standby())?;
    let (stored, executed) = stored.map(|it| (it.side, it.gtids)).unzip();
    let long_outage = stored.is_some() && outage::is_long(volume.0);
    Ok(Report { stored, long_outage, executed: executed.unwrap_or_default(), may_commit: true, ..Report::default() })
}

/// Reads or changes the standby's part of the report.
fn report<T>(manager: &Manager, change: impl FnOnce(&mut Report) -> T) -> T {
    manager.update(|state| change(state.report.standby.get_or_insert_default()))
}

/// Stores the cluster's state on the volume, and then passes the order to the tasks.
pub(super) async fn accept(manager: &Manager, order: Order) -> io::Result<()> {
    let _alone = manager.standby.accepting.lock().await;
    let (before, gtids) = report(manager, |it| (it.stored.clone(), it.executed.clone()));
    let is_first = manager.standby.order.borrow().as_ref().is_none_or(|last| last.is_head != order.is_head);
    if let Some(side) = order.side.clone().filter(|side| is_first || before.as_ref() != Some(side)) {
        let (path, stored) = (manager.settings.volume().standby(), Stored { side: side.clone(), gtids });
        files::blocking(move || files::write_json(&path, &stored)).await?;
        let has_new_role = before.as_ref().is_none_or(|it| (it.phase, &it.term) != (side.phase, &side.term));
        // After a start, the first order only brings an instance up to date, and can be as old as the outage.
        let is_news = before.is_none() || manager.standby.order.borrow().is_some();
        if has_new_role && is_news && side.phase != Phase::Demoting {
            outage::end(manager).await;
        }
        report(manager, |it| (it.stored, it.finished) = (Some(side), false));
    }
    if order.side.is_none() && order.may_start && before.is_some() {
        // The spec no longer has a source.
        let path = manager.settings.volume().standby();
        files::blocking(move || files::remove(&path)).await?;
        report(manager, |it| it.stored = None);
    }
    if manager.standby.order.borrow().as_ref().is_some_and(|last| last.import != order.import) {
        // The operator has stored the comparison, or it is outdated.
        report(manager, |it| (it.compared, it.finished) = (None, false));
    }
    // The credentials of a running copy can expire before it ends.
    if let Some((running, archive)) = manager.update(|state| state.repository.clone()).zip(order.repository.as_ref())
        && let Err(error) = running.renew(&archive.settings)
    {
        tracing::debug!(%error, "failed to renew the credentials of the copy");
    }
    manager.standby.order.send_if_modified(|last| last.replace(order.clone()) != Some(order));
    Ok(())
}

/// Returns the progress as soon as it differs from `known`.
pub(super) async fn next_progress(manager: &Manager, known: &Progress) -> Progress {
    let began = Instant::now();
    loop {
        let progress = report(manager, |it| it.progress());
        if progress != *known || began.elapsed() >= PROGRESS_WAIT.0 {
            return progress;
        }
        sleep(PROGRESS_WAIT.1).await;
    }
}

/// Delays the first start of a server that may have been a primary, until the operator has checked whether the other
/// side has replaced it. Otherwise it would be writable for a moment. The wait has no deadline, because the engine of a
/// returning operator would make a running server writable before that check.
pub(super) async fn wait_for_start(manager: &Manager) {
    let was_standby = report(manager, |it| it.stored.as_ref().is_some_and(|side| side.phase == Phase::Standby));
    if manager.settings.has_source && !was_standby {
        let mut orders = manager.standby.order.subscribe();
        tracing::info!("waiting for the operator to check the source before mysqld starts");
        drop(orders.wait_for(|order| order.as_ref().is_some_and(|it| it.may_start)).await);
    }
}

/// Runs the tasks that need the server.
pub(super) async fn serve(manager: &Manager) -> Infallible {
    tokio::select! {
        never = signal::run(manager) => never,
        never = Box::pin(import::compare(manager)) => never,
        never = Box::pin(follow::run(manager)) => never,
    }
}

/// Checks whether the server is the head of a standby, which serves reads although it may have no channel.
pub(super) fn is_head(manager: &Manager) -> bool {
    manager.standby.order.borrow().as_ref().is_some_and(follows)
}

/// Returns the part of the last order that names the source.
pub(super) fn source_of(manager: &Manager) -> Option<Order> {
    let order = manager.standby.order.borrow().clone()?;
    Some(Order { repository: order.repository, server: order.server, import: order.import, ..Order::default() })
}

/// Checks whether an order makes the server follow the source.
fn follows(order: &Order) -> bool {
    order.is_head && matches!(phase(order), Some(Phase::Standby | Phase::Promoting))
}

fn phase(order: &Order) -> Option<Phase> {
    order.side.as_ref().map(|side| side.phase)
}

/// Returns the current order, after waiting for the first.
async fn current(orders: &mut watch::Receiver<Option<Order>>) -> Order {
    let order = orders.wait_for(Option::is_some).await.ok().and_then(|order| order.clone());
    order.unwrap_or_default()
}

/// Waits for `time`, or for a new order.
async fn pause(orders: &mut watch::Receiver<Option<Order>>, time: Duration) {
    drop(timeout(time, orders.changed()).await);
}
