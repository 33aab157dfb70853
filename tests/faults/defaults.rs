//! Faults on asynchronous servers with a manifest that names only servers, credentials and a Service. No confirmed write
//! may be lost, and no replica may block writes or a failover.

use std::time::Duration;

use anyhow::{Context, ensure};
use baton::testing::{series::Series, servers::Account};
use mysql_async::prelude::Queryable;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    invariants::{Expect, Report, is_writable},
    scenario::{Scenario, scenario},
    switchovers::ended,
    testbed::{SHOP, Setup, TIMEOUT, Testbed},
};

const NONE: (usize, usize) = (0, 0);
/// Time for which clients keep trying the old primary.
const STUCK: Duration = Duration::from_secs(3);

pub fn scenarios() -> Vec<Scenario> {
    let of = |series, replicas| Setup { series, replicas, ..Setup::untouched() };
    let pair = || Setup { replicas: 1, ..Setup::untouched() };
    let cut = "the primary is cut off together with its clients: it confirms nothing";
    let xa = "an XA transaction is open or prepared: the switchover fails until it ends";
    let grant = "the last replica hangs, and a GRANT waits for it";
    let as_found = || Setup { spec: json!({ "durability": { "mode": "AsFound" } }), ..Setup::untouched() };
    vec![
        scenario("D01", 90, cut, |name| cut_off(name, Setup::untouched())),
        scenario("D01-5.7", 90, cut, move |name| cut_off(name, of(Series::Mysql57, 1))),
        scenario("D01-mariadb", 90, cut, move |name| cut_off(name, of(Series::MariaDb1011, 2))),
        scenario("D02", 120, "one replica is delayed and one stopped: no promotion", |name| {
            stopped_replica(name, Setup::untouched())
        }),
        scenario("D02-as-found", 120, "like D02, with AsFound", move |name| stopped_replica(name, as_found())),
        scenario("D03", 90, "the old primary boots without read_only among its options", |name| {
            boots_writable(name, Setup::untouched())
        }),
        scenario("D03-no-schema", 90, "like D03, with performance_schema = OFF", |name| {
            let mut setup = Setup::untouched();
            setup.more.push("--performance-schema=OFF");
            boots_writable(name, setup)
        }),
        scenario("D03-grant", 120, "Baton may not persist it: no protection until it may", lacks_grant),
        scenario("D04", 120, "the spec forgets the old primary: it is fenced", |name| unlisted(name, false)),
        scenario("D04-maintenance", 120, "it is under maintenance: it is fenced", |name| unlisted(name, true)),
        scenario("D05", 90, "an account bypasses read_only on MariaDB: the switchover is refused", administrator),
        scenario("D05-event", 90, "so does a scheduled event: it is refused until Baton may disable that", event),
        scenario("D05-xa", 90, xa, |name| open_xa(name, Setup::untouched(), true)),
        scenario("D05-xa-5.7", 90, xa, move |name| open_xa(name, of(Series::Mysql57, 2), false)),
        scenario("D05-xa-mariadb", 90, xa, move |name| open_xa(name, of(Series::MariaDb1011, 2), false)),
        scenario("D06", 90, "semi-sync has a timeout of 1 s, and a replica dies before the primary", |name| {
            one_replica_less(name, Outage::Killed)
        }),
        scenario("D06-frozen", 90, "a replica hangs before the primary dies", |name| {
            one_replica_less(name, Outage::Frozen)
        }),
        scenario("D06-maintenance", 90, "a replica is under maintenance when the primary dies", |name| {
            one_replica_less(name, Outage::Maintenance)
        }),
        scenario("D07", 90, "the last replica dies: writes continue", move |name| last_replica(name, pair(), false)),
        scenario("D07-frozen", 90, "the last replica hangs", move |name| last_replica(name, pair(), true)),
        scenario("D07-mariadb", 90, "like D07, MariaDB 10.11", move |name| {
            last_replica(name, of(Series::MariaDb1011, 1), false)
        }),
        scenario("D07-grant", 90, grant, move |name| waiting_grant(name, pair())),
        scenario("D07-grant-8.0", 90, grant, move |name| waiting_grant(name, of(Series::Mysql80, 1))),
        scenario("D07-grant-role", 120, "the same after the user has run the SQL of MissingRights", lacks_role),
        scenario("D07-grant-5.7", 90, grant, move |name| waiting_grant(name, of(Series::Mysql57, 1))),
        scenario("D07-grant-mariadb", 90, grant, move |name| waiting_grant(name, of(Series::MariaDb1011, 1))),
        scenario("D08", 120, "the primary dies while it is alone: only it may come back", move |name| {
            dies_alone(name, pair())
        }),
        scenario("D08-mariadb", 120, "like D08, MariaDB 10.11", move |name| {
            dies_alone(name, of(Series::MariaDb1011, 1))
        }),
        scenario("D09", 120, "DetectOnly, and then a deletion, restore the servers' settings", released),
        scenario("D10", 90, "with DetectOnly, the replica of a dead replica is not moved", detect_only),
    ]
}

