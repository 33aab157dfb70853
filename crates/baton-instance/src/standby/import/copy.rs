//! Creates the first server of an import: checks the source, and copies it into an offline server.

use std::time::Duration;

use baton_backup::standby::Import;
use baton_core::{
    instances::{
        cause::{Cause, Problem},
        protocol::{Accounts, CloneRequest},
        settings::Config,
    },
    standby::report::Reason,
};
use baton_import::{Checked, Details, ErrorKind, Progress, TARGET_OPTIONS};
use baton_mysql::dialect::instance::offline::mark_executed;

use super::{
    super::{pause, report, source_of},
    check::{self, TIME_ZONE},
    selection, source,
};
use crate::{accounts, files, manager::Manager, offline::Offline, options, scratch::Scratch, time_zones};

/// Time between two checks of a dry run.
const DRY_RUN: Duration = Duration::from_secs(60);

/// Everything that the outcome of a copy depends on, apart from the source's rows.
#[derive(Debug, Clone, PartialEq)]
struct Inputs {
    import: Import,
    login: CloneRequest,
    options: Config,
    volume_mib: u64,
    digest: u64,
}

/// A failure that another attempt with the same inputs would repeat.
#[derive(Debug)]
pub(in super::super) struct Failure(Inputs, String);

/// The error of an attempt.
struct Error {
    message: String,
    is_permanent: bool,
}

impl From<String> for Error {
    fn from(message: String) -> Self {
        Self { message, is_permanent: false }
    }
}

impl From<baton_import::Error> for Error {
    fn from(error: baton_import::Error) -> Self {
        let is_permanent = matches!(error.kind, ErrorKind::Obstacle | ErrorKind::Precondition | ErrorKind::Statement);
        Self { message: error.message, is_permanent }
    }
}

/// Copies the source into the volume's `clone` directory, and returns the options that the data inherits. A dry run lasts
/// until the spec ends it, or until it finds an obstacle.
pub(in super::super) async fn run(
    manager: &Manager,
    scratch: &mut Scratch,
    (import, login): (&Import, &CloneRequest),
    accounts: &Accounts,
) -> Result<Config, Problem> {
    let (mut wanted, mut tried) = ((import.clone(), login.clone()), None);
    let mut orders = manager.standby.order.subscribe();
    let result = loop {
        match Box::pin(attempt(manager, scratch, &wanted, accounts, &mut tried)).await {
            Ok(None) => {}
            Ok(Some(inherited)) => break Ok(inherited),
            Err(why) => break Err(format!("failed to import {}: {why}", wanted.1.donor)),
        }
        let passed = "the check has found no obstacle; remove spec.import.dryRun to start the copy";
        report(manager, |it| it.obstacle = Some(Reason::DryRun.because(passed)));
        manager.progress.step("waiting, because spec.import.dryRun is set");
        pause(&mut orders, DRY_RUN).await;
        wanted = source_of(manager).and_then(|order| order.import.zip(order.server)).unwrap_or(wanted);
    };
    manager.progress.clear();
    // The condition has room for all obstacles, unlike the problem of an instance.
    report(manager, |it| it.obstacle = result.clone().err().map(|why| Reason::CopyFailed.because(why)));
    result.map_err(|why| Problem::new(Cause::ImportFailed, why))
}

/// Returns `None` after a dry run. `tried` holds the inputs of the last one that passed.
async fn attempt(
    manager: &Manager,
    scratch: &mut Scratch,
    (import, login): &(Import, CloneRequest),
    accounts: &Accounts,
    tried: &mut Option<Inputs>,
) -> Result<Option<Config>, String> {
    if !scratch.process.is_running() {
        *scratch = Scratch::start(&manager.settings, scratch.options.clone()).await.map_err(|it| it.message)?;
    }
    let (mut checked, details) = Box::pin(check::run(manager, scratch, &source(login)?, import)).await?;
    let inputs = Inputs {
        import: import.clone(),
        login: login.clone(),
        options: options::merge(&checked.settings, &manager.effective_config()),
        volume_mib: manager.settings.volume().space().map_err(|error| error.to_string())?.total >> 20,
        digest: details.digest,
    };
    let mut hopeless = manager.standby.hopeless.lock().await;
    if let Some(Failure(_, message)) = hopeless.as_ref().filter(|failure| failure.0 == inputs) {
        return Err(message.clone());
    }
    if tried.as_ref() == Some(&inputs) {
        return Ok(None);
    }
    report(manager, |it| it.obstacle = None);
    manager.update(|state| state.report.problem = None);
    match Box::pin(copy(manager, scratch, &inputs, (&mut checked, &details), accounts)).await {
        Ok(()) if import.dry_run => {
            *tried = Some(inputs);
            Ok(None)
        }
        Ok(()) => Ok(Some(checked.settings)),
        Err(Error { message, is_permanent: false }) => Err(message),
        Err(Error { message, is_permanent: true }) => {
            let message = format!(
                "{message}; Baton tries again when the source's definitions or the spec change, or when you delete the pod"
            );
            *hopeless = Some(Failure(inputs, message.clone()));
            Err(message)
        }
    }
}

