//! A file system that can lose its power, and with it everything that was not flushed.

use std::{fs::File, path::Path};

use baton::testing::{folder::Folder, process::run, wait::until};

pub(super) struct Disk {
    image: String,
    path: String,
    _folder: Folder,
}

impl Disk {
    pub(super) fn mount(path: &Path) -> Self {
        let folder = Folder::new().unwrap();
        let image = folder.path().join("disk").display().to_string();
        File::create(&image).and_then(|file| file.set_len(1 << 30)).unwrap();
        run("mkfs.xfs", &["-q", &image]).unwrap();
        let disk = Self { image, path: path.display().to_string(), _folder: folder };
        run("mount", &["-o", "loop", &disk.image, &disk.path]).unwrap();
        disk
    }

    /// Fails all further I/O, without flushing the journal.
    pub(super) fn cut_power(&self) {
        run("xfs_io", &["-x", "-c", "shutdown", &self.path]).unwrap();
    }

    pub(super) async fn restore_power(&self) {
        until("the end of the disk's users", async || run("umount", &[&self.path]).ok()).await;
        // Without `nouuid`, the mount fails if a mount namespace of another test has a copy of the old one.
        run("mount", &["-o", "loop,nouuid", &self.image, &self.path]).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        drop(run("umount", &["--lazy", &self.path]));
    }
}