impl Testbed {
    /// Waits until `Durable` has this status.
    pub async fn durable(&self, status: &str) -> anyhow::Result<u128> {
        let has = async |bed: &Self| Ok(bed.condition("Durable").await?.0 == status);
        self.until(&format!("Durable={status}"), TIMEOUT, has).await
    }

    /// Makes the clients write only to this server, or again to any.
    pub fn stick(&self, index: Option<usize>) {
        self.writers.iter().for_each(|writers| writers.stick(index));
    }

    /// Cuts the first primary off together with its clients, and waits for the failover.
    pub async fn isolate_with_clients(&mut self) -> anyhow::Result<()> {
        self.stick(Some(0));
        self.mark_fault("cut");
        self.part(&[0], &Vec::from_iter(1..self.topology.servers.len()), true)?;
        self.failed_over(0, TIMEOUT).await?;
        sleep(STUCK).await;
        self.heal()?;
        sleep(STUCK).await;
        self.stick(None);
        Ok(())
    }

    async fn kill_primary(&mut self) -> anyhow::Result<()> {
        self.mark_fault("kill");
        self.server_mut(0).crash()?;
        self.failed_over(0, TIMEOUT).await
    }

    /// Keeps the test's own account from failing the checks of a switchover on MariaDB.
    async fn revoke_own_bypass(&self) -> anyhow::Result<()> {
        if self.setup.series == Series::MariaDb1011 {
            self.sql(0, &["REVOKE READ_ONLY ADMIN ON *.* FROM baton"]).await?;
            // Baton reads the accounts every three seconds.
            sleep(2 * STUCK).await;
        }
        Ok(())
    }

    fn maintenance(&self, index: usize) -> Value {
        let servers = [self.server(index).addr().to_string()];
        json!({ "maintenance": [{ "servers": servers, "until": "2100-01-01T00:00:00Z", "reason": "repair" }] })
    }

    /// Applies further fields of the spec, and waits until the operator has seen them.
    async fn change(&self, more: &Value) -> anyhow::Result<()> {
        self.configure(more).await?;
        let seen =
            |it: &kube::core::DynamicObject| it.data["status"]["observedGeneration"].as_i64() == it.metadata.generation;
        self.kubernetes.wait("MysqlCluster", SHOP, "observed", TIMEOUT, seen).await?;
        Ok(())
    }
}

/// Returns the expectations for a scenario that keeps clients from writing.
pub fn withheld() -> Expect {
    Expect { waits: true, report_within_s: None, ..Expect::default() }
}

async fn cut_off(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.isolate_with_clients().await?;
    bed.verify(withheld()).await
}

