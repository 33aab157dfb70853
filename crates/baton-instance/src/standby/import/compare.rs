//! Compares the imported data with the source once, at one GTID position, while the head keeps following.

use std::{convert::Infallible, time::Duration};

use baton_backup::standby::Import;
use baton_core::{instances::protocol::CloneRequest, model::gtid::GtidSet, standby::report::Route};
use baton_import::{Differences, Snapshot};
use baton_mysql::dialect::instance::{
    offline::EXECUTED,
    server::wait_for,
    standby::{START_APPLIER, STOP_APPLIER, apply_until},
};
use jiff::Timestamp;
use tokio::time::sleep;

use super::{
    super::{current, follows, pause, report},
    selection, source,
};
use crate::manager::Manager;

/// Lag below which the comparison starts, in microseconds. The source's snapshot stays open until the head has caught up.
const LAG_US: i64 = 5_000_000;
/// Time for the applier to stop, and to reach the position of the source's snapshot, in seconds.
const ALIGN_S: u64 = 120;
/// Time before a comparison that could not finish is repeated.
const RETRY: Duration = Duration::from_secs(30);
const TOPIC: &str = "comparison";

pub(in super::super) async fn run(manager: &Manager) -> Infallible {
    let mut orders = manager.standby.order.subscribe();
    loop {
        let (order, recent) = (current(&mut orders).await, Timestamp::now().as_microsecond() - LAG_US);
        let is_due = report(manager, |it| {
            it.compared.is_none() && it.route == Some(Route::Replication) && it.current_us >= Some(recent)
        });
        let wanted = order.import.as_ref().filter(|it| it.compares && follows(&order) && is_due);
        let Some((import, login)) = wanted.zip(order.server.as_ref()) else {
            pause(&mut orders, Duration::from_secs(1)).await;
            continue;
        };
        let running = manager.standby.comparison.lock().await;
        let result = tokio::select! {
            result = Box::pin(compare(manager, import, login)) => result,
            _ = orders.wait_for(|new| new.as_ref().is_none_or(|new| !follows(new) || new.import != order.import)) => continue,
        };
        manager
            .warn(TOPIC, result.as_ref().err().map(|why| format!("the comparison with the source is repeated: {why}")));
        match result {
            Ok(found) => report(manager, |it| it.compared = Some(describe(&found, import))),
            Err(_) => {
                drop(running);
                sleep(RETRY).await;
            }
        }
    }
}

fn describe(found: &Differences, import: &Import) -> Result<String, String> {
    let Differences { compared_tables, compared_rows, .. } = found;
    match found.is_empty() {
        true => Ok(format!("{compared_tables} tables with {compared_rows} rows were equal at {:.0}", Timestamp::now())),
        false if !import.skip_gtids.is_empty() => Err(format!(
            "{found}; a transaction of spec.import.skipGtids can be the cause; start again with `kubectl baton recopy`"
        )),
        false => Err(format!(
            "{found}; start again with `kubectl baton recopy`; if these tables have a stored generated column that depends \
             on the time zone, change that first"
        )),
    }
}

async fn compare(manager: &Manager, import: &Import, login: &CloneRequest) -> Result<Differences, String> {
    let (selection, workers) = (selection(import), import.workers);
    // If this ends early, the next round of the follower finds the applier stopped, and starts the channel again.
    let channel = manager.standby.channel.lock().await;
    execute(manager, STOP_APPLIER).await?;
    let theirs = Box::pin(Snapshot::of_source(&source(login)?, &selection, workers)).await.map_err(|it| it.message)?;
    reach(manager, theirs.gtids()).await?;
    let ours = Box::pin(Snapshot::of_local(&manager.current_login(), &selection, workers)).await;
    execute(manager, START_APPLIER).await?;
    drop(channel);
    Box::pin(baton_import::compare(theirs, ours.map_err(|it| it.message)?, |_| {})).await.map_err(|it| it.message)
}

/// Applies exactly up to `gtids`.
async fn reach(manager: &Manager, gtids: &GtidSet) -> Result<(), String> {
    if execute(manager, EXECUTED).await?.parse::<GtidSet>().is_ok_and(|executed| executed.contains(gtids)) {
        return Ok(());
    }
    execute(manager, &apply_until(gtids)).await?;
    if execute(manager, &wait_for(&gtids.to_string(), ALIGN_S)).await? != "0" {
        return Err("the head has not caught up with the source's snapshot".to_owned());
    }
    execute(manager, STOP_APPLIER).await.map(drop)
}

async fn execute(manager: &Manager, statement: &str) -> Result<String, String> {
    let rows = async { manager.connect().await?.rows_within(statement, Duration::from_secs(ALIGN_S + 5)).await };
    Ok(rows.await.map_err(|error| error.message)?.concat().concat())
}
