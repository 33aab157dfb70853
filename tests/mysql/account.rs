//! Tests that a former primary replicates with an account read from a replica when the Secret has no replication
//! account.

use baton::{
    core::model::{
        action::{Action, ActionError},
        observation::ProbeResult,
        version::Flavor,
    },
    engine::ports::Servers,
    mysql::{
        options::{Options as Reach, Tls, TlsMode},
        session::{ConnectionHints, Session},
        watch::ProbeSchedule,
    },
    on_series,
    testing::{
        series::Series,
        servers::Server,
        topology::{Options, Topology},
    },
};

use super::{
    documented::statements,
    probes::{Watched, pace},
    setup::{account, options},
};

/// Watches a replica without a replication account in the Secret, until Baton has read the replica's account and logged
/// in with it. Only MySQL shows the account, and Baton reads it only over TLS. Otherwise Baton must report none.
pub(crate) async fn check_discovered_account(series: Series, replica: &Server) {
    let session =
        Session::connect(replica.addr(), &options(), &ConnectionHints::default(), "baton/act", 5000).await.unwrap();
    let mut watched = watch_without_account(replica);
    if series.version().flavor == Flavor::MySql && session.tls {
        let has_logged_in = |look: &ProbeResult| look.as_ref().is_ok_and(|seen| !seen.setup.logins.is_empty());
        let login = watched.until(has_logged_in).await.0.unwrap().setup.logins[0].clone();
        assert_eq!((login.user.as_str(), login.refusal), ("repl", None), "{series:?}");
    } else {
        watched.until(lacks_account(true)).await.0.unwrap();
    }
}

fn watch_without_account(server: &Server) -> Watched {
    Watched::start(server.addr(), Reach { replication: None, ..options() }, ProbeSchedule { held: false, ..pace(100) })
}

async fn replication_account_is_read_from_a_mysql_replica(series: Series) {
    let topology = Topology::start(&Options::new(series, 1)).await.unwrap();
    // The primary has no replication channel.
    watch_without_account(&topology.servers[0]).until(lacks_account(true)).await.0.unwrap();
    check_discovered_account(series, &topology.servers[1]).await;
}

on_series! {
    replication_account_is_read_from_a_mysql_replica: Mysql56 Mysql57 Mysql80 Mysql84 Mysql97 MariaDb1011;
}

/// Returns a predicate that matches probes whose `no_account` flag equals `wanted`.
fn lacks_account(wanted: bool) -> impl Fn(&ProbeResult) -> bool {
    move |look| look.as_ref().is_ok_and(|seen| seen.no_account == wanted)
}

/// Baton can read the account only with the documented privilege, and only over TLS.
#[tokio::test]
async fn former_primary_replicates_with_account_read_from_its_replica() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 1)).await.unwrap();
    let [primary, replica] = &topology.servers[..] else { panic!("two servers") };
    let (reading, others): (Vec<_>, Vec<_>) =
        statements(Series::Mysql97).into_iter().partition(|statement| statement.contains("slave_master_info"));
    for statement in others {
        primary.query(&statement).await.unwrap();
    }
    topology.caught_up(replica, primary).await.unwrap();
    let reach = Reach { operator: account("least"), replication: None, ..options() };
    let as_replica = || ProbeSchedule { held: false, ..pace(100) };
    let mut watched = Watched::start(replica.addr(), reach.clone(), as_replica());
    watched.until(lacks_account(true)).await.0.unwrap();
    let repoint = Action::Repoint { source: replica.addr().clone(), semi_sync: None };
    let refused = watched.servers.act(primary.addr(), repoint.clone(), 5000).await;
    assert!(matches!(refused, Err(ActionError::Precondition { .. })), "{refused:?}");

    for statement in reading {
        primary.query(&statement).await.unwrap();
    }
    watched.until(lacks_account(false)).await.0.unwrap();
    let tls = Tls::new(TlsMode::Disabled, None, None, std::collections::BTreeMap::new());
    let mut plain = Watched::start(replica.addr(), Reach { tls, ..reach }, as_replica());
    plain.until(lacks_account(true)).await.0.unwrap();

    watched.servers.act(replica.addr(), Action::ForgetSource, 5000).await.unwrap();
    watched.servers.act(primary.addr(), repoint, 5000).await.unwrap();
    topology.replicating(primary).await.unwrap();
}
