//! The state that the lifecycle of an instance shares with the request handlers.

use std::{
    io,
    sync::{Mutex, PoisonError},
};

use tokio::sync::{Mutex as AsyncMutex, oneshot};

use super::{
    Settings, accounts,
    configure::Stored,
    export::Job,
    files,
    provision::Order,
    sql::{Login, Sql, SqlError},
};
use crate::{
    backup::Progress,
    core::instances::{
        cause::Problem,
        protocol::{Phase, Report},
        settings::Config,
    },
};

/// An instance manager.
#[derive(Debug)]
pub(super) struct Manager {
    pub(super) settings: Settings,
    /// The manager's own account.
    pub(super) login: Login,
    /// The merged options that are in effect on the running server. The lock keeps a start and a change of the options
    /// apart.
    pub(super) live_options: AsyncMutex<Config>,
    /// Lock for changing the generated accounts.
    pub(super) accounts: AsyncMutex<()>,
    /// The export whose result has not been returned yet.
    pub(super) export: AsyncMutex<Option<Job>>,
    /// Step of the running restore or backup.
    pub(super) progress: Progress,
    /// The session for short queries. It stays open, so that it also works when `max_connections` is reached.
    session: AsyncMutex<Option<Sql>>,
    state: Mutex<State>,
}

/// The changing state of a manager.
#[derive(Debug)]
pub(super) struct State {
    /// The report, without what the other fields hold. Its problem is that of the lifecycle.
    pub(super) report: Report,
    /// The user's options.
    pub(super) options: Stored,
    /// Failure to load a renewed server certificate.
    pub(super) certificate_problem: Option<Problem>,
    /// Receiver of the next order, in [`Phase::Waiting`].
    pub(super) waiting: Option<oneshot::Sender<Order>>,
}

impl Manager {
    /// Reads the state that an earlier container of the pod, or an earlier pod, has left.
    pub(super) fn new(settings: Settings) -> io::Result<Self> {
        let volume = settings.volume();
        let has_data = volume.has_data();
        // `supervise` reads this file again, and reports an error.
        let inherited = files::read_json(&volume.inherited()).ok().flatten().filter(|_| has_data).unwrap_or_default();
        let restored = files::read_json(&volume.restored()).ok().flatten().filter(|_| has_data);
        let report = Report { has_data, inherited, restored, ..Report::default() };
        let state = State { report, options: Stored::load(&settings)?, certificate_problem: None, waiting: None };
        Ok(Self {
            login: Login { socket: settings.image.socket(), user: accounts::MANAGER, password: accounts::password()? },
            settings,
            live_options: AsyncMutex::default(),
            accounts: AsyncMutex::default(),
            export: AsyncMutex::default(),
            progress: Progress::default(),
            session: AsyncMutex::default(),
            state: Mutex::new(state),
        })
    }

    /// Reads or changes the state.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let before = state.report.phase;
        let result = change(&mut state);
        if state.report.phase != before {
            tracing::info!(phase = ?state.report.phase, "the instance entered another phase");
        }
        result
    }

    pub(super) fn phase(&self) -> Phase {
        self.update(|state| state.report.phase)
    }

    pub(super) fn enter(&self, phase: Phase) {
        self.update(|state| state.report.phase = phase);
    }

    /// Enters [`Phase::Failed`].
    pub(super) fn fail(&self, problem: Problem) {
        tracing::error!(cause = %problem.cause, error = problem.message, "a step of the instance failed");
        self.update(|state| (state.report.phase, state.report.problem) = (Phase::Failed, Some(problem)));
    }

    /// Returns the user's options, without the changes that MySQL rejected.
    pub(super) fn effective_config(&self) -> Config {
        self.update(|state| state.options.effective.clone())
    }

    /// Runs an idempotent statement on the shared session. The operator kills that session when it fences the server,
    /// so the statement is repeated once on a new one.
    pub(super) async fn query(&self, text: &str) -> Result<Vec<Vec<String>>, SqlError> {
        let mut kept = self.session.lock().await;
        // The session is out of its place while it is used. If the caller gives up, no late response is left in it.
        if let Some(mut sql) = kept.take()
            && let Ok(rows) = sql.rows(text).await
        {
            *kept = Some(sql);
            return Ok(rows);
        }
        let mut sql = Sql::connect(&self.login).await?;
        let rows = sql.rows(text).await;
        *kept = Some(sql).filter(|_| !rows.as_ref().is_err_and(|error| error.code.is_none()));
        rows
    }
}
