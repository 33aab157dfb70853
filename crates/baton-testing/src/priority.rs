//! CPU priority of the processes that tests start.

use std::fs;

use rustix::process::{Pid, geteuid, getpriority_process, setpriority_process};

/// Nice value while a process has a low priority.
const LOW: i32 = 15;

/// Lowers the priority of a process until it is dropped. Has no effect without root, which is needed to restore it.
#[derive(Debug)]
pub(super) struct LowPriority(u32);

impl LowPriority {
    pub(super) fn new(pid: u32) -> Self {
        set_nice(pid, LOW);
        Self(pid)
    }
}

impl Drop for LowPriority {
    fn drop(&mut self) {
        set_nice(self.0, getpriority_process(None).unwrap_or_default());
    }
}

/// Sets the nice value of every thread. A thread inherits the value of its creator, so this repeats until a pass changes
/// nothing. Threads that have ended are ignored.
fn set_nice(pid: u32, nice: i32) {
    if !geteuid().is_root() {
        return;
    }
    for _ in 0..10 {
        let changed = threads(pid)
            .filter(|thread| getpriority_process(Some(*thread)).is_ok_and(|current| current != nice))
            .filter(|thread| setpriority_process(Some(*thread), nice).is_ok())
            .count();
        if changed == 0 {
            return;
        }
    }
}

fn threads(pid: u32) -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}
