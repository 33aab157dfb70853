//! Helper that sends a statement to a frozen server, which receives it when it resumes.

use std::time::Duration;

use baton::{
    core::model::observation::FailureKind,
    mysql::session::{ConnectionHints, Session},
    testing::topology::{Topology, eventually},
};
use tokio::time::{Instant, sleep};

use super::setup::options;

/// Time budget of the statement.
pub(crate) const BUDGET: Duration = Duration::from_millis(1500);

/// Whether every thread has stopped. On a busy machine a thread can still answer after `SIGSTOP` was sent.
fn has_stopped(pid: u32) -> bool {
    let mut threads = std::fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    threads.all(|thread| std::fs::read_to_string(thread.path().join("status")).is_ok_and(|it| it.contains("State:\tT")))
}

/// Sends `SET GLOBAL read_only = 1` to a server that stays frozen for `asleep`. Returns whether the statement took
/// effect, and the kind of error that the sender got, if any.
pub(crate) async fn did(topology: &mut Topology, asleep: Duration) -> (bool, Option<FailureKind>) {
    let server = &mut topology.servers[0];
    server.query("SET GLOBAL read_only = 0").await.unwrap();
    let mut session =
        Session::connect(server.addr(), &options(), &ConnectionHints::default(), "baton/act", 5000).await.unwrap();
    let id = session.id();
    server.freeze().unwrap();
    let pid = server.pid().unwrap();
    eventually("the server has stopped", Duration::from_secs(120), async || Ok(has_stopped(pid))).await.unwrap();
    let until = Instant::now() + BUDGET;
    let sent =
        tokio::spawn(
            async move { session.change("SET GLOBAL read_only = 1", "SET GLOBAL read_only = 1", until).await },
        );
    sleep(asleep).await;
    server.thaw().unwrap();
    let error_kind = sent.await.unwrap().err().map(|error| error.kind);
    let gone = format!("SELECT COUNT(*) = 0 FROM information_schema.processlist WHERE id = {id}");
    let read = async || Ok(server.value(&gone).await? == "1");
    eventually("the server has processed the statement and closed the session", Duration::from_secs(120), read)
        .await
        .unwrap();
    (server.value("SELECT @@global.read_only").await.unwrap() == "1", error_kind)
}
