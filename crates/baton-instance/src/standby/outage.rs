//! Detects that an instance has been out of service for so long that a user may have promoted the other side. The time
//! of its last service is the modification time of a file on the volume, so that it survives a power loss.

use std::{
    convert::Infallible,
    fs::File,
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use baton_core::standby::side::Phase;
use tokio::time::sleep;

use super::{
    super::{
        files::{self, Volume},
        manager::Manager,
        status::Role,
    },
    phase, report,
};

/// Time without service from which an outage is long. A failover or a restart of `mysqld` usually takes less.
const LONG: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(5);

fn marker(volume: &Path) -> PathBuf {
    Volume(volume).standby().with_extension("served")
}

/// Checks whether the instance has not served for [`LONG`]. A time that is unknown, or lies in the future, counts too.
pub(super) fn is_long(volume: &Path) -> bool {
    // An earlier release has written no marker. The data directory changes with each start and stop of the server.
    if !marker(volume).exists() {
        drop(modified(&Volume(volume).data()).and_then(|time| mark(volume, time)));
    }
    modified(&marker(volume)).ok().and_then(|time| time.elapsed().ok()).is_none_or(|age| age >= LONG)
}

fn modified(path: &Path) -> io::Result<SystemTime> {
    path.metadata()?.modified()
}

/// Needs no flush, because an older time errs on the safe side.
fn mark(volume: &Path, time: SystemTime) -> io::Result<()> {
    File::create(marker(volume))?.set_modified(time)
}

/// Records that the instance serves now, or that the operator has given the side a new role.
pub(super) async fn end(manager: &Manager) {
    let volume = manager.settings.volume.clone();
    if let Err(error) = files::blocking(move || mark(&volume, SystemTime::now())).await {
        tracing::debug!(%error, "failed to record the time of the last service");
    }
    report(manager, |it| it.long_outage = false);
}

/// Keeps the marker and the report current.
pub(super) async fn watch(manager: &Manager) -> Infallible {
    loop {
        sleep(INTERVAL).await;
        let current = manager.standby.order.borrow().as_ref().and_then(phase);
        let serves = match current {
            Some(Phase::Primary) => Role::read(manager).await.is_ok_and(|it| it.is_writable() || it.replicating),
            None | Some(Phase::Demoting) => false,
            Some(Phase::Copying | Phase::Standby | Phase::Promoting) => true,
        };
        let _alone = manager.standby.accepting.lock().await;
        if serves {
            end(manager).await;
        } else if report(manager, |it| it.stored.is_some()) {
            let volume = manager.settings.volume.clone();
            let long = files::blocking(move || Ok(is_long(&volume))).await.unwrap_or(true);
            report(manager, |it| it.long_outage = long);
        }
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    #[test]
    fn outage_is_long_unless_the_volume_shows_a_recent_service() {
        let folder = TempDir::new().unwrap();
        let (volume, hour) = (folder.path(), Duration::from_secs(3600));
        assert!(is_long(volume), "an unknown time");
        std::fs::create_dir(Volume(volume).data()).unwrap();
        assert!(!is_long(volume), "the pod of an earlier release has just stopped");
        for time in [SystemTime::now() - hour, SystemTime::now() + hour] {
            mark(volume, time).unwrap();
            assert!(is_long(volume));
        }
    }
}
