//! The layout of the volume, and file operations that survive a crash.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use baton_core::instances::{
    cause::{Cause, Problem},
    protocol,
};
use serde::{Serialize, de::DeserializeOwned};

pub(super) use baton_backup::files::{failed, write};

/// The files of a mounted TLS Secret.
pub(super) const TLS_FILES: [&str; 3] = ["tls.crt", "tls.key", "ca.crt"];

/// The persistent volume.
#[derive(Debug, Clone, Copy)]
pub(super) struct Volume<'a>(pub(super) &'a Path);

impl Volume<'_> {
    /// Returns the data directory. It gets this name only when it is complete.
    pub(super) fn data(self) -> PathBuf {
        self.0.join("data")
    }

    /// Returns the data directory of the scratch server.
    pub(super) fn scratch(self) -> PathBuf {
        self.0.join("scratch")
    }

    /// Returns the target of a running clone or restore.
    pub(super) fn partial_clone(self) -> PathBuf {
        self.0.join("clone")
    }

    /// Returns the name of the data directory during a rewind, and after one that failed.
    pub(super) fn rewinding(self) -> PathBuf {
        self.0.join("rewinding")
    }

    /// Returns the file that exists while a crash of the server may end in a rewind.
    pub(super) fn rewind_mark(self) -> PathBuf {
        self.0.join("primary.json")
    }

    /// Returns the second name that the mark gives to the server's temporary tablespace.
    pub(super) fn rewind_link(self) -> PathBuf {
        self.0.join("primary.ibtmp")
    }

    /// Returns InnoDB's temporary tablespace, unless the user has renamed it.
    pub(super) fn temporary_tablespace(self) -> PathBuf {
        self.data().join("ibtmp1")
    }

    /// Returns the file that a `mysqld` on the data directory keeps locked.
    pub(super) fn server_lock(self) -> PathBuf {
        self.0.join("mysqld.lock")
    }

    /// Returns the directory of exported transactions.
    pub(super) fn exports(self) -> PathBuf {
        self.0.join("exports")
    }

    /// Returns the directory for `secure_file_priv`.
    pub(super) fn secure_files(self) -> PathBuf {
        self.0.join("files")
    }

    /// Returns the directory for `tmpdir`. On the node's ephemeral storage, a large `ALTER TABLE` would get the pod
    /// evicted.
    pub(super) fn temporary_files(self) -> PathBuf {
        self.0.join("tmp")
    }

    /// Returns the file with the options that were taken over from a donor.
    pub(super) fn inherited(self) -> PathBuf {
        self.0.join("inherited.json")
    }

    /// Returns the file that describes the restore from which the data came.
    pub(super) fn restored(self) -> PathBuf {
        self.0.join("restored.json")
    }

    /// Returns the file with the notes of that restore.
    pub(super) fn restore_notes(self) -> PathBuf {
        self.0.join("restore-notes.json")
    }

    /// Returns the file that exists while a clone still has the replication channels of its donor.
    pub(super) fn reset_marker(self) -> PathBuf {
        self.0.join("reset-replica")
    }

    /// Returns the file that exists while the volume may have unflushed writes.
    pub(super) fn unflushed_marker(self) -> PathBuf {
        self.0.join("unflushed")
    }

    /// Returns the file that exists from a suspected power loss until the server has caught up.
    pub(super) fn doubt_marker(self) -> PathBuf {
        self.0.join("relay-log-in-doubt")
    }

    /// Returns the file with the state of a cluster that has a source.
    pub(super) fn standby(self) -> PathBuf {
        self.0.join("standby.json")
    }

    /// Returns the file by which a standby recognizes the binary log of its source.
    pub(super) fn source_bookmark(self) -> PathBuf {
        self.0.join("source-bookmark.json")
    }

    /// Returns the directory into which a standby downloads its source's archive.
    pub(super) fn source_logs(self) -> PathBuf {
        self.0.join("source-logs")
    }

    /// Checks whether a data directory exists. If that cannot be determined it counts as existing, so that an
    /// unreadable volume is never initialized.
    pub(super) fn has_data(self) -> bool {
        !fs::symlink_metadata(self.data()).is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    /// Returns the size and the free space.
    pub(super) fn space(self) -> io::Result<protocol::Volume> {
        let stat = rustix::fs::statvfs(self.0)?;
        let available = stat.f_bavail.saturating_mul(stat.f_frsize);
        let used = stat.f_blocks.saturating_sub(stat.f_bfree).saturating_mul(stat.f_frsize);
        Ok(protocol::Volume { total: used.saturating_add(available), available })
    }
}

/// Converts the error of a file operation to a problem.
#[expect(clippy::needless_pass_by_value, reason = "used with map_err")]
pub(super) fn problem(error: io::Error) -> Problem {
    let full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    Problem::new(if full { Cause::VolumeFull } else { Cause::StartFailed }, error.to_string())
}

/// Runs file operations on another thread, so that a slow volume does not block the reports.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Replaces a JSON file atomically, and flushes it before it gets its name.
pub(super) fn write_json(path: &Path, value: &impl Serialize) -> io::Result<()> {
    let unflushed = path.with_extension("new");
    write(&unflushed, &serde_json::to_string(value)?)?;
    sync(&unflushed)?;
    rename(&unflushed, path)
}

/// Reads a JSON file, or returns `None` if it does not exist.
pub(super) fn read_json<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.and_then(|bytes| Ok(Some(serde_json::from_slice(&bytes)?))).map_err(failed("read", path)),
    }
}

/// Reads the [`TLS_FILES`] in `folder`.
pub(super) fn read_tls(folder: &Path) -> io::Result<[Vec<u8>; 3]> {
    let [chain, key, ca] = TLS_FILES.map(|name| folder.join(name)).map(|it| fs::read(&it).map_err(failed("read", &it)));
    Ok([chain?, key?, ca?])
}

/// Creates a directory unless it exists.
pub(super) fn create_dir(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path).map_err(failed("create", path))
}

/// Creates the directories that do not exist, on another thread.
pub(super) async fn create_dirs(paths: Vec<PathBuf>) -> io::Result<()> {
    blocking(move || paths.iter().try_for_each(|path| create_dir(path))).await
}

/// Deletes a file or a directory tree, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(failed("delete", path)),
    }
}

/// Renames a file or a directory, and flushes the new name.
pub(super) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to).map_err(failed("rename", from))?;
    to.parent().map_or(Ok(()), sync)
}

/// Moves `logs` into the data directory `data` as the relay logs `base_name`, and writes their index.
pub(super) fn place_relay_logs(logs: &[PathBuf], data: &Path, base_name: &str) -> io::Result<()> {
    let mut index = String::new();
    for (number, log) in (1..).zip(logs) {
        let name = format!("{base_name}.{number:06}");
        fs::rename(log, data.join(&name))?;
        index += &format!("./{name}\n");
    }
    write(&data.join(format!("{base_name}.index")), &index)
}

/// Flushes a file, or the entries of a directory.
pub(super) fn sync(path: &Path) -> io::Result<()> {
    File::open(path).and_then(|file| file.sync_all()).map_err(failed("flush", path))
}

/// Flushes a directory and everything in it.
pub(super) fn sync_tree(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path).map_err(failed("list", path))? {
            sync_tree(&entry?.path())?;
        }
    }
    sync(path)
}
