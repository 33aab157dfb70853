//! Simulated clients. Most write to the routed server, some write to a random server (old connections, stale DNS), and
//! some read. `Fleet` records the confirmed writes and the reads.

use super::{fleet::Event, sim::State};

impl State {
    /// Runs one client request, and schedules the next.
    pub fn client(&mut self) {
        if self.clients_stopped {
            return;
        }
        self.check_outage_is_reported();
        self.check_idle_writes();
        if self.fleet.semi_sync {
            self.check_unanswered_writes();
        }
        let next_ms = self.random.between(10, 60);
        self.fleet.after(next_ms, Event::Client);
        let routed = self.routed();
        let target = match self.random.below(10) {
            0..2 => Some(self.random.index(self.fleet.servers.len())),
            2 => {
                self.read(routed);
                None
            }
            _ => routed,
        };
        if let Some(target) = target {
            let delay_ms = self.random.between(0, 2);
            self.fleet.after(delay_ms, Event::Write(target));
        }
    }

    /// Records a read of all transactions that the routed server has committed.
    fn read(&mut self, routed: Option<usize>) {
        let seen = routed.map(|index| &self.fleet.servers[index]).filter(|server| server.readable());
        if let Some(executed) = seen.map(|server| server.executed.clone()) {
            self.fleet.read = self.fleet.read.union(&executed);
        }
    }
}
