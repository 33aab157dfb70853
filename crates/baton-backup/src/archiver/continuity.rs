//! Checks that the primary's binary log continues the archive. GTIDs alone cannot show that: a server reuses them after
//! its binary logs were reset, or after its volume was reverted to a snapshot. The check therefore compares the commit
//! time of one archived transaction, the witness.

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::transactions::{Piece, Transaction};

use super::{log::Log, primary::Primary};
use crate::{Result, head::Witness};

/// Returns the reason why the primary does not continue the archive. If it does, updates the witness and returns
/// `None`.
pub(super) async fn find_break(primary: &mut Primary, log: &mut Log) -> Result<Option<&'static str>> {
    let (executed, purged) = (primary.seen.executed.clone(), primary.seen.purged.clone());
    // After a failover, the new primary never reuses the lost GTIDs. A server that has lost its own will reuse them.
    let lost = log.lost(&executed);
    if !lost.is_empty()
        && (log.checkpoint.server.as_ref() == Some(&primary.uuid) || !lost.of_source(&primary.uuid).is_empty())
    {
        return Ok(Some("it has returned to an earlier state, or its binary logs were reset"));
    }
    let state = primary.log_state().await?;
    match primary.checked.take() {
        Some(checked) if checked == state => {
            primary.checked = Some(state);
            return Ok(None);
        }
        Some(checked) if !purged.contains(&checked.purged) => return Ok(Some("its binary logs were reset")),
        _ => {}
    }
    let known = log.checkpoint.witness.clone().filter(|it| executed.has(&it.source, it.number));
    if let Some(witness) = known.as_ref().filter(|it| purged.has(&it.source, it.number)) {
        // `PURGE BINARY LOGS` deletes the oldest files first. If the witness is purged but its file number is not, the
        // logs were reset.
        let oldest = primary
            .rows(baton_mysql::dialect::binlog::LIST)
            .await?
            .concat()
            .first()
            .map_or(0, |name| file_number(name));
        if witness.server == primary.uuid && oldest <= witness.file {
            return Ok(Some("its binary logs were reset"));
        }
    } else if let Some((source, number)) = known.as_ref().map(|it| (it.source.clone(), it.number)).or_else(|| {
        let own = log.position.gtids.intersect(&executed).subtract(&purged).of_source(&primary.uuid);
        own.runs().last().map(|(source, _, last)| (source.to_owned(), last))
    }) {
        let found = fetch(primary, &source, number).await?;
        if known.is_some_and(|known| known.committed_us != found.committed_us) {
            return Ok(Some("it has another transaction under the GTID of an archived one"));
        }
        log.checkpoint.witness = Some(found);
    }
    primary.checked = Some(state);
    Ok(None)
}

/// Reads one transaction from the primary's binary log.
async fn fetch(primary: &Primary, source: &str, number: u64) -> Result<Witness> {
    let mut wanted = GtidSet::default();
    wanted.insert(source, number);
    let read = async {
        let mut follower = primary.session.follower(&primary.seen.executed.subtract(&wanted)).await?;
        loop {
            if let Piece::Event(event) = follower.next().await?
                && let Some(found) = event.begins.filter(|it| wanted.has(&it.source, it.number))
            {
                return Ok(witness(&found, &primary.uuid, follower.file()));
            }
        }
    };
    Box::pin(read).await.map_err(|error| primary.server.failed(&error))
}

pub(super) fn witness(transaction: &Transaction, server: &str, file: &str) -> Witness {
    let Transaction { source, number, committed_us } = transaction.clone();
    Witness { source, number, committed_us, server: server.to_owned(), file: file_number(file) }
}

fn file_number(name: &str) -> u64 {
    name.rsplit('.').next().and_then(|number| number.parse().ok()).unwrap_or_default()
}
