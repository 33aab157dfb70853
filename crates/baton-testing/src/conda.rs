//! Installs programs from conda-forge that tests need and Debian does not package.

use std::{io, path::Path};

use super::process::run;

/// Returns the reason why `what` cannot be installed, or `None` if it can.
pub fn missing(what: &str) -> Option<String> {
    let there = run("micromamba", &["--version"]).is_ok();
    (!there).then(|| format!("micromamba is required to install {what}, but was not found"))
}

/// Installs a program with `dev/conda/fetch.sh` and returns its path. Returns `None` if micromamba is not available.
///
/// # Errors
/// Fails if the script fails.
pub fn program(name: &str) -> io::Result<Option<String>> {
    if missing(name).is_some() {
        return Ok(None);
    }
    let folder = run(concat!(env!("CARGO_MANIFEST_DIR"), "/../../dev/conda/fetch.sh"), &[name])?;
    Ok(Some(Path::new(folder.trim()).join(name).to_string_lossy().into_owned()))
}
