//! Per-process wall clock that a test can step while the process runs, without affecting other processes.

use std::{
    fs, io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use super::process::run;

/// Source of the `LD_PRELOAD` library. It is built with `cc`, which Rust already needs for linking. Debian's
/// libfaketime is unsuitable: it treats monotonic deadlines as wall clock deadlines, so mysqld 9.7 takes half a minute
/// to start.
const SOURCE: &str = include_str!("clock.c");

/// A wall clock that follows the system clock at an adjustable offset.
#[derive(Debug)]
pub struct Clock {
    library: PathBuf,
    file: PathBuf,
}

impl Clock {
    /// Creates a clock with offset zero and stores its files in `folder`. `name` must be unique in that directory.
    ///
    /// # Errors
    /// Fails if there is no C compiler or a file cannot be written.
    pub fn new(folder: &Path, name: &str) -> io::Result<Self> {
        let (source, library) = (folder.join("clock.c"), folder.join("clock.so"));
        if !library.exists() {
            fs::write(&source, SOURCE)?;
            let [source, library] = [&source, &library].map(|path| path.to_string_lossy());
            run("cc", &["-shared", "-fPIC", "-O2", "-o", &library, &source])?;
        }
        let clock = Self { library, file: folder.join(name) };
        fs::write(&clock.file, 0_i64.to_ne_bytes())?;
        Ok(clock)
    }

    /// Returns the environment variables that make a process use this clock.
    pub fn environment(&self) -> [String; 2] {
        [format!("LD_PRELOAD={}", self.library.display()), format!("BATON_CLOCK={}", self.file.display())]
    }

    /// Steps the clock to `offset_ms` milliseconds ahead of the system clock, or behind it if negative.
    ///
    /// # Errors
    /// Fails if the offset file cannot be written.
    pub fn jump(&self, offset_ms: i64) -> io::Result<()> {
        // Overwrite the file in place, because processes have it memory-mapped.
        fs::OpenOptions::new().write(true).open(&self.file)?.write_all_at(&offset_ms.to_ne_bytes(), 0)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::folder::Folder, *};

    #[test]
    fn each_process_uses_its_own_clock_offset() {
        let folder = Folder::new().unwrap();
        let (one, other) = (Clock::new(folder.path(), "one").unwrap(), Clock::new(folder.path(), "other").unwrap());
        one.jump(-3_600_000).unwrap();
        let seconds = |clock: &Clock| {
            let [library, file] = clock.environment();
            run("env", &[&library, &file, "date", "+%s"]).unwrap().trim().parse::<i64>().unwrap()
        };
        let behind_s = seconds(&other) - seconds(&one);
        assert!((3_595..=3_600).contains(&behind_s), "{behind_s}");
    }
}
