//! Determines from a server's binary log whether Baton itself wrote a set of transactions.

use mysql_async::{
    BinlogStreamRequest,
    binlog::events::{Event, QueryEvent, TableMapEvent},
};

use super::{STEP_MS, follow, gtid, kind, next};
use crate::{
    dialect::own,
    error::SessionError,
    options::Options,
    rows::Named,
    session::{ConnectionHints, Session},
};
use baton_core::model::{gtid::GtidSet, id::ServerAddr, observation::FailureKind};

/// `ER_SOURCE_FATAL_ERROR_READING_BINLOG`: for example, the binary log with a requested transaction has been purged.
const UNREADABLE: u16 = 1236;

/// Returns whether the binary log of `addr` has every transaction in `set`, and shows that each of them is one of
/// Baton's own or [harmless](own::is_harmless). The server may first have to skip most of a large file.
pub(crate) async fn written_by_baton(
    addr: &ServerAddr,
    options: &Options,
    set: &GtidSet,
) -> Result<bool, SessionError> {
    match read(addr, options, set).await {
        Err(error) if error.code == Some(UNREADABLE) => Ok(false),
        result => result,
    }
}

async fn read(addr: &ServerAddr, options: &Options, set: &GtidSet) -> Result<bool, SessionError> {
    let malformed = |error: &dyn std::fmt::Display| SessionError::new(FailureKind::Statement, &error.to_string());
    let mut session = Session::connect(addr, options, &ConnectionHints::default(), "baton/export", STEP_MS).await?;
    let rows = session.query("SELECT @@gtid_executed", own::EXECUTED, 1, STEP_MS).await?;
    let executed = rows.iter().flatten().find_map(|row| Named(row).text(&["executed"])).unwrap_or_default();
    let executed: GtidSet = executed.parse().map_err(|error| malformed(&error))?;
    let have = executed.subtract(set).to_string();
    let request = BinlogStreamRequest::new(follow::random_id()).with_gtid().with_gtid_set(follow::sids(&have)?);
    let mut stream = session.dump(request.with_non_blocking(), STEP_MS).await?;
    // An empty transaction shows no author, so it is never added to `proven`.
    let (mut current, mut proven) = (None, GtidSet::default());
    while let Some(event) = next(&mut stream).await? {
        if matches!(event.header().event_type_raw(), kind::GTID | kind::GTID_TAGGED) {
            if proven.contains(set) {
                break;
            }
            current =
                Some(gtid(&event).map_err(|error| malformed(&error))?).filter(|(source, at)| set.has(source, *at));
        } else if let Some((source, number)) = &current {
            match author(&event) {
                Author::Baton => proven.insert(source, *number),
                Author::Other => return Ok(false),
                Author::Unknown => {}
            }
        }
    }
    Ok(proven.contains(set))
}

/// The author of a transaction, as far as one of its events shows.
enum Author {
    Baton,
    Other,
    Unknown,
}

fn author(event: &Event) -> Author {
    let is = |own: bool| if own { Author::Baton } else { Author::Other };
    match event.header().event_type_raw() {
        kind::QUERY => match event.read_event::<QueryEvent<'_>>() {
            Ok(query) if matches!(query.query().trim(), "BEGIN" | "COMMIT") => Author::Unknown,
            query => is(query.is_ok_and(|query| own::is_statement(&query.query()) || own::is_harmless(&query.query()))),
        },
        kind::TABLE_MAP => {
            let table = event.read_event::<TableMapEvent<'_>>();
            is(table.is_ok_and(|table| own::is_table(&table.database_name(), &table.table_name())))
        }
        // A row event follows the table map that names its table. The driver follows a compressed payload with its
        // decompressed events.
        kind::WRITE_ROWS | kind::UPDATE_ROWS | kind::ROWS_QUERY | kind::XID | kind::PAYLOAD => Author::Unknown,
        kind::STOP | kind::ROTATE | kind::FORMAT | kind::PREVIOUS_GTIDS => Author::Unknown,
        other if kind::HEARTBEATS.contains(&other) => Author::Unknown,
        _ => Author::Other,
    }
}