/// Copies the data and the accounts, or in a dry run only the definitions. The server has no binary log, so it gets no
/// transaction of its own.
async fn copy(
    manager: &Manager,
    scratch: &mut Scratch,
    inputs @ Inputs { import, login, .. }: &Inputs,
    (checked, details): (&mut Checked, &Details),
    own: &Accounts,
) -> Result<(), Error> {
    let mut findings = vec![baton_import::forecast(&source(login)?, checked, details, import.workers).await?];
    let publish = |findings: &[String], checked: &Checked| {
        report(manager, |it| it.findings = Some([findings, &check::findings(checked)].concat()));
    };
    publish(&findings, checked);
    let mut server = Box::pin(start(manager, scratch, &inputs.options)).await?;
    let filled = async {
        let mut session = server.connect().await.map_err(|error| error.message)?;
        time_zones::load(&manager.settings.image, &mut session).await.map_err(|error| error.message)?;
        check::time_zone(&mut session, checked).await?;
        publish(&findings, checked);
        if import.dry_run {
            manager.progress.step("trying the definitions");
            let (source, selection) = (source(login)?, selection(import));
            return Ok(Box::pin(baton_import::try_definitions(&source, &server.login, &selection, checked)).await?);
        }
        Box::pin(fill(manager, &mut server, inputs, own)).await
    };
    let notes = match Box::pin(filled).await {
        Ok(notes) if !import.dry_run => {
            server.shut_down().await.map_err(|error| error.message)?;
            let all = check::findings(checked).into_iter().chain(Some(notes.join(". ")).filter(|it| !it.is_empty()));
            all.for_each(|warning| manager.notice("ImportWarning", warning));
            notes
        }
        result => {
            server.kill().await;
            result?
        }
    };
    findings.extend(notes);
    publish(&findings, checked);
    Ok(())
}

/// Starts a server on an empty data directory with the source's settings.
async fn start(manager: &Manager, scratch: &mut Scratch, merged: &Config) -> Result<Offline, String> {
    let wanted = options::for_new_data(merged);
    if scratch.options != wanted {
        scratch.process.kill().await;
        *scratch = Scratch::start(&manager.settings, wanted).await.map_err(|problem| problem.message)?;
    }
    scratch.shut_down().await.map_err(|problem| problem.message)?;
    let (from, to) = (manager.settings.volume().scratch(), manager.settings.volume().partial_clone());
    let moved = files::blocking(move || files::remove(&to).and_then(|()| files::rename(&from, &to)));
    moved.await.map_err(|error| error.to_string())?;
    let mut options = merged.clone();
    // A server does not start with a named zone before it has the time zone tables.
    options.retain(|name, _| options::strict(name) != TIME_ZONE);
    options.extend(TARGET_OPTIONS.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    Box::pin(Offline::start(manager, &options)).await.map_err(|error| error.message)
}

/// Returns the notes of the copy.
async fn fill(manager: &Manager, server: &mut Offline, inputs: &Inputs, own: &Accounts) -> Result<Vec<String>, Error> {
    manager.progress.step("copying the source");
    let progress = |it: Progress| manager.progress.set(it.rows, it.estimated_rows.max(it.rows + 1));
    let (source, selection) = (source(&inputs.login)?, selection(&inputs.import));
    let copied =
        Box::pin(baton_import::copy(&source, &server.login, &selection, inputs.import.workers, progress)).await?;
    manager.progress.step("finishing");
    if !copied.gtids.is_empty() {
        server.sql.execute(&mark_executed(&copied.gtids)).await.map_err(|error| error.message)?;
    }
    accounts::apply(&mut server.sql, own).await.map_err(|error| error.message)?;
    tracing::info!(tables = copied.tables, rows = copied.rows, gtids = %copied.gtids, "copied the source");
    Ok(copied.notes)
}
