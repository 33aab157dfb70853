//! Reads a server's position, and follows its binary log by GTID auto-positioning. The reader never sends a semi-sync
//! ACK, so no commit waits for it.

use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};

use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::FailureKind,
    version::{Flavor, Version},
};
use mysql_async::Sid;

use super::{
    STEP_MS,
    dump::Dump,
    transactions::{Piece, Splitter},
};
use crate::{
    dialect::binlog,
    driver::within,
    error::SessionError,
    options::Options,
    rows::Named,
    session::{ConnectionHints, Session},
    unlogged::Rows,
};

/// Start and size of the range of server IDs for followers. The server disconnects another reader with the same ID.
const FOLLOWER_ID: u32 = 4_290_000_000;
const FOLLOWERS: u64 = 4_000_000;
/// Timeout of the query for the position, in milliseconds.
const QUERY_MS: u64 = 5000;
/// Timeout for the next piece, in milliseconds. The server may first skip most of a large file.
const PIECE_MS: u64 = 120_000;

/// The transactions of a server at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// Time on the server's clock before the sets were read, in microseconds since the Unix epoch.
    pub now_us: i64,
    /// Value of `gtid_executed`. It lacks a commit that still waits for a semi-sync ACK.
    pub executed: GtidSet,
    /// Value of `gtid_purged`.
    pub purged: GtidSet,
    /// Whether clients could write to the server after the sets were read.
    pub writable: bool,
}

/// A session on a server with MySQL 8.0 or later.
#[derive(Debug)]
pub struct Source {
    session: Session,
    addr: ServerAddr,
    options: Box<Options>,
}

impl Source {
    /// Connects.
    ///
    /// # Errors
    /// The connection fails, or the server's version has no transaction lengths in its binary log.
    pub async fn connect(addr: &ServerAddr, options: &Options) -> Result<Self, SessionError> {
        let hints = ConnectionHints::default();
        let session = Box::pin(Session::connect(addr, options, &hints, "baton/archive", options.connect_ms)).await?;
        if session.version.flavor != Flavor::MySql || !session.version.has_clone() {
            return Err(unusable(&format!("it runs {}, but backups need MySQL 8.0.27 or later", session.version)));
        }
        Ok(Self { session, addr: addr.clone(), options: Box::new(options.clone()) })
    }

    /// Returns the server's version.
    pub fn version(&self) -> Version {
        self.session.version
    }

    /// Reads the position.
    ///
    /// # Errors
    /// The query fails, or the server does not use GTIDs. The session must then be dropped.
    pub async fn position(&mut self) -> Result<Position, SessionError> {
        let results = self.session.query("the query for the GTID position", binlog::POSITION, 4, QUERY_MS).await?;
        let text = |name: &str| results.iter().flatten().find_map(|row| Named(row).text(&[name])).unwrap_or_default();
        if text("gtid_mode") != "ON" {
            return Err(unusable(&format!("its gtid_mode is {}; set it to ON", text("gtid_mode"))));
        }
        let set = |name| text(name).parse::<GtidSet>().map_err(|error| unusable(&error.to_string()));
        Ok(Position {
            now_us: text("now_us").parse().map_err(|_| unusable("it reports no valid time"))?,
            executed: set("executed")?,
            purged: set("purged")?,
            writable: text("fenced") == "0",
        })
    }

    /// Asks for all transactions that are not in `have`.
    pub async fn follow(self, have: &GtidSet) -> Result<Follower, SessionError> {
        let follower = self.follower(have).await;
        self.session.close().await;
        follower
    }

    /// Like [`Source::follow`], and keeps this session.
    pub async fn follower(&self, have: &GtidSet) -> Result<Follower, SessionError> {
        let text = have.to_string();
        let have = sids(&text)?;
        let start = async {
            let mut dump = Dump::connect(&self.addr, &self.options, self.session.tls).await?;
            dump.execute(binlog::FOLLOWER).await?;
            dump.request(random_id(), have).await.map(|()| dump)
        };
        let dump = step(Box::pin(start)).await?;
        Ok(Follower { dump, splitter: Splitter::default() })
    }
}

impl Rows for Source {
    type Error = SessionError;

    async fn rows(&mut self, text: &str) -> Result<Vec<Vec<String>>, SessionError> {
        self.session.text_rows("a query of the archiver", text, QUERY_MS).await
    }
}

/// An endless stream of a server's transactions.
#[derive(derive_more::Debug)]
pub struct Follower {
    #[debug(skip)]
    dump: Dump,
    #[debug(skip)]
    splitter: Splitter,
}

impl Follower {
    /// Waits for the next piece. Call this only if the server is known to have more transactions.
    ///
    /// # Errors
    /// The connection fails, nothing arrives in time, or an event is malformed. The stream must then be dropped.
    pub async fn next(&mut self) -> Result<Piece, SessionError> {
        let read = async {
            loop {
                let event = step(self.dump.event()).await?;
                if let Some(piece) = self.splitter.push(event).map_err(|error| unusable(&error.to_string()))? {
                    return Ok(piece);
                }
            }
        };
        within("the binary log dump request", Duration::from_millis(PIECE_MS), read).await?
    }

    /// Returns the name of the server's file from which the last piece came.
    pub fn file(&self) -> &str {
        &self.splitter.file
    }
}

async fn step<T>(work: impl Future<Output = std::io::Result<T>>) -> Result<T, SessionError> {
    let result = within("the binary log dump request", Duration::from_millis(STEP_MS), work).await?;
    result.map_err(|error| unusable(&error.to_string()))
}

/// Returns a server ID for one reader of a binary log.
pub(super) fn random_id() -> u32 {
    FOLLOWER_ID + u32::try_from(RandomState::new().hash_one(()) % FOLLOWERS).unwrap_or_default()
}

/// Converts the text of a GTID set to the form of a dump request.
pub(super) fn sids(set: &str) -> Result<Vec<Sid<'_>>, SessionError> {
    let sids = set.split(',').filter(|it| !it.is_empty()).map(str::parse::<Sid<'_>>);
    sids.map(|sid| sid.map_err(|error| unusable(&error.to_string()))).collect()
}

fn unusable(why: &str) -> SessionError {
    SessionError::new(FailureKind::Statement, why)
}
