//! Publishes the cluster's state on the server, for the archiver and the other side. A user variable needs no
//! transaction, and can be set on a read-only server.

use std::{convert::Infallible, time::Duration};

use baton_backup::standby::Signal;
use baton_mysql::{
    dialect::instance::standby::set_signal,
    local::{KeptSession, Sql},
};

use super::{super::manager::Manager, current, follows, pause, report};

/// Interval at which the signal is set again. A fence ends the session that holds it.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(manager: &Manager) -> Infallible {
    let (mut orders, session) = (manager.standby.order.subscribe(), KeptSession::default());
    loop {
        let order = current(&mut orders).await;
        let (is_standby_head, current_us) = (follows(&order), report(manager, |it| it.current_us));
        let other_gtids = report(manager, |it| Some(it.source.as_ref()?.gtids.clone()));
        let signal = order.side.map(|side| Signal { side, is_standby_head, current_us, other_gtids });
        let statement = set_signal(&serde_json::json!(signal).to_string());
        let login = manager.current_login();
        let set = session.run(&login, |sql: &mut Sql| {
            let statement = statement.clone();
            Box::pin(async move { sql.execute(&statement).await })
        });
        if let Err(error) = set.await {
            tracing::debug!(%error, "failed to publish the state of the cluster");
        }
        pause(&mut orders, INTERVAL).await;
    }
}
