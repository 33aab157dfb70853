//! Checks that the primary's history continues the archive. GTID numbers cannot show that: a server uses them again after
//! a reset of its binary logs, or after its volume has returned to a snapshot.

use baton_core::model::gtid::GtidSet;
use baton_mysql::binlog::transactions::{Piece, Transaction};

use super::{log::Log, primary::Primary};
use crate::{Result, head::Witness};

/// Returns why the primary does not continue the archive, if it does not. Otherwise it updates the witness.
pub(super) async fn find_break(primary: &mut Primary, log: &mut Log) -> Result<Option<&'static str>> {
    let (executed, purged) = (primary.seen.executed.clone(), primary.seen.purged.clone());
    // Another server never uses the GTIDs that a failover has lost, but this one will.
    let lost = log.lost(&executed);
    if !lost.is_empty()
        && (log.checkpoint.server.as_ref() == Some(&primary.uuid) || !lost.of_source(&primary.uuid).is_empty())
    {
        return Ok(Some("it has returned to an earlier state, or its binary logs were reset"));
    }
    if primary.checked.as_ref() == Some(&purged) {
        return Ok(None);
    }
    let known = log.checkpoint.witness.clone().filter(|it| executed.has(&it.source, it.number));
    if let Some(witness) = known.as_ref().filter(|it| purged.has(&it.source, it.number)) {
        // A purge deletes the oldest files first.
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
    primary.checked = Some(purged);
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
