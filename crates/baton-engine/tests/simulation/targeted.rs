//! Targeted scenarios. Each exercises one safety rule with a combination of faults that random seeds rarely produce.
//!
//! Scenario `number` of the first list has the seeds `AIMED_FROM + number + k * AIMS`, each with different timing. The
//! second list has the seeds `AIMED_FROM + LATER_FROM + number + k * LATER`. It is separate so that the seeds of the
//! first list keep their meaning.

use baton_core::model::policy::Policy;

use super::{
    faults::{Direction, Fault, Kind, Target, When},
    fleet::Fleet,
    random::Random,
    scenario::{WARM_MS, hide},
};

/// Number of scenarios in the first list.
pub const AIMS: u64 = 18;
/// Number of scenarios in the second list. `LATER_FROM` is the offset of its first seed.
pub const LATER: u64 = 5;
pub const LATER_FROM: u64 = 5_000_000;

/// Fault duration that lasts until all faults are healed, in milliseconds.
const TO_THE_END_MS: u64 = 20_000;

/// Parameters of a targeted scenario.
pub struct Aim {
    pub servers: usize,
    pub wait_count: u32,
    pub plan: Vec<Fault>,
    /// Whether every server must replicate at the end, even if the status reports a problem for it.
    pub ends_healthy: bool,
}

/// Maps a seed offset to a scenario index, counted across both lists.
fn aim(number: u64) -> u64 {
    number.checked_sub(LATER_FROM).map_or(number % AIMS, |later| AIMS + later % LATER)
}

/// Gives all servers the recommended configuration.
pub fn use_recommended_config(fleet: &mut Fleet) {
    for server in &mut fleet.servers {
        let config = &mut server.config;
        (config.boots_fenced, config.skip_replica_start, config.relay_log_recovery) = (true, true, false);
        (config.source_side, config.names_replicas) = (false, true);
    }
}

fn fault(at_ms: u64, kind: Kind, for_ms: u64) -> Fault {
    Fault { when: When::At(WARM_MS + at_ms), kind, for_ms }
}

fn during(statement: u64, kind: Kind, for_ms: u64) -> Fault {
    Fault { when: When::Statement(statement), kind, for_ms }
}

fn opened(kind: Kind, for_ms: u64) -> Fault {
    Fault { when: When::Opening(1), kind, for_ms }
}

impl Aim {
    pub fn draw(number: u64, random: &mut Random) -> Self {
        match aim(number) {
            AIMS.. => Self::later(number, random),
            _ => Self::first(number, random),
        }
    }

    /// Builds a scenario of the second list. These mostly trigger their faults on events, so they do not depend on the
    /// number of statements that a failover sends.
    fn later(number: u64, random: &mut Random) -> Self {
        let at = random.below(1000);
        let out_of_reach = |target| Kind::CutFromOperators { target, way: Direction::Both, leader_alone: false };
        let kill = fault(at + 500, Kind::Kill(Target::Primary), TO_THE_END_MS);
        // The new primary becomes writable, but the executor never receives the response.
        let lost = opened(out_of_reach(Target::Chosen), TO_THE_END_MS);
        let leader_dies = opened(Kind::KillLeader, 0);
        // A lagging replica is not repointed, so it still replicates from the old primary when that returns writable.
        let behind = fault(at, Kind::Lag(Target::Replica(2), TO_THE_END_MS), TO_THE_END_MS);
        let (wait_count, plan) = match aim(number) {
            // Without semi-sync, only the new primary itself can show whether it accepts writes.
            18 => (0, vec![kill, lost]),
            // With semi-sync, the new primary ends up with transactions that no other server has, so no other can be
            // chosen.
            19 => (1, vec![behind, kill, lost]),
            // The old primary is back when the next leader starts, and that leader is slow to take over the record.
            20 => {
                // The old primary is already dead. The purpose of this fault is the restart at its end.
                let back = opened(Kind::Kill(Target::Old), 1000);
                (1, vec![behind, kill, leader_dies, back, opened(Kind::ApiSlow(200), TO_THE_END_MS)])
            }
            // After the receivers are stopped, the leader cannot persist its choice, and then dies.
            21 => (0, vec![kill, during(7, Kind::ApiOutForLeader, TO_THE_END_MS), leader_dies]),
            // A user forces a failover of a primary that has just become unreachable but is still running.
            _ => {
                let force = fault(at + 20, Kind::Force(None), 0);
                (0, vec![fault(at, out_of_reach(Target::Primary), TO_THE_END_MS), force])
            }
        };
        Self { servers: 4, wait_count, plan, ends_healthy: false }
    }

