//! Checks for safety rules that a real MySQL server enforces itself, regardless of which operator sends the statement.

use baton::{
    core::{
        maintain::rebuild::Plan,
        model::{gtid::GtidSet, time::Mono},
    },
    mysql::{clone::Cloner, dialect::promotion},
    testing::{
        series::Series,
        servers::Account,
        topology::{Options, Topology},
    },
};
use mysql_async::prelude::Queryable;
use tokio::runtime::Runtime;

use super::setup::{clock, options};

/// Timeout for the rebuild attempt, in milliseconds.
const BUDGET_MS: u64 = 10_000;

async fn primary() -> Topology {
    Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap()
}

/// Checks that a server stays read-only if the leader pauses past the deadline of its promotion lock and then tries to
/// make it writable. Another replica could be the leader by then.
pub fn expired_promotion_lock_keeps_read_only() -> bool {
    Runtime::new().unwrap().block_on(async {
        let topology = primary().await;
        let server = &topology.servers[0];
        server.query("SET GLOBAL read_only = ON").await.unwrap();
        let mut session = server.connect(Account::Baton).await.unwrap();
        let (deadline, unfence) = (promotion::set_deadline(100), promotion::unfence(Series::Mysql97.version()));
        for text in [promotion::MARK_NOW, deadline.as_str(), "DO SLEEP(0.2)", unfence.as_str()] {
            session.query_drop(text).await.unwrap();
        }
        server.value("SELECT @@global.read_only").await.unwrap() == "1"
    })
}

/// Checks that a rebuild leaves a server untouched if its UUID is not the planned one, as when another server has taken
/// over the address and is serving clients.
pub fn rebuild_rejects_a_different_server() -> bool {
    Runtime::new().unwrap().block_on(async {
        let topology = primary().await;
        let server = &topology.servers[0];
        let plan = Plan {
            recipient: server.addr().clone(),
            uuid: "another".to_owned(),
            extra: GtidSet::default(),
            allowed: GtidSet::default(),
            donor: server.addr().clone(),
            note: String::new(),
        };
        let cloner = Cloner::connect(server.addr(), &options(), &clock()).await.unwrap();
        let result = cloner.overwrite(&plan, &options(), Mono(u64::MAX), BUDGET_MS).await;
        assert!(result.is_err(), "a server cannot be its own donor");
        // A rebuild sets `offline_mode` first and discards data last, so this shows whether it began at all.
        server.value("SELECT @@global.offline_mode").await.unwrap() == "0"
    })
}
