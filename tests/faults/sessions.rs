//! Faults in which the primary is running but hard to use: `max_connections` reached, a global read lock, or a changed
//! password.

use std::time::Duration;

use anyhow::ensure;
use baton::testing::{
    process::Signal,
    servers::{Account, options},
};
use mysql_async::{Conn, prelude::Queryable};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::{
    invariants::{Expect, Report},
    scenario::{Scenario, scenario},
    testbed::{Setup, TIMEOUT, Testbed},
};

const NONE: (usize, usize) = (0, 0);

pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario(
            "F43",
            90,
            "the primary reaches max_connections, and the standby operator restarts: no failover",
            saturated,
        ),
        scenario("F44", 90, "FLUSH TABLES WITH READ LOCK for 5 s: no failover", locked),
        scenario("F50", 90, "the operator's password is changed, then its Secret, then the primary dies", rotated),
    ]
}

async fn saturated(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("full");
    let mut idle = Vec::new();
    let addr = bed.server(0).addr().clone();
    while let Ok(Ok(session)) = timeout(Duration::from_secs(2), Conn::new(options(&addr, Account::App))).await {
        idle.push(session);
    }
    ensure!(idle.len() > 50, "only {} connections could be opened", idle.len());
    bed.pods[1].signal(Signal::Kill)?;
    bed.quiet(8).await?;
    let count = idle.len();
    drop(idle);
    bed.ready().await?;
    let report = bed.verify(Expect { failovers: NONE, pause_ms: Some(1000.0), ..Expect::default() }).await?;
    Ok(report.with_note(format!("{count} idle connections")))
}

async fn locked(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    bed.mark_fault("lock");
    let mut session = bed.server(0).connect(Account::Baton).await?;
    session.query_drop("FLUSH TABLES WITH READ LOCK").await?;
    bed.quiet(5).await?;
    session.query_drop("UNLOCK TABLES").await?;
    let report = bed.verify(Expect { failovers: NONE, ..Expect::default() }).await?;
    Ok(report.with_note("the pause includes 5 s under the lock"))
}

async fn rotated(name: String) -> anyhow::Result<Report> {
    let mut bed = Testbed::new(&name, Setup::default()).await?;
    let secret = |password: &str| {
        let data = json!({ "username": "rota", "password": password,
            "replication-username": "repl", "replication-password": "repl" });
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "accounts" }, "stringData": data })
    };
    let make =
        ["CREATE USER 'rota'@'%' IDENTIFIED BY 'one'", "GRANT ALL PRIVILEGES ON *.* TO 'rota'@'%' WITH GRANT OPTION"];
    bed.sql(0, &make).await?;
    bed.kubernetes.apply("Secret", secret("one")).await?;
    sleep(Duration::from_secs(6)).await;
    bed.ready().await?;
    bed.sql(0, &["ALTER USER 'rota'@'%' IDENTIFIED BY 'two'"]).await?;
    sleep(Duration::from_secs(2)).await;
    bed.kubernetes.apply("Secret", secret("two")).await?;
    bed.mark_fault("kill");
    bed.server_mut(0).crash()?;
    bed.failed_over(0, TIMEOUT).await?;
    bed.bring_back(0).await?;
    bed.verify(Expect { pause_ms: Some(5000.0), ..Expect::default() }).await
}
