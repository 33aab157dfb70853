//! Tests that creating and reading the epoch table are retried soon after a failed attempt.

use std::{sync::Arc, time::Duration};

use baton::{
    core::model::id::Epoch,
    mysql::epochs,
    testing::{
        series::Series,
        topology::{Options, Topology},
    },
};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::setup::options;

#[tokio::test]
async fn one_slow_connection_does_not_delay_the_table_for_a_minute() {
    let mut topology = Topology::start(&Options { durable: false, ..Options::new(Series::Mysql57, 0) }).await.unwrap();
    let server = &mut topology.servers[0];
    let (_sender, options) = watch::channel(Arc::new(options()));
    let connect = Duration::from_millis(options.borrow().connect_ms);
    server.freeze().unwrap();
    let prepare = tokio::spawn(epochs::prepare(server.addr().clone(), options.clone()));
    let read = tokio::spawn(epochs::read(server.addr().clone(), options, watch::channel(Epoch(0)).0));
    sleep(connect + Duration::from_millis(300)).await;
    server.thaw().unwrap();
    timeout(Duration::from_secs(45), futures::future::try_join(prepare, read)).await.unwrap().unwrap();
    assert_eq!(server.value("SELECT COUNT(*) FROM baton.epoch").await.unwrap(), "0");
}
