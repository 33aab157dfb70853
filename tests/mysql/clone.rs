//! Tests of rebuilding a server with `CLONE INSTANCE`: the preconditions, the state afterward, and rejoining as a
//! replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use baton::{
    core::{
        maintain::rebuild::{CloneProbe, CloneProgress, DecisionInputs, Plan, Refusal, clone_progress, plan},
        model::{
            action::Action,
            gtid::GtidSet,
            id::ServerAddr,
            observation::Receiver,
            policy::Policy,
            quarantine::{Acknowledged, Quarantined},
            time::Mono,
        },
    },
    mysql::clone::{CloneError, Cloner},
    testing::{
        folder::Folder,
        series::Series,
        servers::{Account, Server},
        snapshot::policy,
        topology::{Options, Topology, eventually},
        wait::until,
    },
};
use mysql_async::prelude::Queryable;

use super::setup::{Acts, account, clock, options};

const BUDGET_MS: u64 = 60_000;
/// End of this process's leadership, which never expires in these tests.
const LEADER_UNTIL: Mono = Mono(u64::MAX);

/// Returns three servers: an old primary with three errant transactions that was killed and restarted read-only, the
/// new primary, and a replica of the new primary.
async fn diverged_and_restarted(more: &[&str]) -> Topology {
    let mut topology = diverged(more).await;
    topology.servers[0].crash().unwrap();
    topology.servers[0].restart().await.unwrap();
    topology
}

/// Returns an old primary with three errant transactions that is still running, the new primary, and a replica of the
/// new primary.
async fn diverged(more: &[&str]) -> Topology {
    let more = more.iter().chain(&["--plugin-load-add=mysql_clone.so"]).map(|option| (*option).to_owned()).collect();
    let topology =
        Topology::start(&Options { durable: false, more, ..Options::new(Series::Mysql97, 2) }).await.unwrap();
    let [old, new, other] = topology.servers.as_slice() else { panic!() };
    old.query("CREATE TABLE app.t (id INT PRIMARY KEY) ENGINE = InnoDB").await.unwrap();
    old.query("INSERT INTO app.t VALUES (1)").await.unwrap();
    for replica in [new, other] {
        topology.caught_up(replica, old).await.unwrap();
        replica.query("STOP REPLICA").await.unwrap();
    }
    for id in 100..103 {
        old.query(&format!("INSERT INTO app.t VALUES ({id})")).await.unwrap();
    }
    new.query("RESET REPLICA ALL").await.unwrap();
    new.query("SET GLOBAL read_only = OFF").await.unwrap();
    new.query("INSERT INTO app.t VALUES (2)").await.unwrap();
    let acts = Acts::new(options());
    acts.act(other.addr(), Action::Repoint { source: new.addr().clone(), semi_sync: None }).await;
    topology.caught_up(other, new).await.unwrap();
    topology
}

/// Shuts the server down cleanly and starts it again.
async fn stop(server: &mut Server) {
    server.terminate().unwrap();
    let ended = async {
        while !server.has_ended() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), ended).await.expect("mysqld must exit within 120 s");
    server.restart().await.unwrap();
}

