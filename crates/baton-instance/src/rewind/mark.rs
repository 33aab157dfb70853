//! The mark that a server may be rewound. It is written while `mysqld` runs as the primary, and removed before any other
//! `mysqld` starts on the data. A start that is killed during crash recovery commits the waiting transactions without
//! leaving a trace, so only this mark proves that they are still prepared.
//!
//! A `mysqld` that the manager has not started leaves the mark in place. But InnoDB deletes and recreates its temporary
//! tablespace before that recovery (M16), so the mark includes a hard link to that file.

use std::{fs, io, os::unix::fs::MetadataExt, path::Path};

use baton_core::{instances::rewind::Marked, model::version::Version};
use baton_mysql::dialect::instance::server::UUID;
use serde::{Deserialize, Serialize};

use crate::{
    files::{self, Volume},
    manager::Manager,
};

/// The first version whose error log counts the rollbacks of a crash recovery.
const OLDEST: (u16, u16, u16) = (8, 0, 30);

#[derive(Debug, Serialize, Deserialize)]
struct Mark {
    server: Marked,
    version: Option<String>,
    /// Content of the volume's `unflushed` marker. The manager of an earlier release does not remove the mark, but it runs
    /// in another pod, and therefore replaces this token before it starts `mysqld`.
    token: String,
}

/// Returns the marked server.
///
/// # Errors
/// The mark is void, because MySQL has another version or has been started since.
pub(super) fn read(volume: Volume<'_>, version: Option<&str>) -> io::Result<Marked> {
    let mark: Mark = files::read_json(&volume.rewind_mark())?.ok_or(io::ErrorKind::NotFound)?;
    let inode = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let is_same_file = inode(&volume.rewind_link()).is_some_and(|it| Some(it) == inode(&volume.temporary_tablespace()));
    match fs::read_to_string(volume.unflushed_marker()).is_ok_and(|token| token == mark.token) && is_same_file {
        false => Err(io::Error::other("another mysqld has been started on its data since it was the primary")),
        true if mark.version.as_deref() != version => Err(io::Error::other("its MySQL version has changed")),
        true => Ok(mark.server),
    }
}

fn link(volume: Volume<'_>) -> io::Result<()> {
    let file = volume.temporary_tablespace();
    files::remove(&volume.rewind_link())?;
    fs::hard_link(&file, volume.rewind_link()).map_err(files::failed("link", &file))
}

/// Marks the running server as the primary of `epoch`, or with `None` removes its mark. A failure costs at most a clone.
pub(crate) async fn update(manager: &Manager, epoch: Option<u64>) {
    let (marked, version) = manager.update(|state| (state.report.rewind.primary.clone(), state.report.version.clone()));
    let is_supported =
        version.as_ref().and_then(|it| it.parse::<Version>().ok()).is_some_and(|it| it.mysql_since(OLDEST));
    let result = match epoch.filter(|_| is_supported) {
        epoch if epoch == marked.map(|it| it.epoch) => Ok(()),
        Some(epoch) => write(manager, epoch, version).await,
        None => remove(manager).await,
    };
    if let Err(error) = result {
        tracing::warn!(%error, "failed to update the mark for a rewind; after a crash, this instance may need a clone");
    }
}

async fn write(manager: &Manager, epoch: u64, version: Option<String>) -> io::Result<()> {
    // While this lock is held, no other `mysqld` starts. The query shows that the current one is past its crash recovery.
    let _running = manager.live_options.lock().await;
    let uuid = manager.query(UUID).await.map_err(|error| io::Error::other(error.message))?.concat().concat();
    let (root, marked) = (manager.settings.volume.clone(), Marked { uuid, epoch });
    let server = marked.clone();
    let write = move || {
        let token = fs::read_to_string(Volume(&root).unflushed_marker())?;
        link(Volume(&root))?;
        files::write_json(&Volume(&root).rewind_mark(), &Mark { server, version, token })
    };
    files::blocking(write).await?;
    manager.update(|state| state.report.rewind.primary = Some(marked));
    Ok(())
}

/// Removes the mark durably.
pub(crate) async fn remove(manager: &Manager) -> io::Result<()> {
    let root = manager.settings.volume.clone();
    let paths = [Volume(&root).rewind_mark(), Volume(&root).rewind_link()];
    files::blocking(move || paths.iter().try_for_each(|path| files::remove(path)).and_then(|()| files::sync(&root)))
        .await?;
    manager.update(|state| state.report.rewind.primary = None);
    Ok(())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn mark_counts_only_with_its_token_version_and_temporary_tablespace() {
        let folder = TempDir::new().unwrap();
        let (volume, tablespace) = (Volume(folder.path()), folder.path().join("data/ibtmp1"));
        let mark = Mark { server: Marked::default(), version: Some("8.4.2".into()), token: "first pod".into() };
        let counts = |token: &str, version: &str| {
            fs::write(volume.unflushed_marker(), token).unwrap();
            read(volume, Some(version)).is_ok()
        };
        fs::create_dir(volume.data()).and_then(|()| fs::write(&tablespace, "")).unwrap();
        assert!(!counts("first pod", "8.4.2"));
        link(volume).and_then(|()| files::write_json(&volume.rewind_mark(), &mark)).unwrap();
        assert!(counts("first pod", "8.4.2") && !counts("second pod", "8.4.2") && !counts("first pod", "8.4.3"));
        fs::remove_file(&tablespace).and_then(|()| fs::write(&tablespace, "")).unwrap();
        assert!(!counts("first pod", "8.4.2"));
    }
}
