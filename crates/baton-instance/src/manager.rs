//! The state that the lifecycle of an instance shares with the request handlers.

use std::{
    collections::BTreeMap,
    io,
    sync::{Mutex, PoisonError},
};

use baton_backup::{Progress, repository::Repository};
use baton_core::instances::{
    cause::Problem,
    protocol::{Notice, Phase, Report, Restored},
    rewind,
    settings::Config,
};
use baton_mysql::local::{KeptSession, Login, Sql, SqlError};
use jiff::Timestamp;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify, mpsc, oneshot},
    time::Instant,
};

use super::{Settings, accounts, configure::Stored, export::Job, files, options, provision::Order, repair, standby};

/// Number of notices in a report.
const NOTICES_MAX: usize = 16;

/// An instance manager.
#[derive(Debug)]
pub(super) struct Manager {
    pub(super) settings: Settings,
    /// The manager's own account.
    pub(super) login: Login,
    /// The merged options that are in effect on the running server. The lock serializes server starts and option
    /// changes.
    pub(super) live_options: AsyncMutex<Config>,
    /// Lock for changing the generated accounts.
    pub(super) accounts: AsyncMutex<()>,
    /// Lock that a rewind holds while it changes the volume.
    pub(super) cutting: AsyncMutex<()>,
    /// The export whose result has not been returned yet.
    pub(super) export: AsyncMutex<Option<Job>>,
    /// Step of the running restore or backup.
    pub(super) progress: Progress,
    /// The state of the repairs. It is locked while one runs.
    pub(super) repairs: AsyncMutex<repair::History>,
    /// Signal to kill the running server and to start it again.
    pub(super) restart: Notify,
    /// Like `restart`, for a primary that a failover has replaced, and that may be rewound first.
    pub(super) replaced: Notify,
    /// Signal to shut down.
    pub(super) stop: Notify,
    /// The state of `spec.standby` and `spec.import`.
    pub(super) standby: standby::Standby,
    /// The session for short queries.
    session: KeptSession,
    state: Mutex<State>,
}

/// The changing state of a manager.
#[derive(Debug)]
pub(super) struct State {
    /// The report, without the parts that the other fields hold. Its problem is that of provisioning or starting the
    /// server.
    pub(super) report: Report,
    /// The user's options.
    pub(super) options: Stored,
    /// Failure to load a renewed server certificate.
    pub(super) certificate_problem: Option<Problem>,
    /// Paths in the user's options that were replaced by their defaults.
    pub(super) path_problem: Option<Problem>,
    /// Lasting failure of the repairs.
    pub(super) repair_problem: Option<Problem>,
    /// The warnings of the report, by topic.
    pub(super) warnings: BTreeMap<&'static str, String>,
    /// Number of bytes of each query log that have been copied.
    pub(super) logs_copied: [u64; 2],
    /// Statements that the next start runs without the binary log.
    pub(super) local_repair: String,
    /// Whether this process has written the volume's `unflushed` marker. The marker of an earlier process must stay
    /// until `power::begin` has evaluated it.
    pub(super) marked: bool,
    /// The account that the manager uses while its own is damaged.
    substitute: Option<Login>,
    /// The repository of the running restore.
    pub(super) repository: Option<Repository>,
    /// Channel that passes the operator's next order to `provision`, in [`Phase::Waiting`].
    pub(super) waiting: Option<oneshot::Sender<Order>>,
    /// Time since which a crashed primary waits, and the channel for the operator's verdicts.
    pub(super) crashed: Option<(Instant, mpsc::Sender<rewind::Request>)>,
}

impl Manager {
    /// Reads the state that an earlier container of the pod, or an earlier pod, has left.
    pub(super) fn new(settings: Settings) -> io::Result<Self> {
        let volume = settings.volume();
        let has_data = volume.has_data();
        // Errors are ignored here. `supervise` reads this file again, and reports them.
        let inherited = files::read_json(&volume.inherited()).ok().flatten().filter(|_| has_data).unwrap_or_default();
        let restored = files::read_json(&volume.restored()).ok().flatten().filter(|_| has_data);
        let restored = restored.map(|it: Restored| Restored { cluster_created: it.cluster_created.or(Some(0)), ..it });
        let restore_notes =
            files::read_json(&volume.restore_notes()).ok().flatten().filter(|_| has_data).unwrap_or_default();
        let standby = Some(Box::new(standby::load(volume)?));
        let rewind = Box::new(rewind::State { has_failed: volume.rewinding().exists(), ..rewind::State::default() });
        let report = Report {
            has_data,
            inherited,
            restored,
            restore_notes,
            repairs: true,
            standby,
            rewind,
            ..Report::default()
        };
        let state = State {
            report,
            options: Stored::load(&settings)?,
            certificate_problem: None,
            path_problem: None,
            repair_problem: None,
            warnings: BTreeMap::new(),
            logs_copied: [0; 2],
            local_repair: String::new(),
            marked: false,
            substitute: None,
            repository: None,
            waiting: None,
            crashed: None,
        };
        Ok(Self {
            login: Login {
                socket: settings.image.socket(),
                user: accounts::MANAGER.to_owned(),
                password: accounts::password()?,
            },
            settings,
            live_options: AsyncMutex::default(),
            accounts: AsyncMutex::default(),
            cutting: AsyncMutex::default(),
            export: AsyncMutex::default(),
            progress: Progress::default(),
            repairs: AsyncMutex::default(),
            restart: Notify::new(),
            replaced: Notify::new(),
            stop: Notify::new(),
            standby: standby::Standby::default(),
            session: KeptSession::default(),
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

    /// Adds a notice to the report. The operator publishes it as an Event.
    pub(super) fn notice(&self, reason: &str, message: String) {
        tracing::warn!(reason, detail = message, "the instance has a notice");
        let notice = Notice { at_us: Timestamp::now().as_microsecond(), reason: reason.to_owned(), message };
        self.update(|state| {
            let notices = &mut state.report.notices;
            notices.push(notice);
            notices.drain(..notices.len().saturating_sub(NOTICES_MAX));
        });
    }

    /// Sets or clears the warning about `topic`.
    pub(super) fn warn(&self, topic: &'static str, message: Option<String>) {
        self.update(|state| match message {
            Some(message) => state.warnings.insert(topic, message),
            None => state.warnings.remove(topic),
        });
    }

    /// Returns the account to use on the running server.
    pub(super) fn current_login(&self) -> Login {
        self.update(|state| state.substitute.clone()).unwrap_or_else(|| self.login.clone())
    }

    /// Makes the manager log in as `login`, or with `None` as its own account again. Also rewrites the client option
    /// file, which `kubectl baton sql` uses.
    pub(super) fn substitute(&self, login: Option<Login>) -> io::Result<()> {
        self.update(|state| state.substitute = login);
        let Login { user, password, socket } = self.current_login();
        files::write(&self.settings.image.client_file(), &options::client(&user, &password.0, &socket))
    }

    /// Opens a session on the running server.
    pub(super) async fn connect(&self) -> Result<Sql, SqlError> {
        Sql::connect(&self.current_login()).await
    }

    /// Runs an idempotent statement on the shared session.
    pub(super) async fn query(&self, text: &str) -> Result<Vec<Vec<String>>, SqlError> {
        let login = self.current_login();
        self.session
            .run(&login, |sql| {
                let text = text.to_owned();
                Box::pin(async move { sql.rows(&text).await })
            })
            .await
    }
}
