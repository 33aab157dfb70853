//! Temporary directories for tests. A directory is deleted when dropped or, if its process died first, by the next
//! test.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
};

/// Number of directories that this process has created.
static FOLDERS: AtomicU32 = AtomicU32::new(0);

/// A directory under the system's temporary directory. Deleted when dropped.
#[derive(Debug)]
pub struct Folder(PathBuf);

impl Folder {
    /// Creates a directory. Also deletes the directories of test processes that no longer exist.
    ///
    /// # Errors
    /// Fails if the directory cannot be created.
    pub fn new() -> io::Result<Self> {
        let parent = std::env::temp_dir().join(format!("baton-tests-{}", rustix::process::geteuid().as_raw()));
        fs::create_dir_all(&parent)?;
        for entry in fs::read_dir(&parent)?.flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let owner = name.split('-').next().unwrap_or_default();
            if !Path::new("/proc").join(owner).exists() {
                drop(fs::remove_dir_all(entry.path()));
            }
        }
        let name = format!("{}-{}", std::process::id(), FOLDERS.fetch_add(1, Ordering::Relaxed));
        let path = parent.join(name);
        fs::create_dir(&path)?;
        Ok(Self(path))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_removed_on_drop_or_after_their_process_dies() {
        let first = Folder::new().unwrap();
        let left_over = first.path().parent().unwrap().join("4194305-0");
        fs::create_dir_all(left_over.join("data")).unwrap();
        let path = first.path().to_owned();
        let second = Folder::new().unwrap();
        assert!(path.exists() && !left_over.exists() && path != second.path());
        drop(first);
        assert!(!path.exists() && second.path().exists());
    }
}