async fn stopped_replica(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.sql(2, &["STOP REPLICA", "CHANGE REPLICATION SOURCE TO SOURCE_DELAY = 3600", "START REPLICA"]).await?;
    bed.sql(1, &["STOP REPLICA"]).await?;
    sleep(Duration::from_secs(15)).await;
    bed.assert_writable().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.assert_no_promotion(8).await?;
    let said = format!("{} {:?}", bed.condition("FailoverReady").await?.2, bed.records().await?.last());
    ensure!(said.contains("lack") && said.contains("transactions"), "the loss is not named: {said}; {}", bed.logs());
    bed.bring_back(0).await?;
    bed.sql(2, &["STOP REPLICA", "CHANGE REPLICATION SOURCE TO SOURCE_DELAY = 0", "START REPLICA"]).await?;
    bed.sql(1, &["START REPLICA"]).await?;
    bed.verify(Expect { failovers: (0, 1), ..withheld() }).await
}

async fn lacks_grant(name: String) -> anyhow::Result<Report> {
    let bed = Testbed::new(&name, Setup::untouched()).await?;
    bed.kubernetes.remove_cluster(SHOP).await?;
    bed.sql(0, &["REVOKE PERSIST_RO_VARIABLES_ADMIN ON *.* FROM least"]).await?;
    bed.change(&json!({})).await?;
    let names_it = async |bed: &Testbed| Ok(bed.condition("Durable").await?.1 == "OpenAtStart");
    bed.until("Durable to name the cause", TIMEOUT, names_it).await?;
    sleep(2 * STUCK).await;
    let (status, _, message) = bed.condition("FailoverReady").await?;
    ensure!(status == "False" && message.contains("GRANT PERSIST_RO_VARIABLES_ADMIN"), "{status}: {message}");
    bed.sql(0, &["GRANT PERSIST_RO_VARIABLES_ADMIN ON *.* TO least"]).await?;
    bed.ready().await?;
    restart_without_option(bed).await
}

async fn boots_writable(name: String, setup: Setup) -> anyhow::Result<Report> {
    restart_without_option(Testbed::new(&name, setup).await?).await
}

async fn restart_without_option(mut bed: Testbed) -> anyhow::Result<Report> {
    bed.server_mut(0).drop_options("read-only");
    bed.stick(Some(0));
    bed.kill_primary().await?;
    // No operator can be quicker than the server's own setting.
    bed.host(0).part(&bed.pod_ips(), baton::testing::network::Cut::Both)?;
    bed.bring_back(0).await?;
    sleep(STUCK).await;
    bed.stick(None);
    bed.heal()?;
    bed.verify(withheld()).await
}

/// Boots the old primary writable, on a version that cannot persist `read_only`.
async fn unlisted(name: String, maintenance: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { series: Series::Mysql57, named: 1, ..Setup::untouched() }).await?;
    bed.server_mut(0).drop_options("read-only");
    bed.kill_primary().await?;
    let new = bed.server(bed.primary().await?).addr();
    let only_new = json!({ "servers": [{ "host": new.host(), "port": new.port() }] });
    bed.change(&if maintenance { bed.maintenance(0) } else { only_new }).await?;
    sleep(STUCK).await;
    bed.bring_back(0).await?;
    bed.until("the old primary to be fenced", TIMEOUT, async |bed| Ok(!is_writable(bed.server(0)).await?)).await?;
    bed.verify(Expect { down: vec![0], ..Expect::default() }).await
}

async fn administrator(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup { series: Series::MariaDb1011, ..Setup::untouched() }).await?;
    bed.sql(0, &["GRANT ALL ON *.* TO 'app'@'%'"]).await?;
    // Baton reads the accounts every three seconds.
    sleep(2 * STUCK).await;
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    let status = bed.switchover_finished("drill").await?;
    ended(&status, "Refused")?;
    ensure!(status["message"].to_string().contains("'app'@'%'"), "the account is not named: {status}");
    bed.verify(Expect { failovers: NONE, ..Expect::default() }).await
}

