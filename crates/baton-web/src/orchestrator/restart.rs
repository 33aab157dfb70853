//! The `restart-replica-statements` call, which wraps a statement that requires stopped replication in the statements
//! that stop and restart it. Baton only returns the statements; the caller executes them.

use axum::{
    extract::{Path, Query, State},
    routing::get,
};
use baton_core::model::{
    observation::{Observation, Receiver},
    version::Flavor,
};

use super::{ApiResult, Backend, Parameters, names, success, table::Table};

pub(super) fn routes() -> Table {
    Table::default().wrapped::<Vec<String>>(
        "/restart-replica-statements/{host}/{port}?q",
        "Returns the statements that stop and restart replication, without executing them",
        get(statements),
    )
}

async fn statements(
    State(backend): State<Backend>,
    Path(server): Path<(String, String)>,
    Query(params): Parameters,
) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let state = cluster.picture.snapshot.servers.get(&addr);
    let probe = state.and_then(|state| state.answering()).ok_or_else(|| format!("{addr} is not responding"))?;
    if probe.channels.len() > 1 {
        return Err(format!("{addr} has several replication channels; stop and start each channel manually").into());
    }
    let query = params.get("q").map(String::as_str).unwrap_or_default();
    Ok(success(format!("Statements for {addr}"), around(probe, query)))
}

/// Returns `query` between the statements that stop the running replication threads and those that start them again.
fn around(probe: &Observation, query: &str) -> Vec<String> {
    let version = probe.identity.version;
    let replica = match version.flavor {
        Flavor::MariaDb => "ALL SLAVES",
        Flavor::MySql if version.has_replica_words() => "REPLICA",
        Flavor::MySql => "SLAVE",
    };
    let receives = probe.channels.iter().any(|channel| channel.receiver != Receiver::Stopped);
    let applies = probe.channels.iter().any(|channel| channel.applier_running);
    let threads = [(receives, "IO_THREAD"), (applies, "SQL_THREAD")];
    let threads = threads.into_iter().filter_map(|(runs, thread)| runs.then_some(thread));
    let query = query.trim().trim_end_matches(';');
    let stops = threads.clone().map(|thread| format!("STOP {replica} {thread};"));
    let starts = threads.rev().map(|thread| format!("START {replica} {thread};"));
    stops.chain((!query.is_empty()).then(|| format!("{query};"))).chain(starts).collect()
}

#[cfg(test)]
mod tests {
    use baton_core::{model::version::Version, testing::snapshot::Cluster};

    use super::*;

    #[test]
    fn only_running_threads_are_stopped_and_restarted() {
        let mut cluster = Cluster::primary_and_replicas(1);
        let statements = |probe: &Observation| around(probe, " SET GLOBAL x = 1; ").join(" ");
        assert_eq!(statements(&cluster.server("p").observation), "SET GLOBAL x = 1;");
        let probe = &mut cluster.server("r1").observation;
        let all = "STOP REPLICA IO_THREAD; STOP REPLICA SQL_THREAD; SET GLOBAL x = 1; \
                   START REPLICA SQL_THREAD; START REPLICA IO_THREAD;";
        assert_eq!(statements(probe), all);
        assert_eq!(around(probe, "").len(), 4, "an empty statement must be omitted");
        for (version, word) in [(Version::mysql(8, 0, 21), "SLAVE"), (Version::mariadb(11, 4, 2), "ALL SLAVES")] {
            probe.identity.version = version;
            assert_eq!(statements(probe), all.replace("REPLICA", word));
        }
        probe.channels[0].receiver = Receiver::Stopped;
        assert_eq!(statements(probe), "STOP ALL SLAVES SQL_THREAD; SET GLOBAL x = 1; START ALL SLAVES SQL_THREAD;");
    }
}
