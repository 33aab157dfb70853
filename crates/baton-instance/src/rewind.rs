//! Holds a crashed primary back until the operator's verdict, and then rewinds it if the rule in
//! `baton_core::instances::rewind` allows that.

mod cut;
mod databases;
pub(super) mod mark;

use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::PathBuf,
    time::Duration,
};

use baton_core::instances::{
    protocol::Phase,
    rewind::{Crash, Cut, Database, LastLog, Marked, Replacement, Request, Verdict},
};
use baton_mysql::{binlog::last_log, dialect::instance::server::WAITING_COMMITS, local::within};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};

use super::{
    accounts,
    files::{self, Volume},
    manager::Manager,
    options, process,
    status::Role,
};

/// Time without a word from the operator after which the server starts as it is. That costs at most a clone.
const SILENCE: Duration = Duration::from_secs(15);
/// Time after which a server that does not answer its manager counts as hung.
const HUNG: Duration = Duration::from_secs(1);

/// Runs before a start that follows a crash. It never returns if the data has become unusable.
pub(super) async fn after_crash(manager: &Manager) {
    if let Err(reason) = Box::pin(decide_and_rewind(manager)).await {
        manager
            .notice("NotRewound", format!("starting the former primary with all its transactions, because {reason}"));
    }
}

async fn decide_and_rewind(manager: &Manager) -> Result<(), String> {
    let Some((marked, path)) = find_open_log(manager).await.map_err(|error| error.to_string())? else { return Ok(()) };
    // The file is read during the failover, but only a rewind waits for the result.
    let file = path.clone();
    let log = tokio::task::spawn_blocking(move || last_log::read(BufReader::new(File::open(file)?)));
    match await_verdict(manager, &marked).await {
        Some(Request { verdict: Verdict::Rewind(replacement), cluster, .. }) => {
            let log = log.await.map_err(io::Error::other).flatten();
            Box::pin(rewind(manager, (&cluster, &replacement), path, log)).await
        }
        Some(Request { verdict: Verdict::Start(reason), .. }) => Err(reason),
        _ => Err("the operator has not responded".to_owned()),
    }
}

/// Returns the server's mark and its last binary log, if it has crashed as the primary.
async fn find_open_log(manager: &Manager) -> io::Result<Option<(Marked, PathBuf)>> {
    let (root, version) = (manager.settings.volume.clone(), manager.update(|state| state.report.version.clone()));
    let find = move || {
        let volume = Volume(&root);
        let Some(path) = volume.rewind_mark().exists().then(|| last_binary_log(volume)).transpose()? else {
            return Ok(None);
        };
        last_log::is_in_use(File::open(&path)?)?
            .then(|| Ok((mark::read(volume, version.as_deref())?, path)))
            .transpose()
    };
    files::blocking(find).await
}

fn last_binary_log(volume: Volume<'_>) -> io::Result<PathBuf> {
    let index = fs::read_to_string(volume.data().join("binlog.index"))?;
    let name = index.lines().next_back().and_then(|line| line.strip_prefix("./")).filter(|name| !name.contains('/'));
    Ok(volume.data().join(name.ok_or_else(|| io::Error::other("binlog.index names no file in the data directory"))?))
}

/// Returns the first verdict for this crash that is not `Wait`.
async fn await_verdict(manager: &Manager, marked: &Marked) -> Option<Request> {
    let (id, (sender, mut verdicts), began) = (accounts::password().ok()?.0, mpsc::channel(1), Instant::now());
    tracing::info!("mysqld has crashed as the primary; waiting for the operator to decide about a rewind");
    manager.update(|state| {
        let crash = Some(Crash { id: id.clone(), waited_ms: 0 });
        (state.report.rewind.primary, state.report.rewind.crash) = (Some(marked.clone()), crash);
        state.crashed = Some((began, sender));
    });
    let verdict = loop {
        match timeout(SILENCE, verdicts.recv()).await.ok().flatten() {
            Some(Request { verdict: Verdict::Wait, .. }) => {}
            Some(Request { verdict: Verdict::Rewind(other), .. }) if other.replaced != *marked => break None,
            verdict => break verdict,
        }
    };
    manager.update(|state| (state.report.rewind.crash, state.crashed) = (None, None));
    verdict
}

