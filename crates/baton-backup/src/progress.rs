//! The current step of a backup or a restore, which another task reports.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use baton_core::report::share::{LONG_MS, Share};
use tokio::time::Instant;

#[derive(Debug, Default)]
struct State {
    step: Option<&'static str>,
    share: Option<Share>,
    /// Time at which the step first had a share.
    step_began: Option<Instant>,
    /// Time at which any step first had one.
    began: Option<Instant>,
}

/// A shared handle to a step and its share.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    state: Arc<Mutex<State>>,
    awaited: Arc<Mutex<Weak<String>>>,
}

/// Returns the milliseconds since `time`.
pub fn ms_since(time: Instant) -> u64 {
    time.elapsed().as_millis().try_into().unwrap_or(u64::MAX)
}

impl Progress {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a step.
    pub fn step(&self, step: &'static str) {
        let mut state = self.lock();
        (state.share, state.step_began) = (None, None);
        if state.step.replace(step) != Some(step) {
            tracing::info!(step, "started a step");
        }
    }

    /// Sets the completed part of the step.
    pub fn set(&self, done: u64, total: u64) {
        let mut state = self.lock();
        let began = *state.step_began.get_or_insert_with(Instant::now);
        state.began.get_or_insert(began);
        state.share = Share::of(done, total, ms_since(began)).map(|share| share.after(state.share));
    }

    /// Returns the completed part of the step.
    pub fn share(&self) -> Option<Share> {
        self.lock().share
    }

    /// Checks whether the work has transferred data for so long that it should not be repeated.
    pub fn is_long(&self) -> bool {
        self.lock().began.is_some_and(|began| ms_since(began) >= LONG_MS)
    }

    /// Adds "waiting for `what`" to the description, until the returned value is dropped.
    pub(crate) fn wait(&self, what: String) -> Arc<String> {
        let what = Arc::new(what);
        *self.awaited.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&what);
        what
    }

    /// Ends the last step.
    pub fn clear(&self) {
        *self.lock() = State::default();
    }

    /// Describes the current step, for example `uploading: 40%, about 2h left`.
    pub fn text(&self) -> Option<String> {
        let step = self.lock().step?;
        let awaited = self.awaited.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let share = self.share().map(|share| format!(": {share}")).unwrap_or_default();
        Some(format!("{step}{share}{}", awaited.map(|what| format!("; waiting for {what}")).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn time_left_counts_for_one_step_and_long_work_for_all() {
        let progress = Progress::default();
        progress.step("downloading");
        progress.set(0, 100);
        assert!(!progress.is_long());
        tokio::time::sleep(Duration::from_secs(3600)).await;
        progress.set(25, 100);
        assert_eq!(progress.text().unwrap(), "downloading: 25%, about 3h left");
        progress.step("replaying");
        progress.set(43, 100);
        assert_eq!((progress.text().unwrap().as_str(), progress.is_long()), ("replaying: 40%", true));
        progress.clear();
        assert_eq!((progress.text(), progress.share(), progress.is_long()), (None, None, false));
    }
}