    fn first(number: u64, random: &mut Random) -> Self {
        let some = Target::Replica(random.index(5));
        let other = Target::Replica(random.index(5));
        let at = random.below(1000);
        let long = 4000 + random.below(4000);
        let primary = Target::Primary;
        let cut_off = Kind::CutFromOperators { target: primary, way: Direction::Both, leader_alone: false };
        let (servers, wait_count, plan) = match aim(number) {
            // The primary and one semi-sync replica are partitioned from the operators, so one receiver too few can be
            // stopped.
            0 => (4, 1, vec![fault(at, Kind::Split(0b10), long)]),
            // The primary has a semi-sync replica that Baton does not know. `set_up` hides it.
            1 => (4, 1, vec![fault(at, Kind::Isolate(primary), long)]),
            // The primary restarts immediately, unreachable for the operators, and receivers that were still connecting
            // reach it.
            2 => {
                let lag = (0..3).map(|number| fault(at, Kind::Lag(Target::Replica(number), 3000), 9000));
                let kill = fault(at + 1500, Kind::Kill(primary), random.between(20, 300));
                (4, 1, lag.chain([kill, during(1, cut_off, long)]).collect())
            }
            // One replica has received more transactions, and the other has executed more.
            3 => {
                let (lags, cut) = if random.chance(50) { (0, 1) } else { (1, 0) };
                let lag = fault(at, Kind::Lag(Target::Replica(lags), 3000), 9000);
                let cut = fault(at + 1500, Kind::CutFromServers(Target::Replica(cut), Direction::Both), 1300);
                (3, 1, vec![lag, cut, fault(at + 2300, Kind::Kill(primary), long)])
            }
            4 => {
                let lag = (0..2).map(|number| fault(at, Kind::Lag(Target::Replica(number), 2000), 9000));
                (3, 1, lag.chain([fault(at + 2000, Kind::Kill(primary), long)]).collect())
            }
            // A replica restarts while its relay log holds unapplied transactions.
            5 => {
                let lag = fault(at, Kind::Lag(some, 4000), 9000);
                let kill = fault(at + 2000, Kind::Kill(some), 300);
                (4, 1, vec![lag, kill, fault(at + 2400, Kind::Kill(primary), long)])
            }
            // The only surviving replica has lost its data.
            6 => {
                let wipe = fault(at, Kind::Wipe(Target::Replica(0)), 300);
                let kill = fault(at + 100, Kind::Kill(Target::Replica(1)), long);
                (3, 0, vec![wipe, kill, fault(at + 600, Kind::Kill(primary), long)])
            }
            // The statement that makes the chosen server writable is delayed, because that server is frozen and the
            // leader dies.
            7 => {
                let number = random.between(12, 26);
                let freeze = during(number, Kind::Freeze(Target::Chosen), 5500);
                let faults =
                    [fault(at, Kind::Kill(primary), TO_THE_END_MS), freeze, during(number, Kind::KillLeader, 0)];
                (4, random.pick(&[0, 2]), faults.into())
            }
            // The leader cannot persist its choice, and then dies.
            8 => {
                let cut = during(random.between(2, 6), Kind::ApiOutForLeader, 6000);
                let kill = during(random.between(12, 40), Kind::KillLeader, 0);
                (4, random.pick(&[0, 1]), vec![fault(at, Kind::Kill(primary), TO_THE_END_MS), cut, kill])
            }
            // The new primary is isolated too, but its clients can still reach it.
            9 => {
                let second = fault(at + 3000, Kind::Isolate(primary), long);
                (4, 1, vec![fault(at, Kind::Kill(primary), 1500), second])
            }
            10 => (4, 1, vec![fault(at, Kind::Kill(primary), long)]),
            // The primary returns before enough of its semi-sync replicas are stopped.
            11 => {
                let kill = fault(at, Kind::Kill(Target::Replica(0)), long);
                (4, 1, vec![kill, fault(at + 200, Kind::Freeze(primary), 2500 + random.below(1000))])
            }
            // Crash recovery on the primary commits transactions that never got a semi-sync ACK.
            12 => {
                let cut = fault(at, Kind::CutFromServers(primary, Direction::Out), 1500);
                (3, 1, vec![cut, fault(at + 400, Kind::Kill(primary), 1500)])
            }
            // A user forces a failover, and the primary then becomes unreachable but keeps running.
            13 => (4, 0, vec![fault(at, Kind::Force(None), 0), during(random.between(1, 3), cut_off, long)]),
            // The operators are on the minority side of a network partition.
            14 => (3, random.pick(&[0, 1]), vec![fault(at, Kind::Split(0b10), long)]),
            // The operators and one replica cannot reach the primary. Another replica still receives its heartbeats.
            15 => (4, 1, vec![fault(at, cut_off, long), fault(at, Kind::CutFromServers(other, Direction::Both), long)]),
            // All replicas restarted without starting replication, and the operators cannot reach the primary.
            16 => {
                let kill = (0..2).map(|number| fault(at, Kind::Kill(Target::Replica(number)), 200));
                (3, 0, kill.chain([fault(at + 600, cut_off, long)]).collect())
            }
            // The new primary freezes shortly after its promotion.
            _ => (4, 1, vec![fault(at, Kind::Kill(primary), 1000), fault(at + 3000, Kind::Freeze(primary), long)]),
        };
        let ends_healthy = matches!(aim(number), 10 | 11);
        Self { servers, wait_count, plan, ends_healthy }
    }

    /// Applies the server configuration and policy that the scenario needs.
    pub fn set_up(number: u64, fleet: &mut Fleet, policy: &mut Policy) {
        use_recommended_config(fleet);
        match aim(number) {
            1 => hide(fleet, policy),
            2 | 19 | 20 => (fleet.servers[0].config.boots_fenced, fleet.servers[0].config.source_side) = (false, true),
            17 => policy.failover.block_ms = 60_000,
            _ => {}
        }
    }
}
