//! Changes the options of the running server. MySQL does not report which variables are dynamic, so each change is
//! tried with `SET GLOBAL`.

mod effective;

use std::{collections::BTreeSet, io, path::PathBuf};

use baton_core::instances::{
    cause::{Cause, Problem},
    settings::Config,
};
use baton_mysql::{
    dialect::{
        instance::variables::{Variable, WARNINGS, literal},
        quote,
    },
    local::{Sql, SqlError},
};
use serde::{Deserialize, Serialize};

use super::{
    Settings, files,
    manager::Manager,
    options::{self, CHARACTER_SET, COLLATION},
    paths, power,
};

/// Errors for an option that is read-only, is not a variable, or is only a session variable.
const NOT_DYNAMIC: [u16; 3] = [1238, 1193, 1228];
/// Errors that do not mean that the value is wrong: a shutdown, a lock wait timeout, a killed statement, and a resize
/// of the buffer pool that is still running.
const TRANSIENT: [u16; 4] = [1053, 1205, 1317, 3174];
const ER_WRONG_TYPE_FOR_VAR: u16 = 1232;
/// Warnings that mean that MySQL has set another value than the requested one.
const ADJUSTED: [&str; 2] = ["1292", "1210"];

/// The user's options. They are stored in the run directory, and override those in the pod spec after a container
/// restart.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Stored {
    /// The options that the manager was last given.
    pub(super) given: Config,
    /// `given`, but with the previous value of each option that MySQL rejected. The server starts with these.
    pub(super) effective: Config,
    /// The reason why `effective` differs from `given`.
    problem: Option<Problem>,
    /// The options of `effective` with which the server runs, but that it does not follow, each with the reason.
    #[serde(skip)]
    ineffective: Config,
}

impl Stored {
    pub(super) fn load(settings: &Settings) -> io::Result<Self> {
        Ok(files::read_json(&Self::path(settings))?.unwrap_or_else(|| Self::accepted(settings.config.clone())))
    }

    fn accepted(config: Config) -> Self {
        Self { given: config.clone(), effective: config, problem: None, ineffective: Config::new() }
    }

    /// Returns why the server does not have all the given options.
    pub(super) fn problem(&self) -> Option<Problem> {
        self.problem.clone().or_else(|| rejection(&self.ineffective))
    }

    fn path(settings: &Settings) -> PathBuf {
        settings.image.run_dir.join("config.json")
    }
}

/// Result of changing one option.
#[derive(Debug)]
enum Outcome {
    Applied,
    NeedsRestart,
    Rejected(String),
}

/// Compares the user's options with the variables of a server that has just started.
pub(super) async fn verify(manager: &Manager) -> Result<(), SqlError> {
    let ineffective = compare(manager, manager.effective_config()).await?;
    manager.update(|state| state.options.ineffective = ineffective);
    Ok(())
}

/// Returns those of `options` that are not in effect, each with the reason.
async fn compare(manager: &Manager, mut options: Config) -> Result<Config, SqlError> {
    options.retain(|name, _| !power::defers(manager.settings.volume(), name));
    effective::differences(&mut manager.connect().await?, &options).await
}

/// Replaces the user's options, which must have passed [`options::validate`].
///
/// If the server stops responding, the report shows only the changes that were made, so that the operator asks again.
pub(super) async fn apply(manager: &Manager, given: Config) -> Result<(), String> {
    let settings = &manager.settings;
    let mut live = manager.live_options.lock().await;
    let (inherited, before) = (manager.update(|state| state.report.inherited.clone()), manager.effective_config());
    let (wanted, live_before) = (options::of_server(settings, &inherited, &given), live.clone());
    files::create_dirs(paths::on_volume(settings.volume(), &wanted)).await.map_err(|error| error.to_string())?;
    let result = set_all(manager, &mut live, &wanted).await;

    let applied = differing(&live_before, &live);
    let only_applied = with_values_of(&before, &given, &applied);
    let mut stored = match &result {
        Err(_) => Stored::accepted(only_applied),
        Ok(rejected) => {
            let effective = with_values_of(&given, &before, rejected.keys());
            let mut problem = rejection(rejected);
            let merged = options::of_server(settings, &inherited, &effective);
            // `SET GLOBAL` cannot tell an unknown option from one that needs a restart. Validate the options, because
            // an unknown one would keep the server from starting again.
            let valid = if merged == *live { Ok(()) } else { settings.image.validate(&merged).await };
            let effective = if valid.is_ok() { effective } else { only_applied };
            problem = problem.or(valid.err());
            Stored { given, effective, problem, ineffective: Config::new() }
        }
    };
    let merged = options::of_server(settings, &inherited, &stored.effective);
    let path_problem = paths::check(&settings.volume, &stored.effective).err();
    let (path, text) = (settings.image.run_dir.join(options::SERVER_FILE), options::server(settings, &merged));
    let (stored_path, persisted) = (Stored::path(settings), stored.clone());
    let write = move || files::write_json(&stored_path, &persisted).and_then(|()| files::write(&path, &text));
    files::blocking(write).await.map_err(|error| error.to_string())?;
    let restart_required = differing(&live, &merged);
    // The other options were in effect at the start. A change by SQL since then is not a fault of the spec.
    let (mut doubtful, known) = (stored.effective.clone(), manager.update(|state| state.options.ineffective.clone()));
    doubtful.retain(|name, value| known.contains_key(name) || before.get(name) != Some(&*value));
    doubtful.retain(|name, _| !restart_required.contains(name) && !applied.contains(name));
    stored.ineffective = compare(manager, doubtful).await.unwrap_or(known);
    tracing::info!(?applied, ?restart_required, "changed the options");
    manager.update(|state| {
        (state.options, state.path_problem, state.report.restart_required) = (stored, path_problem, restart_required)
    });
    result.map(drop).map_err(|error| format!("failed to change the options: {error}"))
}

