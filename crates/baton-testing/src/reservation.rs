//! Reserves ports and subnets among test processes that run at the same time.

use std::{
    fs::{self, File},
    io,
};

/// Locks `name` until the file is closed or the process ends. Returns `None` if it is locked already.
pub(super) fn reserve(name: &str) -> io::Result<Option<File>> {
    let folder = std::env::temp_dir().join(format!("baton-reservations-{}", rustix::process::geteuid().as_raw()));
    fs::create_dir_all(&folder)?;
    let file = File::create(folder.join(name))?;
    Ok(file.try_lock().is_ok().then_some(file))
}
