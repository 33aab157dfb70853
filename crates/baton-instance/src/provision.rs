//! Fills an empty volume, by a bootstrap, a restore or a clone. The operator decides which.

use std::{path::PathBuf, time::Duration};

use backon::{BackoffBuilder, ExponentialBuilder};
use baton_backup::protocol::RestoreOrder;
use baton_core::instances::{
    cause::Problem,
    protocol::{Accounts, CloneProgress, CloneRequest, Initialize, Phase},
    settings::Config,
};
use baton_mysql::{
    dialect::{instance::server::UNLOGGED_SESSION, promotion},
    local::SqlError,
};
use tokio::{sync::oneshot, time::sleep};

use super::{
    accounts, clone,
    files::{self, Volume},
    init_sql,
    manager::Manager,
    options,
    restore::{Outcome, Restorer},
    scratch::Scratch,
    standby, time_zones,
};

/// Longest delay after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The delays after consecutive failures.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_secs(2)).with_max_delay(PAUSE_MAX).without_max_times();

pub(super) const CLONE: clone::Limits =
    clone::Limits { size_field: "spec.instances.storage.size", rate_mib: 0, balanced: false };

/// The operator's decision about an empty volume.
#[derive(Debug)]
pub(super) enum Order {
    Bootstrap(Initialize),
    Restore(Box<RestoreOrder>),
    Clone(CloneRequest),
    /// Copy the source of a standby.
    Copy(Box<baton_backup::standby::Order>),
}

/// Passes an order to [`create_data`]. Returns `false` unless the manager is waiting for one.
pub(super) fn submit(manager: &Manager, order: Order) -> bool {
    let (phase, clone) = match &order {
        Order::Bootstrap(_) | Order::Restore(_) | Order::Copy(_) => (Phase::Bootstrapping, None),
        Order::Clone(request) => (Phase::Cloning, Some(CloneProgress { donor: request.donor.clone(), percent: 0 })),
    };
    manager.update(|state| {
        let accepted = state.waiting.take().is_some_and(|waiting| waiting.send(order).is_ok());
        if accepted {
            (state.report.phase, state.report.clone) = (phase, clone);
        }
        accepted
    })
}

/// Executes the operator's orders until the volume has a data directory.
pub(super) async fn create_data(manager: &Manager) {
    let (mut scratch, mut ordered, mut backoff) = (None, false, BACKOFF.build());
    let mut restorer = Restorer::default();
    while let Err(problem) = attempt(manager, &mut scratch, &mut ordered, &mut restorer).await {
        manager.progress.clear();
        // The `fsync` after the rename can fail. The data directory then exists, and must not be created again.
        if manager.settings.volume().has_data() {
            tracing::warn!(error = problem.message, "failed to flush the name of the new data directory");
            break;
        }
        manager.fail(problem);
        pause(manager, backoff.next().unwrap_or(PAUSE_MAX)).await;
    }
    manager.progress.clear();
    manager.update(|state| {
        let report = &mut state.report;
        (report.phase, report.has_data, report.problem, report.clone) = (Phase::Starting, true, None, None);
    });
}