/// Probes all servers. The new primary (index 1) is probed last.
async fn probe_all(topology: &Topology, as_account: &str) -> BTreeMap<ServerAddr, Result<CloneProbe, String>> {
    let (now, options) = (clock(), with(as_account));
    let mut all = BTreeMap::new();
    let executed = async |index: usize| -> GtidSet {
        topology.servers[index].value("SELECT @@gtid_executed").await.unwrap().parse().unwrap()
    };
    let alone = executed(0).await.subtract(&executed(1).await);
    for index in [0, 2, 1] {
        let addr = topology.servers[index].addr();
        let alone = (index == 0).then_some(&alone);
        let seen = Cloner::connect(addr, &options, &now).await.unwrap().inspect(alone).await.unwrap();
        all.insert(addr.clone(), Ok(seen));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    all
}

fn rebuild_policy() -> Policy {
    let mut policy = policy();
    policy.failover.rebuild = true;
    policy
}

async fn planned(topology: &Topology, as_account: &str) -> Result<Plan, Refusal> {
    let looks = probe_all(topology, as_account).await;
    let [old, new] = [0, 1].map(|index| topology.servers[index].addr().clone());
    let [seen, primary] = [&old, &new].map(|addr| looks[addr].clone().unwrap().observation);
    let one = Quarantined {
        server: old,
        version: seen.identity.version,
        record: Some("shop-7".to_owned()),
        extra: Some(seen.executed.subtract(&primary.executed)),
        acknowledged: Acknowledged::Impossible,
        reason: String::new(),
    };
    let (policy, ackers) = (rebuild_policy(), BTreeSet::new());
    plan(&DecisionInputs {
        policy: &policy,
        one: &one,
        replaced: Some((&seen.identity.uuid, &primary.executed)),
        saved: true,
        rebuilt: false,
        account: true,
        open: None,
        primary: Some((&new, true)),
        ackers: &ackers,
        probe_results: &looks,
        verify: false,
    })
}

fn with(user: &str) -> baton::mysql::options::Options {
    baton::mysql::options::Options { operator: account(user), ..options() }
}

async fn cloner(server: &Server) -> Cloner {
    Cloner::connect(server.addr(), &options(), &clock()).await.unwrap()
}

async fn progress_of(topology: &Topology, plan: &Plan) -> CloneProgress {
    let [old, new] = [0, 1].map(|index| &topology.servers[index]);
    let now = clock();
    let mut recipient = Cloner::connect(old.addr(), &options(), &now).await.unwrap();
    let (seen, copying) = (recipient.probe().await.unwrap(), recipient.clone_status().await.unwrap());
    if copying.as_ref().is_some_and(|it| it.state == "Completed") {
        assert!(recipient.cloned_bytes().await.is_ok_and(|(copied, expected)| copied > 0 && expected > 0));
    }
    tokio::time::sleep(Duration::from_millis(5)).await;
    let primary = Cloner::connect(new.addr(), &options(), &now).await.unwrap().probe().await.unwrap();
    clone_progress(&seen, copying.as_ref(), (new.addr(), &primary), Some(&plan.extra))
}

/// On a clean shutdown, MySQL confirms waiting commits even if no replica has them (M1), so the errant transactions
/// must not be discarded. Only the end of the process that wrote them counts, not later restarts.
#[tokio::test]
async fn cleanly_shut_down_primary_keeps_its_errant_transactions() {
    let mut topology = diverged_and_restarted(&["--skip-replica-start=ON"]).await;
    topology.servers[0].query("FLUSH BINARY LOGS").await.unwrap();
    stop(&mut topology.servers[0]).await;
    assert!(
        planned(&topology, "baton").await.is_ok(),
        "the process that wrote the errant transactions was killed, so the rebuild is allowed"
    );
    let mut topology = diverged(&["--skip-replica-start=ON"]).await;
    topology.servers[0].query("FLUSH BINARY LOGS").await.unwrap();
    stop(&mut topology.servers[0]).await;
    topology.servers[0].crash().unwrap();
    topology.servers[0].restart().await.unwrap();
    let refused = planned(&topology, "baton").await;
    assert!(
        matches!(&refused, Err(Refusal::Doubt(reason)) if reason.contains("may have shut down cleanly")),
        "{refused:?}"
    );
}

#[tokio::test]
async fn old_primary_is_cloned_from_a_replica_and_rejoins() {
    let mut topology = diverged_and_restarted(&["--skip-replica-start=ON"]).await;
    let plan = planned(&topology, "baton").await.unwrap();
    assert_eq!((&plan.donor, plan.note.as_str(), plan.extra.count()), (topology.servers[2].addr(), "", 3), "{plan:?}");
    assert_eq!(progress_of(&topology, &plan).await, CloneProgress::Idle);

    let uuid = topology.servers[0].value("SELECT @@server_uuid").await.unwrap();
    let result = cloner(&topology.servers[0]).await.overwrite(&plan, &options(), LEADER_UNTIL, BUDGET_MS).await;
    assert_eq!(result, Err(CloneError::NotRestarted));
    let ended = async || Ok(topology.servers[0].query("SELECT 1").await.is_err());
    eventually("mysqld has exited", Duration::from_secs(120), ended).await.unwrap();
    topology.servers[0].restart().await.unwrap();
    let old = &topology.servers[0];
    assert_eq!(old.value("SELECT @@server_uuid").await.unwrap(), uuid);
    assert_eq!(old.value("SELECT @@super_read_only").await.unwrap(), "1", "the server starts with super_read_only=ON");
    assert_eq!(old.value("SELECT GROUP_CONCAT(id) FROM app.t").await.unwrap(), "1,2");
    assert_eq!(progress_of(&topology, &plan).await, CloneProgress::Join);

    // The clone has copied the donor's channel, which is stopped.
    let acts = Acts::new(options());
    let seen =
        acts.act(old.addr(), Action::Repoint { source: topology.servers[1].addr().clone(), semi_sync: None }).await;
    assert_eq!(seen.channels.len(), 1);
    topology.servers[1].query("INSERT INTO app.t VALUES (3)").await.unwrap();
    topology.caught_up(old, &topology.servers[1]).await.unwrap();
    assert_eq!(old.value("SELECT GROUP_CONCAT(id) FROM app.t").await.unwrap(), "1,2,3");
    let running = acts.act(old.addr(), Action::Look).await;
    assert_eq!(running.channels[0].receiver, Receiver::Running);
    assert_eq!(progress_of(&topology, &plan).await, CloneProgress::Joined);
    // A late executor with the same plan is refused and changes nothing.
    let late = cloner(old).await.overwrite(&plan, &options(), LEADER_UNTIL, BUDGET_MS).await;
    assert!(matches!(late, Err(CloneError::Refused(_))), "{late:?}");
    assert_eq!(old.value("SELECT GROUP_CONCAT(id) FROM app.t").await.unwrap(), "1,2,3");
}

const UNTOUCHED: &str = "SELECT CONCAT_WS('-', @@super_read_only, @@offline_mode, (SELECT VARIABLE_SOURCE FROM \
                         performance_schema.variables_info WHERE VARIABLE_NAME = 'super_read_only'))";

/// Covers each condition that the recipient itself checks before it discards any data.
#[tokio::test]
async fn clone_is_refused_if_the_recipient_has_changed() {
    let topology = diverged_and_restarted(&[]).await;
    let plan = planned(&topology, "baton").await.unwrap();
    let old = &topology.servers[0];
    let refused = async |plan: &Plan, until: Mono, what: &str| {
        let result = cloner(old).await.overwrite(plan, &options(), until, BUDGET_MS).await;
        assert!(matches!(result, Err(CloneError::Refused(_))), "{what}: {result:?}");
        assert_eq!(old.value("SELECT COUNT(*) FROM app.t WHERE id >= 100").await.unwrap(), "3", "{what}");
        // `offline_mode` is still off, and `super_read_only` was never changed at runtime.
        assert_eq!(old.value(UNTOUCHED).await.unwrap(), "1-0-COMMAND_LINE", "{what}");
    };
    let history = "UPDATE performance_schema.setup_consumers SET ENABLED = 'YES' WHERE NAME LIKE 'events_statements_%'";
    old.query(history).await.unwrap();
    refused(
        &Plan { uuid: "another".to_owned(), ..plan.clone() },
        LEADER_UNTIL,
        "the address belongs to another server",
    )
    .await;
    refused(&plan, Mono(0), "leadership has expired").await;
    let more = "3e11fa47-71ca-11e1-9e33-c80aa9429562:1".parse().unwrap();
    refused(
        &Plan { extra: plan.extra.union(&more), ..plan.clone() },
        LEADER_UNTIL,
        "the recipient lacks an exported transaction",
    )
    .await;
    let mut holder = old.connect(baton::testing::servers::Account::Baton).await.unwrap();
    mysql_async::prelude::Queryable::query_drop(&mut holder, "DO GET_LOCK('baton.rebuild', 0)").await.unwrap();
    refused(&plan, LEADER_UNTIL, "another session holds the rebuild lock").await;
    mysql_async::prelude::Queryable::query_drop(&mut holder, "DO RELEASE_ALL_LOCKS(); DO GET_LOCK('baton.claim', 0)")
        .await
        .unwrap();
    refused(&plan, LEADER_UNTIL, "another session holds the promotion lock").await;
    drop(holder);
    let fewer = plan.extra.subtract(&plan.extra);
    let allowed = plan.allowed.subtract(&plan.extra);
    refused(
        &Plan { extra: fewer, allowed, ..plan.clone() },
        LEADER_UNTIL,
        "the recipient has errant transactions that were not exported",
    )
    .await;
    // If the address now belongs to the new primary, that server stays writable.
    let new = &topology.servers[1];
    let result = cloner(new).await.overwrite(&plan, &options(), LEADER_UNTIL, BUDGET_MS).await;
    assert!(matches!(result, Err(CloneError::Refused(_))), "{result:?}");
    let open = "SELECT CONCAT_WS('-', @@read_only, @@super_read_only, @@offline_mode)";
    assert_eq!(new.value(open).await.unwrap(), "0-0-0");
    // If the address now belongs to a replica, that server keeps replicating.
    let replica = &topology.servers[2];
    let result = cloner(replica).await.overwrite(&plan, &options(), LEADER_UNTIL, BUDGET_MS).await;
    assert!(matches!(result, Err(CloneError::Refused(_))), "{result:?}");
    let running = "SELECT SERVICE_STATE FROM performance_schema.replication_connection_status";
    assert_eq!(replica.value(running).await.unwrap(), "ON");
    // A user has turned `super_read_only` off in the meantime. The clone is refused even after it is turned on again.
    old.query("SET GLOBAL super_read_only = OFF").await.unwrap();
    for closed in ["OFF", "ON"] {
        old.query(&format!("SET GLOBAL super_read_only = {closed}")).await.unwrap();
        let result = cloner(old).await.overwrite(&plan, &options(), LEADER_UNTIL, BUDGET_MS).await;
        assert!(matches!(result, Err(CloneError::Refused(_))), "{result:?}");
        let is = old.value("SELECT CONCAT_WS('-', @@super_read_only, @@offline_mode)").await.unwrap();
        assert_eq!(is, if closed == "ON" { "1-0" } else { "0-0" });
    }
    let Err(Refusal::Doubt(reason)) = planned(&topology, "baton").await else { panic!() };
    assert!(
        reason.starts_with("super_read_only on the old primary was off at startup or has been set at runtime"),
        "{reason}"
    );
    let statements = "SELECT GROUP_CONCAT(SQL_TEXT) FROM performance_schema.events_statements_history_long \
                WHERE SQL_TEXT LIKE 'SET @baton_rebuild%'";
    let statements = old.value(statements).await.unwrap();
    assert!(statements.contains("IS_USED_LOCK") && !statements.contains("IDENTIFIED BY 'baton'"), "{statements}");
}

#[tokio::test]
async fn fence_does_not_hide_that_a_user_turned_semi_sync_off() {
    for series in [Series::Mysql80, Series::Mysql84, Series::Mysql97] {
        let more = vec!["--plugin-load-add=semisync_source.so".to_owned()];
        let topology =
            Topology::start(&Options { durable: false, boots_read_only: false, more, ..Options::new(series, 0) })
                .await
                .unwrap();
        let (old, acts) = (&topology.servers[0], Acts::new(with("operator")));
        old.query("CREATE USER operator IDENTIFIED BY 'operator'").await.unwrap();
        old.query("GRANT ALL ON *.* TO operator").await.unwrap();
        let only_baton = async || {
            let mut session = Cloner::connect(old.addr(), &with("operator"), &clock()).await.unwrap();
            session.inspect(None).await.unwrap().facts.set_only_by_baton
        };
        let as_user = async |setting: &str| drop(old.query(&format!("SET GLOBAL {setting}")).await.unwrap());
        assert!(!only_baton().await, "{series:?} has not been fenced");
        as_user("rpl_semi_sync_source_enabled = ON").await;
        acts.act(old.addr(), Action::Fence).await;
        assert!(only_baton().await, "{series:?}");
        as_user("super_read_only = ON").await;
        assert!(!only_baton().await, "{series:?}");
        as_user("rpl_semi_sync_source_enabled = OFF").await;
        acts.act(old.addr(), Action::Fence).await;
        assert!(!only_baton().await, "{series:?}");
    }
}

/// The documented failover account cannot clone. After the grants that the error messages name, it can.
#[tokio::test]
async fn missing_clone_privileges_are_reported_as_grant_statements() {
    let mut topology = diverged_and_restarted(&[]).await;
    for statement in super::documented::statements(Series::Mysql97) {
        topology.servers[1].query(&statement).await.unwrap();
    }
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();
    let on_old = |texts: &[&str]| {
        let all = ["SET SESSION sql_log_bin = OFF", "SET GLOBAL super_read_only = OFF"].iter().chain(texts);
        all.chain(&["SET GLOBAL super_read_only = ON"]).copied().collect::<Vec<_>>().join("; ")
    };
    let created = super::documented::statements(Series::Mysql97);
    let created: Vec<_> = created.iter().map(String::as_str).collect();
    topology.servers[0].query(&on_old(&created)).await.unwrap();
    topology.servers[0].crash().unwrap();
    topology.servers[0].restart().await.unwrap();
    // Without the privilege, no data is discarded, `super_read_only` is on again and `offline_mode` is off.
    let (whole, least) = (planned(&topology, "baton").await.unwrap(), with("least"));
    let recipient = Cloner::connect(topology.servers[0].addr(), &least, &clock()).await.unwrap();
    let result = recipient.overwrite(&whole, &least, LEADER_UNTIL, BUDGET_MS).await;
    assert!(matches!(result, Err(CloneError::Refused(_))), "{result:?}");
    let old = &topology.servers[0];
    assert_eq!(old.value(UNTOUCHED).await.unwrap(), "1-0-DYNAMIC");
    assert_eq!(old.value("SELECT COUNT(*) FROM app.t WHERE id >= 100").await.unwrap(), "3");
    topology.servers[0].crash().unwrap();
    topology.servers[0].restart().await.unwrap();
    let Err(Refusal::Unfit(reason)) = planned(&topology, "least").await else { panic!() };
    let grant = "GRANT CLONE_ADMIN ON *.* TO 'least'@'%'";
    assert!(reason.contains(grant) && reason.contains("before the failover"), "{reason}");
    topology.servers[0].query(&on_old(&[grant])).await.unwrap();
    topology.servers[0].crash().unwrap();
    topology.servers[0].restart().await.unwrap();
    let result = planned(&topology, "least").await;
    let Err(Refusal::Unfit(reason)) = result else { panic!("{result:?}") };
    assert!(reason.contains("run GRANT BACKUP_ADMIN ON *.* TO 'least'@'%' on the primary"), "{reason}");
    let documented = super::documented::block("-- rebuild");
    for statement in &documented {
        topology.servers[1].query(statement).await.unwrap();
    }
    let documented: Vec<_> = documented.iter().map(String::as_str).collect();
    topology.servers[0].query(&on_old(&documented)).await.unwrap();
    topology.servers[0].crash().unwrap();
    topology.servers[0].restart().await.unwrap();
    topology.caught_up(&topology.servers[2], &topology.servers[1]).await.unwrap();
    let plan = planned(&topology, "least").await.unwrap();
    let recipient = Cloner::connect(topology.servers[0].addr(), &least, &clock()).await.unwrap();
    let result = recipient.overwrite(&plan, &least, LEADER_UNTIL, BUDGET_MS).await;
    assert_eq!(result, Err(CloneError::NotRestarted));
    let ended = async || Ok(topology.servers[0].query("SELECT 1").await.is_err());
    eventually("mysqld has exited", Duration::from_secs(120), ended).await.unwrap();
    topology.servers[0].restart().await.unwrap();
    // Without `skip_replica_start`, the rebuilt server starts replicating with the donor's channel.
    let joined = async || Ok(progress_of(&topology, &plan).await == CloneProgress::Joined);
    eventually("the rebuilt server replicates", Duration::from_secs(120), joined).await.unwrap();
}

#[tokio::test]
async fn donor_of_another_clone_is_not_chosen() {
    let topology = diverged_and_restarted(&[]).await;
    let [old, new, other] = topology.servers.as_slice() else { panic!() };
    assert_eq!(planned(&topology, "baton").await.unwrap().donor, *other.addr());
    let (folder, donor) = (Folder::new().unwrap(), other.addr());
    let backup = format!(
        "SET GLOBAL clone_valid_donor_list = '{donor}', GLOBAL clone_max_data_bandwidth = 1; \
         CLONE INSTANCE FROM baton@'{}':{} IDENTIFIED BY 'baton' DATA DIRECTORY = '{}/copy'",
        donor.host(),
        donor.port(),
        folder.path().display()
    );
    let mut session = new.connect(Account::Baton).await.unwrap();
    let copying = tokio::spawn(async move { session.query_drop(backup).await });
    until("the other clone", async || folder.path().join("copy").exists().then_some(())).await;
    let plan = planned(&topology, "baton").await.unwrap();
    assert!(plan.donor == *new.addr() && plan.note.contains("donor of a backup"), "{plan:?} for {}", old.addr());
    assert!(!copying.is_finished(), "{:?}", copying.await);
}

#[tokio::test]
async fn server_with_a_prepared_xa_transaction_is_not_overwritten() {
    let mut topology = diverged(&["--innodb-flush-log-at-trx-commit=1", "--sync-binlog=1"]).await;
    let old = &mut topology.servers[0];
    old.query("XA START 'x'; INSERT INTO app.t VALUES (200); XA END 'x'; XA PREPARE 'x'").await.unwrap();
    old.crash().unwrap();
    old.restart().await.unwrap();
    let refusal = planned(&topology, "baton").await.unwrap_err();
    assert!(matches!(&refusal, Refusal::Unfit(why) if why.contains("prepared XA")), "{refusal:?}");
}
