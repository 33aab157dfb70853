//! The current step of a backup or a restore, which another task reports.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// The name of a step, and its percentage.
type Step = (&'static str, Option<u64>);

/// A shared handle to a step and its percentage.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    step: Arc<Mutex<Option<Step>>>,
    awaited: Arc<Mutex<Weak<String>>>,
}

impl Progress {
    fn lock(&self) -> MutexGuard<'_, Option<Step>> {
        self.step.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a step.
    pub fn step(&self, step: &'static str) {
        if self.lock().replace((step, None)).is_none_or(|(before, _)| before != step) {
            tracing::info!(step, "started a step");
        }
    }

    /// Sets the completed part of the step. It is rounded down to 5 %, because each change is written to a status.
    pub fn set(&self, done: u64, total: u64) {
        if let Some((_, percent)) = self.lock().as_mut() {
            *percent = done.saturating_mul(20).checked_div(total).map(|twentieths| twentieths.min(20) * 5);
        }
    }

    /// Adds "waiting for `what`" to the description, until the returned value is dropped.
    pub(crate) fn wait(&self, what: String) -> Arc<String> {
        let what = Arc::new(what);
        *self.awaited.lock().unwrap_or_else(PoisonError::into_inner) = Arc::downgrade(&what);
        what
    }

    /// Ends the last step.
    pub fn clear(&self) {
        self.lock().take();
    }

    /// Describes the current step, for example `uploading: 40%`.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        let (step, percent) = (*self.lock())?;
        let awaited = self.awaited.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        let percent = percent.map(|percent| format!(": {percent}%")).unwrap_or_default();
        Some(format!("{step}{percent}{}", awaited.map(|what| format!("; waiting for {what}")).unwrap_or_default()))
    }
}
