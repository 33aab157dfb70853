//! The clocks of the process: a monotonic clock for decisions, and the wall clock for timestamps that users read.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[cfg(unix)]
use rustix::time::{ClockId, clock_gettime};

use super::ports::Clock;
use baton_core::model::time::Mono;

/// Monotonic clock that keeps counting while the machine is suspended, unlike `std::time::Instant`. A process must not
/// treat the time before a suspend as the present. No clock can detect a halt of the whole hypervisor.
#[cfg(target_os = "linux")]
const FORWARD: ClockId = ClockId::Boottime;
#[cfg(all(unix, not(target_os = "linux")))]
const FORWARD: ClockId = ClockId::Monotonic;

/// Initial reading of the monotonic clock, in milliseconds. The offset makes times before the process started
/// representable.
const FIRST_MS: u64 = 86_400_000;

/// The system clocks. [`Mono`] counts from one day before this value was created.
#[derive(Debug, Clone)]
pub struct SystemClock {
    started: Duration,
}

impl SystemClock {
    /// Starts the clock. Readings of different instances are not comparable.
    pub fn start() -> Self {
        Self { started: forward() }
    }

    /// Returns the milliseconds since this clock was started. Unlike `Instant`, it counts while the machine is suspended.
    pub fn elapsed_ms(&self) -> u64 {
        whole_ms(forward().saturating_sub(self.started))
    }
}

/// Only the plugin runs on Windows, and it holds no Lease.
#[cfg(not(unix))]
fn forward() -> Duration {
    static FIRST: std::sync::LazyLock<std::time::Instant> = std::sync::LazyLock::new(std::time::Instant::now);
    FIRST.elapsed()
}

#[cfg(unix)]
fn forward() -> Duration {
    Duration::try_from(clock_gettime(FORWARD)).unwrap_or_default()
}

fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

impl Clock for SystemClock {
    fn now(&self) -> Mono {
        Mono(self.elapsed_ms().saturating_add(FIRST_MS))
    }

    fn wall_ms(&self) -> u64 {
        whole_ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
    }

    async fn sleep_ms(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn time_passes_while_sleeping_and_while_blocked() {
        let clock = SystemClock::start();
        let before = clock.now();
        clock.sleep_ms(20).await;
        std::thread::sleep(Duration::from_millis(20));
        let passed_ms = clock.now().since_ms(before);
        assert!(passed_ms >= 39, "{passed_ms}");
    }

    #[test]
    fn wall_clock_returns_unix_milliseconds() {
        assert!(SystemClock::start().wall_ms() > 1_700_000_000_000);
    }
}
