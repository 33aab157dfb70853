//! The gate's test with the other pairs of release series.

use baton::testing::series::Series::{Mysql57, Mysql80, Mysql84, Mysql97};

use super::copy_is_exact_and_replication_continues_it as run;

#[tokio::test(flavor = "multi_thread")]
async fn from_57_to_80() {
    run(Mysql57, Mysql80).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_84_to_84() {
    run(Mysql84, Mysql84).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn from_84_to_97() {
    run(Mysql84, Mysql97).await;
}
