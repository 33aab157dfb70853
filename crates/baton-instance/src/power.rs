//! Detects that the volume may have lost unflushed writes, as after a power loss.
//!
//! A replica sends its semi-sync ACK before it flushes its relay log. After a power loss it may lack confirmed commits,
//! and a failover must not rely on it. The manager signals this with a special value of `sync_relay_log`, until the
//! operator has seen the server catch up.

use std::{fs, io, path::Path};

use baton_core::instances::settings::{Config, RELAY_LOG_IN_DOUBT};
use baton_mysql::{dialect::instance::variables, local::SqlError};

use super::{
    accounts,
    files::{self, Volume},
    manager::Manager,
};

/// A file in the pod's shared memory, which outlives a container but not the pod's sandbox.
const WITNESS: &str = "/dev/shm/baton-witness";
const VARIABLE: &str = "sync_relay_log";

/// Marks the volume as having unflushed writes. Returns whether a power loss may have truncated the relay log.
pub(super) fn begin(volume: Volume<'_>) -> io::Result<bool> {
    begin_with(volume, Path::new(WITNESS))
}

/// Writes the same random token to the volume's marker and to `witness`. If both still match at the next start, the
/// node has kept running and the volume has stayed mounted.
fn begin_with(volume: Volume<'_>, witness: &Path) -> io::Result<bool> {
    let (marker, doubt) = (volume.unflushed_marker(), volume.doubt_marker());
    let token = fs::read_to_string(&marker);
    let survived = token.as_ref().is_ok_and(|token| fs::read_to_string(witness).is_ok_and(|it| it == *token));
    if survived {
        return Ok(doubt.exists());
    }
    if marker.exists() {
        files::rename(&marker, &doubt)?;
    }
    let token = accounts::password()?.0;
    files::write(&marker, &token)?;
    files::sync(&marker).and_then(|()| files::sync(volume.0))?;
    // If this write fails, the next restart of the container counts as a power loss.
    drop(fs::write(witness, token));
    Ok(doubt.exists())
}

/// Flushes the volume and removes the `unflushed` marker. No server may be running.
pub(super) fn end(volume: Volume<'_>) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::fs::syncfs(fs::File::open(volume.0)?)?;
    #[cfg(not(target_os = "linux"))]
    rustix::fs::sync();
    files::remove(&volume.unflushed_marker()).and_then(|()| files::sync(volume.0))
}

/// Returns the options with which a server starts. With `in_doubt`, `sync_relay_log` signals the power loss.
pub(super) fn options(live: &Config, in_doubt: bool) -> Config {
    let mut options = live.clone();
    if in_doubt {
        options.remove(&format!("loose_{VARIABLE}"));
        options.insert(VARIABLE.to_owned(), RELAY_LOG_IN_DOUBT.to_string());
    }
    options
}

/// Checks whether a change of this option would erase the signal of a power loss. [`clear`] then applies it later.
pub(super) fn defers(volume: Volume<'_>, option: &str) -> bool {
    super::options::strict(option) == VARIABLE && volume.doubt_marker().exists()
}

/// Removes the marker of a power loss, and restores `sync_relay_log` on the running server.
pub(super) async fn clear(manager: &Manager) -> Result<(), SqlError> {
    let marker = manager.settings.volume().doubt_marker();
    files::blocking(move || files::remove(&marker)).await.map_err(|error| SqlError::other(error.to_string()))?;
    let given = manager.effective_config().get(VARIABLE).and_then(|value| value.parse::<u32>().ok());
    let value = given.map_or_else(|| "DEFAULT".to_owned(), |value| value.to_string());
    manager.query(&variables::set(VARIABLE, &value)).await.map(drop)
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn only_an_unflushed_end_in_another_sandbox_causes_doubt_and_the_doubt_lasts() {
        let folder = TempDir::new().unwrap();
        let (volume, witness) = (Volume(folder.path()), folder.path().join("witness"));
        let begin = |same_sandbox: bool| {
            if !same_sandbox {
                files::remove(&witness).unwrap();
            }
            begin_with(volume, &witness).unwrap()
        };
        assert!(!begin(false), "a new volume");
        assert!(!begin(true), "a killed container");
        end(volume).unwrap();
        assert!(!begin(false), "a deleted pod");
        assert!(begin(false), "a power loss");
        end(volume).unwrap();
        assert!(begin(false), "a restart before the server has caught up");
    }

    #[test]
    fn change_of_sync_relay_log_waits_while_the_relay_log_is_in_doubt() {
        let folder = TempDir::new().unwrap();
        let volume = Volume(folder.path());
        assert!(!defers(volume, "sync_relay_log"));
        fs::write(volume.doubt_marker(), "").unwrap();
        assert!(defers(volume, "loose_sync_relay_log") && !defers(volume, "max_connections"));
    }
}
