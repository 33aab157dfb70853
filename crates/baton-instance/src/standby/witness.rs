//! Recognizes the history of the other side on another of its servers, which a Service can choose at any time. All
//! servers log a transaction with its original commit time, so one transaction shows whether its GTID was used again.

use std::time::Duration;

use baton_backup::protocol::Server;
use baton_core::{instances::protocol::CloneRequest, model::gtid::GtidSet, standby::feed::Offer};
use baton_mysql::{binlog::transactions::Piece, dialect::instance::standby::LAST_APPLIED, session::Session};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::source::STEP_MS;

/// Time in which a server must find the transaction. It reads one binary log from its start.
const SEARCH: Duration = Duration::from_secs(120);

/// A transaction that a replica of the other side has applied. It is stored on the volume, so fields may only be added.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Witness {
    gtid: GtidSet,
    committed_us: i64,
    /// The UUID of a server that has the transaction, while all readings since have come from that server.
    pub(super) server: String,
}

/// What a reading of the source means for a witness.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A newer transaction can take its place.
    Replace,
    /// Another server has its GTID.
    Compare,
    /// Another server does not have its GTID yet.
    Wait,
}

impl Witness {
    /// Returns the transaction that the server with the UUID `server` has applied last, if it is a replica.
    pub(super) async fn read(session: &mut Session, server: &str) -> Result<Option<Self>, String> {
        let rows = session.text_rows("a query on the source", LAST_APPLIED, STEP_MS).await;
        Ok(rows.map_err(|error| error.to_string())?.first().and_then(|row| {
            let (gtid, committed_us) = (row.first()?.parse().ok()?, row.get(1)?.parse().ok()?);
            Some(Self { gtid, committed_us, server: server.to_owned() })
        }))
    }

    /// `newest` is the witness of the server that made `offer`.
    pub(super) fn step(&self, offer: &Offer, newest: Option<&Self>) -> Step {
        // A failover can lose a transaction, but the new primary does not use its GTID again.
        let follows_failover =
            |newest: &Self| newest.committed_us > self.committed_us && newest.origin() != self.origin();
        if self.server == offer.uuid || offer.purged.contains(&self.gtid) {
            Step::Replace
        } else if offer.gtids.contains(&self.gtid) {
            Step::Compare
        } else if newest.is_some_and(follows_failover) {
            Step::Replace
        } else {
            Step::Wait
        }
    }

    fn origin(&self) -> Option<&str> {
        self.gtid.runs().next().map(|(source, ..)| source)
    }

    /// Checks whether a server that has `executed` has logged this transaction under its GTID.
    pub(super) async fn is_logged(&self, login: CloneRequest, executed: &GtidSet) -> Result<bool, String> {
        let search = async {
            let source = Server(login).connect().await.map_err(|error| error.message)?;
            let others = executed.subtract(&self.gtid);
            let mut follower = source.follow(&others).await.map_err(|error| error.to_string())?;
            loop {
                if let Piece::Event(event) = follower.next().await.map_err(|error| error.to_string())?
                    && let Some(found) = event.begins.filter(|it| self.gtid.has(&it.source, it.number))
                {
                    return Ok(found.committed_us == self.committed_us);
                }
            }
        };
        timeout(SEARCH, Box::pin(search)).await.unwrap_or_else(|_| Err(format!("it has not sent {}", self.gtid)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "11111111-1111-1111-1111-111111111111";
    const NEW: &str = "22222222-2222-2222-2222-222222222222";

    fn witness(origin: &str, number: u64, committed_us: i64) -> Witness {
        Witness { gtid: format!("{origin}:{number}").parse().unwrap(), committed_us, server: "first".to_owned() }
    }

    fn offer(uuid: &str, purged: u64, executed: u64) -> Offer {
        let set = |last: u64| format!("{OLD}:1-{last}").parse().unwrap();
        Offer { uuid: uuid.to_owned(), purged: set(purged), gtids: set(executed), ..Offer::default() }
    }

    #[test]
    fn witness_is_kept_until_another_server_has_its_gtid_or_cannot_have_it() {
        let known = witness(OLD, 10, 100);
        assert_eq!(known.step(&offer("first", 1, 12), None), Step::Replace);
        assert_eq!(known.step(&offer("second", 1, 12), None), Step::Compare);
        assert_eq!(known.step(&offer("second", 10, 12), None), Step::Replace);
        let behind = offer("second", 1, 9);
        assert_eq!(known.step(&behind, Some(&witness(OLD, 9, 200))), Step::Wait);
        assert_eq!(known.step(&behind, Some(&witness(NEW, 9, 50))), Step::Wait);
        assert_eq!(known.step(&behind, Some(&witness(NEW, 9, 200))), Step::Replace);
    }
}