/// Waits for `time`, until the volume has grown, because the last attempt may have run out of space, or until a standby
/// has another source.
async fn pause(manager: &Manager, time: Duration) {
    let size = || manager.settings.volume().space().map_or(0, |space| space.total >> 24);
    let (before, source) = (size(), standby::source_of(manager));
    for _ in 0..time.as_secs() {
        if size() > before || standby::source_of(manager) != source {
            break;
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Waits for one order and executes it. `kept` holds the scratch server of the last attempt, which is used again if it
/// is unchanged. `ordered` is set when the first order arrives.
async fn attempt(
    manager: &Manager,
    kept: &mut Option<Scratch>,
    ordered: &mut bool,
    restorer: &mut Restorer,
) -> Result<(), Problem> {
    let options = options::for_new_data(&options::merge(&Config::new(), &manager.effective_config()));
    if let Some(mut changed) = kept.take_if(|it| it.options != options || !it.process.is_running()) {
        changed.process.kill().await;
    }
    let scratch = match kept.take() {
        Some(scratch) => kept.insert(scratch),
        None => kept.insert(Scratch::start(&manager.settings, options).await?),
    };
    let (sender, receiver) = oneshot::channel();
    manager.update(|state| {
        (state.report.phase, state.waiting) = (Phase::Waiting, Some(sender));
        // The problem of a failed order stays until an order succeeds. Before the first order, a problem came from the
        // scratch server, which now runs.
        state.report.problem.take_if(|_| !*ordered);
    });
    let order = tokio::select! {
        Ok(order) = receiver => order,
        exit = scratch.process.exited() => return Err(scratch.process.problem(&exit.describe("mysqld crashed"))),
    };
    *ordered = true;
    let volume = manager.settings.volume();
    match order {
        Order::Bootstrap(request) => Box::pin(create_empty(manager, scratch, &request)).await,
        Order::Restore(order) => match Box::pin(restorer.run(manager, scratch, &order)).await? {
            Some(outcome) => publish_restored(manager, outcome).await,
            None => {
                let scripts = order.automatic.map(|it| it.scripts).unwrap_or_default();
                Box::pin(create_empty(manager, scratch, &Initialize { accounts: order.request.accounts, scripts }))
                    .await
            }
        },
        Order::Copy(order) => {
            let inherited = Box::pin(standby::copy::run(manager, scratch, restorer, &order)).await?;
            publish(manager, volume.partial_clone(), Some(inherited)).await
        }
        Order::Clone(request) => match Box::pin(clone::run(manager, scratch, &request, CLONE)).await {
            Ok(inherited) => {
                scratch.process.kill().await;
                publish(manager, volume.partial_clone(), Some(inherited)).await
            }
            Err(clone::Failure { problem, .. }) => {
                let partial = volume.partial_clone();
                if let Err(error) = files::blocking(move || files::remove(&partial)).await {
                    tracing::warn!(%error, "failed to delete a partial clone");
                    scratch.process.kill().await;
                }
                Err(problem)
            }
        },
    }
}

async fn create_empty(manager: &Manager, scratch: &mut Scratch, request: &Initialize) -> Result<(), Problem> {
    if let Err(error) = bootstrap(manager, scratch, &request.accounts).await {
        scratch.process.kill().await;
        return Err(scratch.process.problem(&format!("failed to create the first server: {error}")));
    }
    scratch.shut_down().await?;
    if !request.scripts.is_empty() {
        Box::pin(init_sql::run(manager, &request.scripts)).await?;
    }
    publish(manager, manager.settings.volume().scratch(), None).await
}

async fn publish_restored(manager: &Manager, Outcome { inherited, restored, notes }: Outcome) -> Result<(), Problem> {
    let (root, persisted) = (manager.settings.volume.clone(), (restored.clone(), notes.clone()));
    let persist = move || {
        files::write_json(&Volume(&root).restored(), &persisted.0)?;
        files::write_json(&Volume(&root).restore_notes(), &persisted.1)
    };
    files::blocking(persist).await.map_err(files::problem)?;
    publish(manager, manager.settings.volume().partial_clone(), Some(inherited)).await?;
    manager.update(|state| (state.report.restored, state.report.restore_notes) = (Some(restored), notes));
    Ok(())
}

/// Turns the scratch server into the first server of a cluster.
async fn bootstrap(manager: &Manager, scratch: &Scratch, request: &Accounts) -> Result<(), SqlError> {
    let mut unlogged = scratch.connect().await?;
    unlogged.execute(UNLOGGED_SESSION).await?;
    accounts::apply(&mut unlogged, request).await?;
    time_zones::load(&manager.settings.image, &mut unlogged).await?;
    // These statements are logged, so that the GTID set identifies the cluster's data from the start.
    scratch.connect().await?.execute(&promotion::create_epoch_table().join("; ")).await
}

/// Flushes the directory `new` and makes it the data directory. `inherited` is set for a clone or a restore.
async fn publish(manager: &Manager, new: PathBuf, inherited: Option<Config>) -> Result<(), Problem> {
    let (root, persisted) = (manager.settings.volume.clone(), inherited.clone());
    let publish = move || {
        let volume = Volume(&root);
        if let Some(inherited) = persisted {
            files::remove(&volume.scratch())?;
            files::write(&volume.reset_marker(), "")?;
            files::write_json(&volume.inherited(), &inherited)?;
        }
        files::sync_tree(&new)?;
        files::rename(&new, &volume.data())
    };
    files::blocking(publish).await.map_err(files::problem)?;
    manager.update(|state| state.report.inherited = inherited.unwrap_or_default());
    Ok(())
}
