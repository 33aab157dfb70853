//! Creates the first server of an import: checks the source, and copies it into an offline server.

use baton_backup::standby::Import;
use baton_core::{
    instances::{
        cause::{Cause, Problem},
        protocol::{Accounts, CloneRequest},
        settings::Config,
    },
    standby::report::Reason,
};
use baton_import::{Checked, Progress, Source, TARGET_OPTIONS};
use baton_mysql::{dialect::instance::offline::mark_executed, local::OLDEST};

use super::{super::report, selection, source};
use crate::{accounts, files, manager::Manager, offline::Offline, options, scratch::Scratch, time_zones};

/// Copies the source into the volume's `clone` directory, and returns the options that the data inherits.
pub(in super::super) async fn run(
    manager: &Manager,
    scratch: &mut Scratch,
    (import, login): (&Import, &CloneRequest),
    accounts: &Accounts,
) -> Result<Config, Problem> {
    let result = async {
        let source = source(login)?;
        let checked = Box::pin(check(manager, &source, import)).await?;
        report(manager, |it| it.obstacle = None);
        manager.update(|state| state.report.problem = None);
        let options = options::merge(&checked.settings, &manager.effective_config());
        Box::pin(initialize(manager, scratch, &options)).await.map_err(|problem| problem.message)?;
        Box::pin(fill(manager, &source, import, options, accounts)).await?;
        checked.warnings.iter().for_each(|warning| manager.notice("ImportWarning", warning.to_string()));
        Ok(checked.settings)
    };
    let result = Box::pin(result).await.map_err(|why: String| format!("failed to import {}: {why}", login.donor));
    manager.progress.clear();
    // The condition has room for all obstacles, unlike the problem of an instance.
    report(manager, |it| it.obstacle = result.clone().err().map(|why| Reason::CopyFailed.because(why)));
    result.map_err(|why| Problem::new(Cause::ImportFailed, why))
}

async fn check(manager: &Manager, source: &Source, import: &Import) -> Result<Checked, String> {
    manager.progress.step("checking the source");
    let version = manager.update(|state| state.report.version.as_ref()?.parse().ok()).unwrap_or(OLDEST);
    let checked = baton_import::check(source, version, &selection(import)).await.map_err(|error| error.message)?;
    checked.require_no_obstacle().map_err(|error| error.message)?;
    let config = manager.effective_config();
    let differs = |(name, value): &(&String, &String)| {
        *name == "lower_case_table_names" && config.get(*name).is_some_and(|own| own != *value)
    };
    if let Some((name, value)) = checked.settings.iter().find(differs) {
        return Err(format!("the source has {name}={value}; remove that option from spec.instances.config"));
    }
    let total = manager.settings.volume().space().map_err(|error| error.to_string())?.total;
    match checked.estimated_bytes < total {
        true => Ok(checked),
        false => Err("the source's tables are larger than the volume; increase spec.instances.storage.size".to_owned()),
    }
}

/// Creates an empty data directory with the source's settings.
async fn initialize(manager: &Manager, scratch: &mut Scratch, merged: &Config) -> Result<(), Problem> {
    let wanted = options::for_new_data(merged);
    if scratch.options != wanted {
        scratch.process.kill().await;
        *scratch = Scratch::start(&manager.settings, wanted).await?;
    }
    scratch.shut_down().await?;
    let (from, to) = (manager.settings.volume().scratch(), manager.settings.volume().partial_clone());
    files::blocking(move || files::remove(&to).and_then(|()| files::rename(&from, &to))).await.map_err(files::problem)
}

/// Copies the data and the accounts. The server has no binary log, so it gets no transaction of its own.
async fn fill(
    manager: &Manager,
    source: &Source,
    import: &Import,
    mut options: Config,
    own: &Accounts,
) -> Result<(), String> {
    options.extend(TARGET_OPTIONS.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
    let mut server = Box::pin(Offline::start(manager, &options)).await.map_err(|error| error.message)?;
    let filled = async {
        time_zones::load(&manager.settings.image, &mut server.connect().await.map_err(|error| error.message)?)
            .await
            .map_err(|error| error.message)?;
        manager.progress.step("copying the source");
        let progress = |it: Progress| manager.progress.set(it.rows, it.estimated_rows.max(it.rows + 1));
        let (login, selection) = (server.login.clone(), selection(import));
        let copy = baton_import::copy(source, &login, &selection, import.workers, progress);
        let copied = Box::pin(copy).await.map_err(|error| error.message)?;
        manager.progress.step("finishing");
        if !copied.gtids.is_empty() {
            server.sql.execute(&mark_executed(&copied.gtids)).await.map_err(|error| error.message)?;
        }
        accounts::apply(&mut server.sql, own).await.map_err(|error| error.message)?;
        Ok(copied)
    };
    match Box::pin(filled).await {
        Ok(copied) => {
            tracing::info!(tables = copied.tables, rows = copied.rows, gtids = %copied.gtids, "copied the source");
            if !copied.notes.is_empty() {
                manager.notice("ImportWarning", copied.notes.join(". "));
            }
            server.shut_down().await.map_err(|error| error.message)
        }
        Err(error) => {
            server.kill().await;
            Err(error)
        }
    }
}
