//! The current step of a backup or a restore, which another task reports.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The name of a step, and its percentage.
type Step = (&'static str, Option<u64>);

/// A shared handle to a step and its percentage.
#[derive(Debug, Clone, Default)]
pub struct Progress(Arc<Mutex<Option<Step>>>);

impl Progress {
    fn lock(&self) -> MutexGuard<'_, Option<Step>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Ends the last step.
    pub fn clear(&self) {
        self.lock().take();
    }

    /// Describes the current step, for example `uploading: 40%`.
    #[must_use]
    pub fn text(&self) -> Option<String> {
        let (step, percent) = (*self.lock())?;
        Some(percent.map_or_else(|| step.to_owned(), |percent| format!("{step}: {percent}%")))
    }
}
