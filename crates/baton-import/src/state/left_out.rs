//! Finds the source's latest transactions that change nothing which the import copies, such as a provider's heartbeat.

use std::sync::LazyLock;

use baton_core::model::gtid::GtidSet;
use baton_mysql::session::Session;
use regex::Regex;

use super::{query, records};
use crate::{connection::Record, error::Result, selection::Selection, sql::server as sql};

/// Number of events that one request lists, and the number of requests in one update.
const EVENTS_MAX: usize = 500;
const REQUESTS_MAX: usize = 3;

/// Matches the description of a statement that changes one table. Captures the default database, the table's database,
/// and the table. RDS logs its heartbeat as a statement.
static CHANGE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let pattern = r"(?isx) ^ (?: use \s `(\w+)`; )? \s* (?: INSERT \s+ INTO | REPLACE \s+ INTO | UPDATE | DELETE \s+ FROM ) \s+
        (?: `?(\w+)`? \. )? `?(\w+)`? \s* (?: \( | (?: SET | VALUES | WHERE ) \b | $ )";
    Regex::new(pattern).ok()
});

/// A position in the source's binary log, and the harmless transactions that were found on the way there.
#[derive(Debug)]
pub struct LeftOut {
    file: String,
    position: u64,
    /// The transaction that is being read, for as long as all its events are harmless.
    current: Option<GtidSet>,
    found: GtidSet,
}

impl LeftOut {
    /// Starts at the end of the binary log.
    ///
    /// # Errors
    /// The source does not respond, or denies the query.
    pub async fn start(session: &mut Session) -> Result<Self> {
        let text = sql::binary_log_status(session.version);
        let [status] = query(session, "read the position of the source's binary log", text).await?;
        let status = records(status).next().unwrap_or_default();
        Ok(Self { file: status.text(0), position: status.number(1), current: None, found: GtidSet::default() })
    }

    /// Returns the harmless transactions.
    pub fn gtids(&self) -> &GtidSet {
        &self.found
    }

    /// Reads the events since the last update. If there are very many, some transactions stay unread.
    ///
    /// # Errors
    /// The source does not respond, or no longer has the file.
    pub async fn update(&mut self, session: &mut Session, selection: &Selection) -> Result<()> {
        for _ in 0..REQUESTS_MAX {
            let (text, file) = (sql::events(&self.file, self.position, EVENTS_MAX), self.file.clone());
            let [events] = query(session, "list the source's latest transactions", &text).await?;
            let is_cut = events.len() == EVENTS_MAX;
            records(events).for_each(|event| self.accept(&event, selection));
            // The events of a compressed transaction share one position, so a cut list cannot be continued.
            self.current.take_if(|_| is_cut);
            if self.file == file {
                break;
            }
        }
        Ok(())
    }

    fn accept(&mut self, event: &Record, selection: &Selection) {
        let (kind, info) = (event.text(2), event.text(5));
        self.position = event.number(4);
        match (kind.as_str(), info.as_str()) {
            ("Rotate", _) => {
                (self.file, self.position) = (info.split(";pos=").next().unwrap_or_default().to_owned(), 4)
            }
            ("Gtid" | "Gtid_tagged", _) => self.current = info.split('\'').nth(1).and_then(|it| it.parse().ok()),
            ("Xid", _) | ("Query", "COMMIT") => self.found = self.found.union(&self.current.take().unwrap_or_default()),
            _ => drop(self.current.take_if(|_| !is_harmless(&kind, &info, selection))),
        }
    }
}

fn is_harmless(kind: &str, info: &str, selection: &Selection) -> bool {
    match kind {
        "Table_map" => {
            let name = info.split_once(" (").and_then(|(_, name)| name.strip_suffix(')')).unwrap_or_default();
            // With a second dot, the end of the database's name is unknown.
            matches!(Vec::from_iter(name.split('.'))[..], [database, table] if selection.ignores(database, table))
        }
        "Query" if info == "BEGIN" => true,
        // A trigger can make such a statement change any table, so only those on MySQL's own database count.
        "Query" => CHANGE.as_ref().and_then(|it| it.captures(info)).is_some_and(|found| {
            let database = found.get(2).or_else(|| found.get(1)).map(|it| it.as_str());
            database == Some("mysql") && selection.ignores("mysql", &found[3])
        }),
        // Each event with rows follows the `Table_map` of its table.
        _ => kind.contains("_rows") || ["Rows_query", "Intvar", "User var", "Transaction_payload"].contains(&kind),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GTID: &str = "11111111-1111-1111-1111-111111111111:7";

    fn is_left_out(events: &[(&str, &str)]) -> bool {
        let mut log = LeftOut { file: String::new(), position: 4, current: None, found: GtidSet::default() };
        let start = [("Gtid", &*format!("SET @@SESSION.GTID_NEXT= '{GTID}'")), ("Query", "BEGIN")];
        for (kind, info) in start.iter().chain(events).chain(&[("Xid", "COMMIT /* xid=1 */")]) {
            let event = Record(["", "", kind, "", "9", info].map(|value| Some(value.into())).into());
            log.accept(&event, &Selection::without(["logs"]));
        }
        *log.gtids() == GTID.parse().unwrap()
    }

    #[test]
    fn transaction_is_left_out_only_if_all_its_tables_are() {
        let rows = |tables: &[&str]| {
            let maps = Vec::from_iter(tables.iter().map(|name| format!("table_id: 9 ({name})")));
            is_left_out(&Vec::from_iter(maps.iter().flat_map(|map| [("Table_map", map.as_str()), ("Write_rows", "")])))
        };
        assert!(rows(&["mysql.heartbeat", "mysql.rds_sysinfo", "logs.visits"]) && rows(&[]));
        for table in ["shop.orders", "mysql.user", "mysql.heartbeats", "logs.old.visits", "Logs.visits"] {
            assert!(!rows(&["mysql.heartbeat", table]), "{table}");
        }
        assert!(!is_left_out(&[("Execute_load_query", "")]));
    }

    #[test]
    fn statement_is_left_out_only_if_it_changes_one_table_of_a_provider() {
        let statement = |text| is_left_out(&[("Query", text)]);
        assert!(statement(
            "INSERT INTO mysql.rds_heartbeat2(id, value) values (1,1) ON DUPLICATE KEY UPDATE value = 1"
        ));
        assert!(statement("use `mysql`; update `heartbeat` set v = 2") && statement("DELETE FROM mysql.rds_sysinfo"));
        for text in [
            "use `shop`; UPDATE heartbeat SET v = 2",
            "UPDATE mysql.heartbeat, shop.orders SET total = 0",
            "UPDATE mysql.heartbeat JOIN shop.orders SET total = 0",
            "use `mysql`; INSERT INTO shop.orders VALUES (1)",
            "INSERT INTO logs.visits VALUES (1)",
            "XA START X'78'",
        ] {
            assert!(!statement(text), "{text}");
        }
    }
}