/// Returns the reason if the data stays as it is although the primary lacks some of it.
async fn rewind(
    manager: &Manager,
    order: (&str, &Replacement),
    path: PathBuf,
    log: io::Result<LastLog>,
) -> Result<(), String> {
    let log = log.map_err(|error| format!("its last binary log cannot be read: {error}"))?;
    let planned = Cut::plan(&log, order.1)?;
    let (data, file) = (manager.settings.volume().data(), path.clone());
    let list = move || Ok((databases::modified_us(&file)?, databases::list(&data)?));
    let failed_to_list = |error| format!("its databases cannot be listed: {error}");
    let (written_us, databases) = files::blocking(list.clone()).await.map_err(failed_to_list)?;
    if planned.is_none() && Database::unlogged(&databases, written_us).is_none() {
        return Ok(());
    }
    let config = manager.effective_config();
    if options::outside_data(&manager.settings, config.clone()) != config {
        return Err("spec.instances.config names a path in the data directory".to_owned());
    }
    // After a forced deletion of its pod, the old `mysqld` can still be running on this volume.
    let lock = process::lock(manager.settings.volume()).await.map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => "another process uses its data directory".to_owned(),
        _ => format!("its data directory cannot be locked: {error}"),
    })?;
    if !find_open_log(manager).await.is_ok_and(|found| found == Some((order.1.replaced.clone(), path.clone()))) {
        return Err("another process has used its data directory".to_owned());
    }
    let (written_us, databases) = files::blocking(list).await.map_err(failed_to_list)?;
    let Some(planned) = planned else {
        // No errant transaction would make the operator rebuild this server.
        let Some(Database { name, .. }) = Database::unlogged(&databases, written_us) else { return Ok(()) };
        return cut::discard(manager, format!("the database {name} has a change that may not be in the binary log"))
            .await;
    };
    planned.check_files(written_us, &databases)?;
    Box::pin(cut::run(manager, order, (path, log), planned, &lock)).await
}

/// Handles the operator's request. One for another crash is ignored.
pub(super) async fn accept(manager: &Manager, request: Request) {
    let state = manager.update(|state| state.report.rewind.clone());
    match (&request.crash, &request.verdict) {
        (None, Verdict::Rewind(replacement)) if state.primary.as_ref() == Some(&replacement.replaced) => {
            kill_if_hung(manager).await
        }
        (Some(id), _) => {
            let is_current = |crash: &Crash| crash.id == *id;
            let waiting = manager.update(|state| {
                state.crashed.clone().filter(|_| state.report.rewind.crash.as_ref().is_some_and(is_current))
            });
            // The operator repeats a request that finds the channel full.
            if let Some((_, verdicts)) = waiting {
                drop(verdicts.try_send(request));
            }
        }
        _ => {}
    }
}

/// Kills a replaced primary that is frozen, or whose commits wait. A fence would commit them, and SIGKILL confirms none.
async fn kill_if_hung(manager: &Manager) {
    let waits = async {
        Ok(!Role::read(manager).await?.read_only
            && manager.query(WAITING_COMMITS).await?.concat().iter().any(|count| count != "0"))
    };
    let hangs = async { within(HUNG, Box::pin(waits)).await.unwrap_or_else(|error| error.code.is_none()) };
    let may_rewind =
        || manager.phase() == Phase::Running && manager.update(|state| state.report.rewind.primary.is_some());
    if may_rewind() && hangs.await && may_rewind() {
        manager.notice("ServerRestarted", "killing mysqld, because it hangs and a failover has replaced it".to_owned());
        manager.replaced.notify_waiters();
    }
}