async fn event(name: String) -> anyhow::Result<Report> {
    let mut setup = Setup { series: Series::MariaDb1011, ..Setup::untouched() };
    setup.more.push("--event-scheduler=ON");
    let mut bed = Testbed::new(&name, setup).await?;
    let tick = "CREATE DEFINER = root@localhost EVENT app.tick ON SCHEDULE EVERY 1 SECOND \
                DO INSERT INTO app.ticks VALUES (UUID())";
    bed.sql(0, &["CREATE TABLE app.ticks (id CHAR(36) PRIMARY KEY)", tick]).await?;
    bed.revoke_own_bypass().await?;
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    let status = bed.switchover_finished("drill").await?;
    ended(&status, "Refused")?;
    ensure!(status["message"].to_string().contains("EVENT, SET USER, BINLOG ADMIN"), "no grant is named: {status}");
    bed.sql(0, &["GRANT EVENT, SET USER, BINLOG ADMIN ON *.* TO least"]).await?;
    bed.until("the grant to be seen", TIMEOUT, async |bed| Ok(!bed.shows("MissingRights").await?)).await?;
    sleep(2 * STUCK).await;
    bed.switch_over("again", 2).await?;
    ended(&bed.switchover_finished("again").await?, "Succeeded")?;
    sleep(STUCK).await;
    bed.sql(2, &["DROP EVENT app.tick"]).await?;
    ensure!(bed.status().await?["quarantined"].is_null(), "the event wrote to the old primary; {}", bed.logs());
    bed.verify(withheld()).await
}

async fn open_xa(name: String, setup: Setup, is_prepared: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.revoke_own_bypass().await?;
    let mut session = bed.server(0).connect(Account::App).await?;
    let prepare = "CREATE TABLE app.xa (id INT PRIMARY KEY); XA START 'a'; INSERT INTO app.xa VALUES (1); XA END 'a'";
    for statement in prepare.split("; ").chain(is_prepared.then_some("XA PREPARE 'a'")) {
        session.query_drop(statement).await?;
    }
    bed.mark_fault("switchover");
    bed.switch_over("drill", 2).await?;
    let status = bed.switchover_finished("drill").await?;
    ensure!(status["phase"] != "Succeeded" && status.to_string().contains("XA"), "{status}; {}", bed.logs());
    match is_prepared {
        true => bed.sql(0, &["XA COMMIT 'a'"]).await?,
        false => session.disconnect().await?,
    }
    bed.ready().await?;
    bed.switch_over("again", 2).await?;
    ended(&bed.switchover_finished("again").await?, "Succeeded")?;
    bed.verify(withheld()).await
}

#[derive(Clone, Copy, PartialEq)]
enum Outage {
    Killed,
    Frozen,
    Maintenance,
}

async fn one_replica_less(name: String, outage: Outage) -> anyhow::Result<Report> {
    let mut setup = Setup::untouched();
    if outage == Outage::Killed {
        setup.more.extend([
            "--plugin-load-add=semisync_source.so;semisync_replica.so",
            "--rpl-semi-sync-source-enabled=ON",
            "--rpl-semi-sync-replica-enabled=ON",
            "--rpl-semi-sync-source-timeout=1000",
        ]);
    }
    let mut bed = Testbed::new(&name, setup).await?;
    match outage {
        Outage::Killed => bed.server_mut(2).crash()?,
        Outage::Frozen => bed.server_mut(2).freeze()?,
        Outage::Maintenance => bed.change(&bed.maintenance(2)).await?,
    }
    sleep(Duration::from_secs(10)).await;
    bed.assert_writable().await?;
    bed.kill_primary().await?;
    bed.verify(Expect { down: vec![0, 2], ..Expect::default() }).await
}

async fn last_replica(name: String, setup: Setup, hangs: bool) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.mark_fault("replica");
    if hangs { bed.server_mut(1).freeze() } else { bed.server_mut(1).crash() }?;
    bed.durable("False").await?;
    bed.assert_writable().await?;
    ensure!(bed.condition("FailoverReady").await?.0 == "False", "a primary that is alone is ready for a failover");
    match hangs {
        true => bed.server_mut(1).thaw()?,
        false => bed.bring_back(1).await?,
    }
    let raised_ms = bed.durable("True").await?;
    let pause_ms = Some(if hangs { 2000.0 } else { 500.0 });
    let report = bed.verify(Expect { failovers: NONE, pause_ms, ..Expect::default() }).await?;
    Ok(report.with_note(format!("protected again after {raised_ms} ms")))
}