/// Sets every option in which `live` differs from `wanted`, and updates `live`. Returns the reason for each rejected
/// one.
async fn set_all(manager: &Manager, live: &mut Config, wanted: &Config) -> Result<Config, SqlError> {
    let mut sql = manager.connect().await?;
    let (mut names, mut rejected) = (differing(live, wanted), Config::new());
    // One option can limit another, as `innodb_io_capacity_max` does, so rejected ones get a second attempt.
    for _ in 0..2 {
        rejected.clear();
        for name in names {
            let deferred = power::defers(manager.settings.volume(), &name);
            match if deferred { Outcome::Applied } else { set(&mut sql, &name, wanted).await? } {
                Outcome::Applied => *live = with_values_of(live, wanted, [&name]),
                Outcome::NeedsRestart => {}
                Outcome::Rejected(why) => drop(rejected.insert(name, why)),
            }
        }
        names = rejected.keys().cloned().collect();
    }
    Ok(rejected)
}

/// Sets one option to its value in `wanted`, or to its default. A rejected value leaves the variable as it was.
async fn set(sql: &mut Sql, name: &str, wanted: &Config) -> Result<Outcome, SqlError> {
    let system = "SYSTEM".to_owned();
    let (name, value) = match (options::strict(name), wanted.get(name)) {
        // The variable has another name than the option. Setting it also checks the zone, because a server with an
        // unknown zone would not start.
        ("default_time_zone", value) => ("time_zone", value.or(Some(&system))),
        // `DEFAULT` would be the collation with which the server started.
        (COLLATION, None) => (CHARACTER_SET, wanted.get(CHARACTER_SET)),
        other => other,
    };
    let variable = Variable::new(name);
    let assigned = async {
        sql.execute(&variable.save()).await?;
        let literal = value.map_or_else(|| "DEFAULT".to_owned(), |value| literal(name, value));
        match (sql.execute(&variable.set(&literal)).await, value) {
            // The value looks like a number, but the variable is a string.
            (Err(error), Some(value)) if error.is(&[ER_WRONG_TYPE_FOR_VAR]) => {
                sql.execute(&variable.set(&quote(value))).await
            }
            (result, _) => result,
        }
    };
    let shown = value.map_or("its default", String::as_str);
    match assigned.await {
        Ok(()) => {}
        Err(error) if error.is(&NOT_DYNAMIC) => return Ok(Outcome::NeedsRestart),
        Err(error) if error.code.is_none() || error.is(&TRANSIENT) => return Err(error),
        Err(error) => return Ok(Outcome::Rejected(format!("cannot be set to {shown} ({error})"))),
    }
    let warnings = sql.rows(WARNINGS).await?;
    let adjusted = warnings.iter().filter_map(|row| row.get(1)).any(|code| ADJUSTED.contains(&code.as_str()));
    let Some(value) = value.filter(|_| name != "innodb_buffer_pool_size") else { return Ok(Outcome::Applied) };
    let why = match effective::differences(sql, &Config::from([(name.to_owned(), value.clone())])).await?.pop_first() {
        Some((_, why)) => why,
        None if adjusted => {
            let actual = sql.rows(&variable.select()).await?.concat().concat();
            format!("cannot be set to {shown} (MySQL would change it to {actual})")
        }
        None => return Ok(Outcome::Applied),
    };
    sql.execute(&variable.restore()).await?;
    Ok(Outcome::Rejected(why))
}

/// Returns the names of the options that have different values, or are set only on one side.
fn differing(a: &Config, b: &Config) -> Vec<String> {
    let names: BTreeSet<_> = a.keys().chain(b.keys()).collect();
    let mut names: Vec<_> = names.into_iter().filter(|name| a.get(*name) != b.get(*name)).cloned().collect();
    // Removed options come first, because another spelling of the same variable may replace them.
    names.sort_by_key(|name| b.contains_key(name));
    names
}

/// Returns `base` with the options `names` as they are in `other`, which may be unset.
fn with_values_of<'a>(base: &Config, other: &Config, names: impl IntoIterator<Item = &'a String>) -> Config {
    let mut config = base.clone();
    for name in names {
        config.remove(name);
        config.extend(other.get(name).map(|value| (name.clone(), value.clone())));
    }
    config
}

fn rejection(rejected: &Config) -> Option<Problem> {
    let reasons: Vec<_> = rejected.iter().map(|(name, why)| format!("spec.instances.config.{name} {why}")).collect();
    (!reasons.is_empty()).then(|| Problem::new(Cause::InvalidConfig, reasons.join("; ")))
}

#[cfg(test)]
mod tests {
    use super::{super::options::tests::config, *};

    #[test]
    fn added_changed_and_removed_options_differ() {
        let (a, b) = (
            config(&[("same", "1"), ("changed", "1"), ("removed", "1")]),
            config(&[("same", "1"), ("changed", "2"), ("added", "1")]),
        );
        assert_eq!(differing(&a, &b), ["removed", "added", "changed"]);
        assert_eq!(with_values_of(&a, &b, &differing(&a, &b)), b);
    }
}
