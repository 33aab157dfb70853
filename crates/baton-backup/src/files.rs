//! File operations that the archiver and the instance manager share.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

/// Returns a function that adds the action and the path to an error.
pub fn failed(action: &str, path: &Path) -> impl FnOnce(io::Error) -> io::Error + use<> {
    let what = format!("failed to {action} {}", path.display());
    move |error| io::Error::new(error.kind(), format!("{what}: {error}"))
}

/// Replaces a file atomically, without flushing it. Only its owner can read it.
pub fn write(path: &Path, text: &str) -> io::Result<()> {
    let partial = path.with_extension("partial");
    let replace = || {
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
        file.write_all(text.as_bytes())?;
        fs::rename(&partial, path)
    };
    replace().map_err(failed("write", path))
}
