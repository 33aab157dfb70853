//! The waiting loop of all tests. It repeats a whole check and returns the value that passed it, so that a test does not
//! wait for one state and then assert on a later one.

use std::{
    fmt::Debug,
    ops::ControlFlow::{self, Break, Continue},
    time::Duration,
};

use tokio::time::{Instant, sleep, timeout};

use super::servers::FixtureError;

/// Default deadline. Only a failing test waits this long.
pub const DEADLINE: Duration = Duration::from_secs(240);
/// Default pause between two checks.
const PAUSE: Duration = Duration::from_millis(100);

/// The result of one check.
pub trait Outcome {
    /// The value of a check that has passed.
    type Value;

    /// Returns the value.
    ///
    /// # Errors
    /// Describes the state that the check found instead. The text may be empty.
    fn passed(self) -> Result<Self::Value, String>;
}

impl Outcome for bool {
    type Value = ();

    fn passed(self) -> Result<(), String> {
        ensure(self, "")
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn passed(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T> Outcome for Result<T, String> {
    type Value = T;

    fn passed(self) -> Self {
        self
    }
}

/// The `assert!` of a check.
///
/// # Errors
/// Returns `state` unless `holds` is true.
pub fn ensure(holds: bool, state: impl Into<String>) -> Result<(), String> {
    if holds { Ok(()) } else { Err(state.into()) }
}

/// The `assert_eq!` of a check.
///
/// # Errors
/// Describes both values if they differ.
pub fn equal<A: PartialEq<B> + Debug, B: Debug + ?Sized>(found: &A, expected: &B) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{found:?}, not {expected:?}")) }
}

/// Repeats `check` until it passes, and returns its value.
///
/// # Panics
/// Panics with the last state after [`DEADLINE`].
pub async fn until<O: Outcome>(what: &str, check: impl AsyncFnMut() -> O) -> O::Value {
    until_within(what, DEADLINE, check).await
}

/// Like [`until`], with another deadline.
///
/// # Panics
/// Panics with the last state after `bound`.
#[expect(clippy::panic, reason = "an assertion for tests")]
pub async fn until_within<O: Outcome>(what: &str, bound: Duration, check: impl AsyncFnMut() -> O) -> O::Value {
    Wait::new(what, bound).until(check).await.unwrap_or_else(|late| panic!("{late}"))
}

/// A wait for fixtures, which add their own diagnosis to its error.
#[derive(Debug)]
pub struct Wait {
    what: String,
    bound: Duration,
    pause: Duration,
    stall_bound: Option<Duration>,
    began: Instant,
    /// The state that the last check found, and the time since which checks have found it.
    last: (String, Instant),
}

impl Wait {
    /// Starts a wait that fails after `bound`.
    pub fn new(what: &str, bound: Duration) -> Self {
        let began = Instant::now();
        Self { what: what.to_owned(), bound, pause: PAUSE, stall_bound: None, began, last: (String::new(), began) }
    }

    /// Sets the pause between two checks.
    pub fn every(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Prints each new state, and also fails if the state has not changed for `stall_bound`.
    pub fn with_progress(self, stall_bound: Duration) -> Self {
        Self { stall_bound: Some(stall_bound), ..self }
    }

    /// Repeats `check` until it passes, and returns its value.
    ///
    /// # Errors
    /// Returns [`FixtureError::Late`] after the deadline, or if a check hangs.
    pub async fn until<O: Outcome>(mut self, mut check: impl AsyncFnMut() -> O) -> Result<O::Value, FixtureError> {
        loop {
            let checked = Instant::now();
            let outcome = timeout(self.bound.max(DEADLINE), Box::pin(check())).await;
            let outcome = outcome.map_err(|_| self.late("the check hangs"))?;
            let pause = match self.evaluate(checked, outcome)? {
                Break(value) => return Ok(value),
                Continue(pause) => pause,
            };
            sleep(pause).await;
        }
    }

    /// Like [`Wait::until`], but blocks the thread. Each check needs a deadline of its own.
    ///
    /// # Errors
    /// Returns [`FixtureError::Late`] after the deadline.
    pub fn blocking<O: Outcome>(mut self, mut check: impl FnMut() -> O) -> Result<O::Value, FixtureError> {
        loop {
            match self.evaluate(Instant::now(), check())? {
                Break(value) => return Ok(value),
                Continue(pause) => std::thread::sleep(pause),
            }
        }
    }

    /// Returns the value, or the pause before the next check. Only a check that began after the deadline fails the wait,
    /// because the machine may have stalled since an earlier one read the state.
    #[expect(clippy::print_stdout, reason = "the output of a test")]
    fn evaluate<O: Outcome>(
        &mut self,
        checked: Instant,
        outcome: O,
    ) -> Result<ControlFlow<O::Value, Duration>, FixtureError> {
        let state = match outcome.passed() {
            Ok(value) => return Ok(Break(value)),
            Err(state) => state,
        };
        let waited = checked - self.began;
        if state != self.last.0 {
            if self.stall_bound.is_some() {
                println!("   {:5.1} s  {}: {state}", waited.as_secs_f64(), self.what);
            }
            self.last = (state, checked);
        }
        let has_stalled = self.stall_bound.is_some_and(|bound| checked - self.last.1 > bound);
        if waited > self.bound || has_stalled {
            return Err(self.late(&self.last.0));
        }
        Ok(Continue(self.pause))
    }

    fn late(&self, state: &str) -> FixtureError {
        let hint = if state.is_empty() { String::new() } else { format!(": {state}") };
        FixtureError::Late { what: self.what.clone(), seconds: self.began.elapsed().as_secs(), hint }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn whole_check_is_repeated_and_its_value_returned() {
        let mut numbers = 1..;
        let multiple = async || {
            let number = numbers.next().unwrap();
            equal(&(number % 2), &0)?;
            ensure(number % 3 == 0, "not a multiple of 3").map(|()| number)
        };
        assert_eq!(until("a multiple of 6", multiple).await, 6);
    }

    #[tokio::test(start_paused = true)]
    async fn timeout_reports_the_last_state() {
        let late = Wait::new("two rows", BOUND).until(async || equal(&1, &2)).await.unwrap_err();
        assert_eq!(late.to_string(), "timed out after 10 s waiting for: two rows: 1, not 2");
    }

    #[tokio::test(start_paused = true)]
    async fn hanging_check_fails_the_wait() {
        let late = Wait::new("a reply", BOUND).until(std::future::pending::<bool>).await.unwrap_err();
        assert!(late.to_string().ends_with("the check hangs"), "{late}");
    }

    #[tokio::test(start_paused = true)]
    async fn stall_of_the_machine_is_followed_by_another_check() {
        let mut outcomes = [None, Some(7)].into_iter();
        let stalling = async || {
            sleep(2 * BOUND).await;
            outcomes.next().unwrap()
        };
        assert_eq!(until_within("a row", BOUND, stalling).await, 7);
    }

    #[tokio::test(start_paused = true)]
    async fn wait_with_progress_fails_once_the_state_stops_changing() {
        let began = Instant::now();
        let copying = async || equal(&began.elapsed().as_secs().min(30), &100);
        let late = Wait::new("a copy", DEADLINE).with_progress(BOUND).until(copying).await.unwrap_err();
        assert!(matches!(late, FixtureError::Late { seconds: 40, .. }), "{late}");
    }

    #[test]
    fn blocking_wait_has_a_deadline() {
        assert!(Wait::new("nothing", Duration::ZERO).blocking(|| false).is_err());
    }
}
