//! Small loop-mounted file system that a test can freeze or fill.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{folder::Folder, process::run};

/// A mounted file system. Unmounted and deleted when dropped.
#[derive(Debug)]
pub struct Disk {
    mounted: PathBuf,
    _folder: Folder,
}

impl Disk {
    /// Creates and mounts an ext4 file system of `megabytes` MiB. Requires root.
    ///
    /// # Errors
    /// Fails if `mkfs.ext4` or `mount` fails. The error includes the command's message.
    pub fn new(megabytes: u64) -> io::Result<Self> {
        let folder = Folder::new()?;
        let (image, mounted) = (folder.path().join("image"), folder.path().join("disk"));
        fs::File::create(&image)?.set_len(megabytes << 20)?;
        fs::create_dir(&mounted)?;
        run("mkfs.ext4", &["-q", "-m", "0", &image.to_string_lossy()])?;
        run("mount", &["-o", "loop", &image.to_string_lossy(), &mounted.to_string_lossy()])?;
        Ok(Self { mounted, _folder: folder })
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.mounted
    }

    /// Freezes the file system. All writes block until the returned guard is dropped.
    ///
    /// # Errors
    /// Fails if the file system is already frozen.
    pub fn freeze(&self) -> io::Result<Frozen> {
        run("fsfreeze", &["--freeze", &self.mounted.to_string_lossy()])?;
        Ok(Frozen(self.mounted.clone()))
    }
}

/// Guard of a frozen file system. Thaws it when dropped.
#[derive(Debug)]
pub struct Frozen(PathBuf);

impl Drop for Frozen {
    fn drop(&mut self) {
        drop(run("fsfreeze", &["--unfreeze", &self.0.to_string_lossy()]));
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmount lazily, because a process that is still exiting may have files open.
        drop(run("umount", &["--lazy", &self.mounted.to_string_lossy()]));
    }
}
