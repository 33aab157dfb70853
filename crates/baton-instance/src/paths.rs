//! The options that name files and directories. A pasted my.cnf often has paths that do not exist in the container,
//! with which MySQL would fail to start or silently stop logging.

use std::path::{Path, PathBuf};

use baton_core::instances::{
    cause::{Cause, Problem},
    settings::Config,
};
use rustix::fs::{Access, access};

use super::{Settings, files::Volume, options::strict, query_logs};

const TMPDIR: &str = "tmpdir";
const SECURE_FILES: &str = "secure_file_priv";

/// Returns the directories that an option needs.
fn directories<'a>(name: &str, value: &'a str) -> Vec<&'a Path> {
    match strict(name) {
        TMPDIR => value.split(':').map(Path::new).collect(),
        SECURE_FILES if !value.is_empty() && !value.eq_ignore_ascii_case("NULL") => vec![Path::new(value)],
        // A log file with a relative path is in the data directory.
        name if query_logs::LOGS.iter().any(|log| log.option == name) => {
            Path::new(value).parent().filter(|parent| parent.is_absolute()).into_iter().collect()
        }
        _ => Vec::new(),
    }
}

/// Checks whether the directories of an option can be used. The manager creates those on the volume.
fn is_usable(volume: &Path, name: &str, value: &str) -> bool {
    let needed = if strict(name) == SECURE_FILES { Access::READ_OK } else { Access::WRITE_OK };
    let exists = |path: &Path| path.is_absolute() && path.is_dir() && access(path, needed).is_ok();
    directories(name, value).into_iter().all(|path| path.starts_with(volume) || exists(path))
}

/// Checks that the user's options name only directories that can be used.
///
/// # Errors
/// A directory cannot be used. The problem names every such option.
pub fn check(volume: &Path, config: &Config) -> Result<(), Problem> {
    let unusable = config.iter().filter(|(name, value)| !is_usable(volume, name, value));
    let unusable: Vec<_> = unusable.map(|(name, value)| format!("spec.instances.config.{name} is {value}")).collect();
    if unusable.is_empty() {
        return Ok(());
    }
    let message = format!(
        "{}, but the container has no such writable directory; remove the option, use a path below {}, or mount a \
         volume with podTemplateName",
        unusable.join(", and "),
        volume.display()
    );
    Err(Problem::new(Cause::InvalidConfig, message))
}

/// Sets each path option to Baton's default if `merged` lacks it or names an unusable directory.
pub(super) fn resolve(settings: &Settings, mut merged: Config) -> Config {
    merged.retain(|name, value| is_usable(&settings.volume, name, value));
    let logs = query_logs::LOGS.iter().map(|log| (log.option, settings.image.run_dir.join(log.file)));
    let volume = settings.volume();
    for (name, path) in logs.chain([(TMPDIR, volume.temporary_files()), (SECURE_FILES, volume.secure_files())]) {
        if !merged.keys().any(|given| strict(given) == name) {
            merged.insert(name.to_owned(), path.to_string_lossy().into_owned());
        }
    }
    merged
}

/// Returns the directories on the volume that the options need.
pub(super) fn on_volume(volume: Volume<'_>, options: &Config) -> Vec<PathBuf> {
    let all = options.iter().flat_map(|(name, value)| directories(name, value));
    all.filter(|path| path.starts_with(volume.0)).map(Path::to_owned).collect()
}
