//! Applies relay logs to an offline server, through a replication channel that has only an applier.

use std::time::Duration;

use baton_backup::{Error, Kind, Result, replay::Batch};
use baton_core::{model::gtid::GtidSet, report::printable};
use baton_mysql::{
    dialect::instance::offline::{RELAY_LOG, REPLAY_ERROR, REPLAY_START, REPLAY_STATE, REPLAY_STOP, mark_executed},
    local,
};
use tokio::time::{Instant, sleep};

use super::{files, manager::Manager, offline::Offline};

/// The errors of a full volume, and of too little memory.
const LOCAL_ERRORS: [&str; 8] = ["3", "1021", "1030", "1037", "1038", "1041", "1114", "1206"];
/// The applier's error for a row whose column has another type.
const CONVERSION_FAILED: &str = "13146";

const POLL: Duration = Duration::from_millis(25);
/// Time for which the applier must be idle before missing transactions count as skipped.
const IDLE: Duration = Duration::from_secs(30);
/// Time for one transaction, which can be an `ALTER TABLE`.
const STALL: Duration = Duration::from_secs(24 * 3600);
/// Time for starting or stopping the channel.
const CHANNEL_TIMEOUT: Duration = Duration::from_secs(300);

/// Applies a batch, and checks that the server then has exactly the planned GTID set. The applier reports no error for
/// transactions that it skips.
pub(super) async fn apply(manager: &Manager, server: &mut Offline, mut batch: Batch) -> Result<()> {
    while let Some(error) = run(manager, server, &batch).await? {
        let executed = server.gtids().await?;
        mark(server, &batch.merged_into(&executed)).await?;
        batch = tokio::task::spawn_blocking(move || batch.unmerged()).await??.ok_or(error)?;
    }
    let executed = server.gtids().await?;
    compare(&executed.intersect(&batch.recorded()), &batch.recorded())?;
    mark(server, &batch.planned().subtract(&executed)).await?;
    compare(&server.gtids().await?, batch.planned())
}

/// Runs the applier on the relay logs. Returns the error at which it has stopped, if any.
async fn run(manager: &Manager, server: &mut Offline, batch: &Batch) -> Result<Option<Error>> {
    files::place_relay_logs(&batch.files, &manager.settings.volume().partial_clone(), RELAY_LOG)?;
    let applied = async {
        server.sql.rows_within(REPLAY_START, CHANNEL_TIMEOUT).await?;
        let failure = wait(server, &batch.recorded()).await?;
        server.sql.rows_within(REPLAY_STOP, CHANNEL_TIMEOUT).await?;
        Ok(failure)
    };
    match applied.await {
        Err(error) => Err(server.explain(error).await),
        failure => failure,
    }
}

async fn wait(server: &mut Offline, wanted: &GtidSet) -> Result<Option<Error>> {
    let (mut last, mut progressed, mut busy) = (GtidSet::default(), Instant::now(), Instant::now());
    loop {
        let [state, idle] = local::first(server.sql.rows(REPLAY_STATE).await?)?;
        let executed = server.gtids().await?;
        if executed.contains(wanted) {
            return Ok(None);
        }
        if state != "ON" {
            let [number, message, gtid, _] = local::first(server.sql.rows(REPLAY_ERROR).await?).unwrap_or_default();
            return Ok(Some(failure(&number, &message, &gtid)));
        }
        if executed != last {
            (last, progressed, busy) = (executed, Instant::now(), Instant::now());
        } else if idle != "1" {
            busy = Instant::now();
        }
        if busy.elapsed() >= IDLE || progressed.elapsed() >= STALL {
            return Ok(None);
        }
        sleep(POLL).await;
    }
}

/// Describes an error of the applier without its statement and its values, which can be passwords or personal data.
pub(super) fn cause(number: &str, message: &str) -> String {
    // This error names only a table and two types.
    if let Some(start) = message.find("Column ").filter(|_| number == CONVERSION_FAILED) {
        return printable::line(&format!("error {number}: {}", &message[start..]));
    }
    let starts = ["Could not execute", "Error '", "Error executing row event: '"];
    let text = starts
        .iter()
        .filter_map(|start| Some(message.find(start)? + if start.ends_with('\'') { start.len() } else { 0 }))
        .min();
    let text = text.map_or("", |start| &message[start..]);
    let end = [" '", "; check the manual", "' on query", ", Error_code"].iter().filter_map(|end| text.find(end)).min();
    let text = text[..end.unwrap_or(text.len())].trim_end_matches('\'').trim_end_matches(" in");
    printable::line(format!("error {number}: {text}").trim_end_matches(": "))
}

fn failure(number: &str, message: &str, gtid: &str) -> Error {
    let cause = cause(number, message);
    if LOCAL_ERRORS.contains(&number) || gtid.is_empty() {
        return Kind::LocalFailure.error(format!("failed to apply the archive: {cause}"));
    }
    Kind::TargetUnreachable.error(format!(
        "the transaction {gtid} cannot be applied ({cause}); name it in to.beforeGtid to end before it, or in skipGtids to \
         leave it out"
    ))
}

/// Records transactions as executed.
async fn mark(server: &mut Offline, gtids: &GtidSet) -> Result<()> {
    if !gtids.is_empty() {
        server.sql.rows_within(&mark_executed(gtids), CHANNEL_TIMEOUT).await?;
    }
    Ok(())
}

/// Fails unless both sets are equal.
pub(super) fn compare(executed: &GtidSet, planned: &GtidSet) -> Result<()> {
    let (missing, extra) = (planned.subtract(executed), executed.subtract(planned));
    match missing.is_empty() && extra.is_empty() {
        true => Ok(()),
        false => Err(Kind::LocalFailure.error(format!(
            "the restored server's GTID set is not the planned one (missing: '{missing}', extra: '{extra}')"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_server_must_have_exactly_the_planned_transactions() {
        let set = |range: &str| format!("3e11fa47-71ca-11e1-9e33-c80aa9429562:{range}").parse::<GtidSet>().unwrap();
        assert!(compare(&set("1-5"), &set("1-5")).is_ok());
        assert!(compare(&set("1-4"), &set("1-5")).unwrap_err().message.ends_with(":5', extra: '')"));
        assert!(compare(&set("1-6"), &set("1-5")).unwrap_err().message.contains("missing: ''"));
    }

    #[test]
    fn failure_names_the_transaction_but_no_statement_and_no_value() {
        for (message, cause) in [
            (
                "Worker 1 failed executing transaction 'u:7' at source log a, end_log_pos 4; Error 'Operation CREATE USER \
                 failed for 'bob'@'%'' on query. Default database: ''. Query: 'CREATE USER bob IDENTIFIED AS 'secret''",
                "(error 1: Operation CREATE USER failed for)",
            ),
            (
                "Could not execute Write_rows event on table app.t; Duplicate entry 'secret' for key 't.a', Error_code: 1062",
                "(error 1: Could not execute Write_rows event on table app.t; Duplicate entry)",
            ),
            ("Something else about secret", "(error 1)"),
        ] {
            let text = failure("1", message, "u:7").message;
            assert!(text.contains(cause) && text.contains("u:7") && !text.contains("secret"), "{text}");
        }
    }
}
