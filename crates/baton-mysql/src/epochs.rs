//! Creates and reads the table `baton.epoch` while the cluster is healthy. A failover that has to create the table
//! makes clients wait for two extra commits.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    canary::{query_number, writable},
    dialect::promotion,
    error::SessionError,
    options::Options,
    session::{ConnectionHints, Session},
};
use baton_core::model::id::{Epoch, ServerAddr};

/// Pause after the first failed attempt. It doubles up to [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// Timeout of each statement that creates the epoch table.
const STATEMENT: Duration = Duration::from_secs(2);

/// Creates the epoch table on a primary that lacks it, and retries until the table exists. It creates nothing on
/// versions without `super_read_only`.
pub async fn prepare(addr: ServerAddr, options: watch::Receiver<Arc<Options>>) {
    let (known, mut pause) = (ConnectionHints::default(), RETRY_FIRST);
    loop {
        let current = options.borrow().clone();
        match Box::pin(create_table(&addr, &current, &known)).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::debug!(server = %addr, %error, "failed to create table baton.epoch; retrying"),
        }
        sleep(pause).await;
        pause = RETRY_MAX.min(pause * 2);
    }
}

/// Reads the highest epoch stored on a primary and publishes it once, retrying until the read succeeds. A
/// `MysqlCluster` that was deleted and recreated would otherwise start again at the first epoch, which the servers
/// would reject.
pub async fn read(addr: ServerAddr, options: watch::Receiver<Arc<Options>>, newest: watch::Sender<Epoch>) {
    let (known, mut pause) = (ConnectionHints::default(), RETRY_FIRST);
    loop {
        let current = options.borrow().clone();
        match Box::pin(read_newest(&addr, &current, &known)).await {
            Ok(epoch) => {
                newest.send_if_modified(|known| {
                    let newer = *known < epoch;
                    *known = epoch.max(*known);
                    newer
                });
                return;
            }
            Err(error) => tracing::debug!(server = %addr, %error, "failed to read table baton.epoch; retrying"),
        }
        sleep(pause).await;
        pause = RETRY_MAX.min(pause * 2);
    }
}

async fn read_newest(addr: &ServerAddr, options: &Options, known: &ConnectionHints) -> Result<Epoch, SessionError> {
    let mut session = Session::connect(addr, options, known, "baton/epochs", options.connect_ms).await?;
    let mut newest = None;
    if query_number(&mut session, promotion::EPOCH_TABLE).await? == Some(1) {
        newest = query_number(&mut session, promotion::EPOCH_NEWEST).await?;
    }
    session.close().await;
    Ok(Epoch(newest.unwrap_or_default()))
}

/// Makes one attempt to create the epoch table. Returns whether no further attempt is needed.
async fn create_table(addr: &ServerAddr, options: &Options, known: &ConnectionHints) -> Result<bool, SessionError> {
    let mut session = Session::connect(addr, options, known, "baton/epochs", options.connect_ms).await?;
    if !session.version.has_super_read_only() {
        // Without `super_read_only`, Baton's account could write to a primary that has just been replaced, so the table
        // is not created in advance.
        return Ok(true);
    }
    // A stalled commit keeps the named lock, so a second attempt cannot pile up behind it.
    let mut exists = query_number(&mut session, promotion::EPOCH_TABLE).await? == Some(1);
    if !exists && query_number(&mut session, promotion::EPOCH_TABLE_LOCK).await? == Some(1) {
        for text in promotion::create_epoch_table() {
            let until = Instant::now() + STATEMENT;
            if !writable(&mut session).await? {
                return Ok(false);
            }
            session.change("the creation of table baton.epoch", text, until).await?;
        }
        exists = true;
        tracing::info!(server = %addr, "created table baton.epoch, in which failovers record their epoch");
    }
    session.close().await;
    Ok(exists)
}
