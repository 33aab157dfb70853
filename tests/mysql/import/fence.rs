//! The head starts no channel during a fence, whose `KILL` could deadlock the server.

use std::time::Duration;

use baton::testing::{
    series::Series::{Mysql80, Mysql84},
    wait::{equal, until},
};
use tokio::time::sleep;

use super::{lab::imitate_rds, manager::Importer};

const CHANNELS: &str = "SELECT COUNT(*) FROM performance_schema.replication_connection_status";
/// Ten rounds of the head.
const ROUNDS: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread")]
async fn channel_starts_only_after_the_fence() {
    let mut import = Importer::start(Mysql80, Mysql84, &[]).await;
    imitate_rds(&import.source).await;
    import.source.query("CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY)").await.unwrap();
    import.copy().await;
    let pod = &import.pod;
    let insert = async || import.source.query("INSERT INTO app.t VALUES ()").await.unwrap();
    let arrives = async |rows: &str| {
        until("the row", async || equal(&pod.sql("SELECT COUNT(*) FROM app.t").await, rows)).await;
    };
    insert().await;
    arrives("1").await;

    for (variable, rows) in [("offline_mode", "2"), ("rpl_semi_sync_source_enabled", "3")] {
        // The manager replaces a channel that has stopped.
        pod.sql(&format!("SET GLOBAL {variable} = ON; STOP REPLICA")).await;
        until("the removal of the channel", async || equal(&pod.sql(CHANNELS).await, "0")).await;
        insert().await;
        sleep(ROUNDS).await;
        assert_eq!(pod.sql(CHANNELS).await, "0", "{variable}");

        pod.sql(&format!("SET GLOBAL {variable} = OFF")).await;
        arrives(rows).await;
    }
}
