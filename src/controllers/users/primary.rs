//! A session on the writable primary of a cluster. Before each change, it checks that the server is still the writable
//! primary. The deadline of a change is no later than the end of this process's leadership.

use std::{sync::Arc, time::Duration};

use secrecy::ExposeSecret;
use tokio::time::Instant;

use super::problem::Problem;
use crate::{
    controllers::{
        model::{connect::session_options, desired::Desired},
        shared::Shared,
    },
    core::model::{
        id::{ClusterKey, ServerAddr},
        version::Version,
    },
    mysql::{
        dialect::{
            account_name,
            users::{Needs, SESSION, Statement, account::read_accounts},
        },
        error::SessionError,
        session::{ConnectionHints, Session},
    },
    telemetry::event::{EventType, KubernetesEvent},
};

/// Timeout for connecting, for a query and for a change, in milliseconds.
const TIMEOUT_MS: u64 = 5000;
/// MySQL errors that mean a missing privilege: on a database, for `GRANT`, on a table, on a column, a global one, on a
/// routine, to create a user by `GRANT`, and for `PROXY`.
const DENIED: [u16; 8] = [1044, 1045, 1142, 1143, 1227, 1370, 1410, 1698];
/// MySQL errors that clear by themselves: shutdown, lock wait timeout, deadlock, read-only (two codes) and a killed
/// query.
const TRANSIENT: [u16; 6] = [1053, 1205, 1213, 1290, 1836, 1317];
/// MySQL's syntax error, which quotes a part of the statement.
const ER_PARSE_ERROR: u16 = 1064;
/// MySQL's error for a missing table.
const ER_NO_SUCH_TABLE: u16 = 1146;
/// Condition reason while the cluster cannot be changed.
pub(super) const NOT_READY: &str = "ClusterNotReady";

/// A connection to the primary.
pub(super) struct Primary {
    /// The cluster's validated spec.
    pub(super) cluster: Arc<Desired>,
    /// Address of the server.
    pub(super) addr: ServerAddr,
    /// Whether the server compares database and table names in lower case.
    pub(super) lower_case_names: bool,
    shared: Shared,
    session: Session,
    /// Baton's own account, quoted.
    account: String,
}

impl Primary {
    /// Connects to the cluster's primary, if it is writable and no recovery runs.
    pub(super) async fn connect(shared: &Shared, key: &ClusterKey) -> Result<Self, Problem> {
        let shared = Shared { ownership: Some(shared.owners.subscribe(key)), ..shared.clone() };
        let addr = writable_primary(&shared, key)?;
        let cluster = shared.registry.resources(key).desired.ok_or_else(|| no_primary(key))?;
        let (options, hints) = (session_options(&cluster.connect), ConnectionHints::default());
        let session = Box::pin(Session::connect(&addr, &options, &hints, "baton/users", TIMEOUT_MS)).await;
        let session = session.map_err(|error| {
            let error = cluster.connect.redact(&error.message);
            Problem::waiting(NOT_READY, format!("failed to connect to the primary {addr}: {error}"))
        })?;
        let mut primary = Self { cluster, addr, lower_case_names: false, shared, session, account: String::new() };
        let [account, lower_case, read_only] = primary.rows(SESSION).await?.pop().ok_or_else(|| no_primary(key))?;
        if read_only != "0" {
            return Err(no_primary(key));
        }
        let (user, host) = account.rsplit_once('@').unwrap_or((account.as_str(), "%"));
        (primary.account, primary.lower_case_names) = (account_name(user, host), lower_case != "0");
        Ok(primary)
    }

    pub(super) fn version(&self) -> Version {
        self.session.version
    }

    /// Runs a query, and returns its `N` columns as text. NULL becomes an empty string.
    pub(super) async fn rows<const N: usize>(&mut self, query: &str) -> Result<Vec<[String; N]>, Problem> {
        let label = "the query for accounts or databases";
        let rows = self.session.text_rows(label, query, TIMEOUT_MS).await;
        let rows = rows.map_err(|error| self.problem(label, &read_accounts(), error))?;
        Ok(rows.iter().map(|row| std::array::from_fn(|index| row.get(index).cloned().unwrap_or_default())).collect())
    }

    /// Executes a statement. After a problem that is not `stalled`, the session must not be used again.
    pub(super) async fn change(&mut self, statement: &Statement) -> Result<(), Problem> {
        let key = &self.cluster.key;
        if writable_primary(&self.shared, key)? != self.addr {
            return Err(no_primary(key));
        }
        let until = Instant::now() + self.shared.leadership_left().min(Duration::from_millis(TIMEOUT_MS));
        let Statement { text, label, needs } = statement;
        let changed = self.session.change(label, text.expose_secret(), until).await;
        changed.map_err(|error| self.problem(label, needs, error))?;
        tracing::info!(cluster = %key, server = %self.addr, statement = label, "changed a user or database");
        Ok(())
    }

    /// Logs a warning about a deleted `MysqlUser`, and publishes it as an Event on the cluster, which outlives that.
    pub(super) fn warn(&self, reason: &str, message: &str) {
        let (key, event) = (&self.cluster.key, KubernetesEvent::new(EventType::Warning, reason, "Delete", message));
        tracing::warn!(cluster = %key, reason, detail = message, "an account was not dropped");
        self.shared.events.cluster(key, &self.cluster.uid, &event);
    }

    /// Returns the problem `MissingRights`, with the `GRANT` statement that gives Baton's account the privileges
    /// `needs`.
    pub(super) fn denied(&self, failure: &str, needs: &Needs) -> Problem {
        let message = format!("{failure}; run this on the primary: {}", needs.grant_to(&self.account));
        Problem::stalled("MissingRights", message)
    }

    fn problem(&self, label: &str, needs: &Needs, error: SessionError) -> Problem {
        let error = if error.code == Some(ER_PARSE_ERROR) { error.without_server_message() } else { error };
        let failure = format!("{label} failed on {}: {error}", self.addr);
        match error.code {
            Some(code) if DENIED.contains(&code) => self.denied(&failure, needs),
            Some(ER_NO_SUCH_TABLE) => Problem::stalled("TableMissing", format!("{failure}; create the table first")),
            Some(code) if !TRANSIENT.contains(&code) && !error.came_too_late() => {
                Problem::stalled("StatementFailed", failure)
            }
            Some(_) => Problem::waiting(NOT_READY, failure),
            // The message of a timeout has a duration, which would change the status on every attempt.
            None => Problem::waiting(NOT_READY, format!("the primary {} did not respond to {label}", self.addr)),
        }
    }

    pub(super) async fn close(self) {
        self.session.close().await;
    }
}

fn writable_primary(shared: &Shared, key: &ClusterKey) -> Result<ServerAddr, Problem> {
    if let Some(conflict) = shared.ownership_conflict() {
        return Err(Problem::waiting(NOT_READY, conflict.message));
    }
    let view = shared.registry.view(key).filter(|view| view.recovering.is_none() && view.primary_accepts_clients());
    view.and_then(|view| view.primary).filter(|_| shared.leads()).ok_or_else(|| no_primary(key))
}

fn no_primary(key: &ClusterKey) -> Problem {
    Problem::waiting(NOT_READY, format!("waiting for MysqlCluster {} to have a writable primary", key.name))
}