async fn lacks_role(name: String) -> anyhow::Result<Report> {
    let bed = Testbed::new(&name, Setup { replicas: 1, ..Setup::untouched() }).await?;
    bed.sql(0, &["DROP ROLE baton_role"]).await?;
    bed.until("MissingRights", TIMEOUT, async |bed| bed.shows("MissingRights").await).await?;
    let status = bed.status().await?;
    let mut messages = status["analyses"].as_array().into_iter().flatten().filter_map(|it| it["message"].as_str());
    let advice = messages.find_map(|message| message.split_once("on the primary, run ")).context("no SQL")?.1;
    bed.sql(0, &Vec::from_iter(advice.trim_end_matches(')').split_terminator(';'))).await?;
    bed.until("MissingRights to clear", TIMEOUT, async |bed| Ok(!bed.shows("MissingRights").await?)).await?;
    sleep(2 * STUCK).await;
    grant_while_frozen(bed).await
}

async fn waiting_grant(name: String, setup: Setup) -> anyhow::Result<Report> {
    grant_while_frozen(Testbed::new(&name, setup).await?).await
}

async fn grant_while_frozen(mut bed: Testbed) -> anyhow::Result<Report> {
    bed.mark_fault("replica");
    bed.server_mut(1).freeze()?;
    bed.sql(0, &["GRANT SELECT ON app.* TO 'repl'@'%'"]).await.with_context(|| bed.logs())?;
    bed.assert_writable().await?;
    bed.server_mut(1).thaw()?;
    bed.verify(Expect { failovers: NONE, ..Expect::default() }).await
}

async fn dies_alone(name: String, setup: Setup) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, setup).await?;
    bed.server_mut(1).crash()?;
    bed.durable("False").await?;
    bed.assert_writable().await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.bring_back(1).await?;
    bed.assert_no_promotion(8).await?;
    bed.server_mut(1).crash()?;
    bed.bring_back(0).await?;
    bed.assert_writable().await?;
    bed.bring_back(1).await?;
    bed.durable("True").await?;
    bed.verify(withheld()).await
}

async fn released(name: String) -> anyhow::Result<Report> {
    let bed = Testbed::new(&name, Setup::untouched()).await?;
    let changed = "SELECT @@rpl_semi_sync_source_enabled + @@rpl_semi_sync_replica_enabled \
                   + (@@rpl_semi_sync_source_timeout != 10000) \
                   + (SELECT COUNT(*) FROM performance_schema.persisted_variables)";
    let is_restored = async |bed: &Testbed| {
        let values = [bed.value(0, changed).await?, bed.value(1, changed).await?, bed.value(2, changed).await?];
        Ok(values == ["0"; 3])
    };
    ensure!(!is_restored(&bed).await?, "Baton has changed no setting");
    bed.change(&json!({ "failover": { "mode": "DetectOnly" } })).await?;
    bed.until("DetectOnly to restore the settings", TIMEOUT, is_restored).await?;
    bed.until("the record to be erased", TIMEOUT, async |bed| Ok(bed.status().await?["semiSync"].is_null())).await?;
    bed.change(&json!({})).await?;
    bed.durable("True").await?;
    bed.kubernetes.remove_cluster(SHOP).await?;
    ensure!(is_restored(&bed).await?, "the deletion has left settings behind; {}", bed.logs());
    bed.change(&json!({})).await?;
    bed.verify(Expect { failovers: NONE, ..Expect::default() }).await
}

async fn detect_only(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::untouched()).await?;
    bed.change(&json!({ "failover": { "mode": "DetectOnly" } })).await?;
    super::chains::move_below(&bed, 2, 1).await?;
    sleep(STUCK).await;
    bed.server_mut(1).crash()?;
    sleep(Duration::from_secs(8)).await;
    let source = bed.value(2, "SELECT HOST FROM performance_schema.replication_connection_configuration").await?;
    ensure!(source == bed.server(1).addr().host(), "the replica was pointed to {source}");
    bed.verify(Expect { failovers: NONE, down: vec![1, 2], ..Expect::default() }).await
}
