//! Generates a scenario from a seed: a cluster, its configuration, and a schedule of faults.

use std::ops::Range;

use baton_core::model::policy::{Detection, Failover, Policy, PromotionRule, ReadOnlyPrimary, SemiSync, Tier};

use super::{
    api::Api,
    auto,
    changed::Changes,
    faults::{Direction, Fault, Faults, Kind, Target, When},
    fleet::{Event, Fleet},
    installation,
    random::Random,
    readiness::OUTAGE_MS,
    rebuilds::{self, Rebuilds},
    server::{Config, Server, addr},
    sim::{OperatorState, START_MS, State},
    statements::following,
    step_faults,
    targeted::Aim,
};

/// First seed with additional kinds of faults. Each feature starts at its own seed, so that lower seeds keep
/// reproducing the bugs that they found.
pub const MORE_FROM: u64 = 100_000;
/// First seed in which a server with a new disk may also lose its replication configuration.
const BARE_FROM: u64 = 140_000;
/// First seed of the targeted scenarios.
pub const AIMED_FROM: u64 = 10_000_000;
/// First seed with Jobs.
pub const JOBS_FROM: u64 = 20_000_000;
/// First seed in which Baton manages semi-sync, and makes a primary that restarted read-only writable again.
pub const SEMI_SYNC_FROM: u64 = 30_000_000;
/// First seed in which the API server returns errors and watches lose events.
pub const ERRORS_FROM: u64 = 40_000_000;

/// First seed in which the spec lists only one or two servers, and Baton discovers the others.
pub const DISCOVERY_FROM: u64 = 50_000_000;
/// First seed in which users request switchovers. Half of these runs have at most one other fault.
pub const SWITCHED_FROM: u64 = 60_000_000;
/// Seeds in which a waiting Job executes the failover, often while the leader fails.
pub const WAITING: Range<u64> = 70_000_000..80_000_000;
/// Seeds in which the last write of a switchover is stored but not answered, and the Lease lapses for a moment.
pub const LAPSED: Range<u64> = 80_000_000..90_000_000;
/// Seeds with `durability.mode: Auto`, and with failures of the last semi-sync replica.
pub const AUTO: Range<u64> = 90_000_000..100_000_000;
/// First seed in which servers are in zones, and semi-sync ACKs must come from a zone other than the primary's.
pub const ZONED_FROM: u64 = 100_000_000;
/// First seed in which promotion rules prefer or exclude servers, and a replica may lag when the primary fails.
pub const RULED_FROM: u64 = 110_000_000;

/// First seed in which servers are pods with changing addresses, records are deleted, and a server may be under
/// maintenance.
pub const CHANGED_FROM: u64 = 120_000_000;
/// First seed in which the primary's disk stalls. This replaces the changes of `CHANGED_FROM`.
pub const STALLED_FROM: u64 = 130_000_000;
/// First seed with outside feeds, binlog readers, filters and MariaDB. These replace the changes of `CHANGED_FROM` and
/// `STALLED_FROM`.
pub const INSTALLATIONS_FROM: u64 = 140_000_000;
/// First seed in which Baton rebuilds old primaries. This replaces the set-ups of `INSTALLATIONS_FROM`.
pub const REBUILDS_FROM: u64 = 150_000_000;
/// First seed with rare heartbeats, source tests and deferred syncing. These replace the rebuilds.
pub const UNTUNED_FROM: u64 = 160_000_000;
/// First seed in which the steps of one failover or switchover fail or are late. These replace all other faults.
pub const STEPS_FROM: u64 = 170_000_000;
/// First seed in which those steps belong to a switchover between only two servers with managed semi-sync.
pub const PAIRS_FROM: u64 = 180_000_000;
/// First seed in which the cluster is a standby, which is promoted after the faults.
pub const STANDBY_FROM: u64 = 190_000_000;

/// Time before the first fault, in milliseconds. It lets the operators probe the servers and elect a leader.
pub const WARM_MS: u64 = 2500;
/// Length of the period in which faults start, in milliseconds.
const FAULTY_MS: u64 = 8000;
/// Time from the end of that period until all faults are healed, in milliseconds.
const HEAL_MS: u64 = 3000;

#[derive(Debug)]
pub struct Scenario {
    pub operators: usize,
    pub policy: Policy,
    pub state: State,
}

impl Scenario {
    pub fn draw(seed: u64, log: bool) -> Self {
        let mut random = Random::new(seed);
        // Faults of steps replace those of all other classes.
        let class = if seed >= STEPS_FROM { 0 } else { seed };
        let aim = (AIMED_FROM..JOBS_FROM).contains(&seed).then(|| Aim::draw(seed - AIMED_FROM, &mut random));
        let servers = aim.as_ref().map_or_else(|| random.pick(&[3, 3, 3, 4, 4, 5]), |aim| aim.servers);
        let operators = random.pick(&[2, 2, 2, 3]);
        let wait_count = random.pick(&[0, 1, 1, 1, 2]).min(u32::try_from(servers).unwrap() - 2);
        // Source tests run only without semi-sync.
        let wait_count = if class >= UNTUNED_FROM && !seed.is_multiple_of(3) { 0 } else { wait_count };
        let wait_count = aim.as_ref().map_or(wait_count, |aim| aim.wait_count);
        let (servers, wait_count) = if seed >= PAIRS_FROM { (2, 1) } else { (servers, wait_count) };
        let is_kept = AUTO.contains(&seed) && seed.is_multiple_of(8) && wait_count > 0;
        let (servers, wait_count) = match AUTO.contains(&seed) && !is_kept {
            true => (if seed.is_multiple_of(3) { 2 } else { servers }, 0),
            false => (servers, wait_count),
        };
        let tier = random.pick(&[Tier::Fast, Tier::Fast, Tier::Standard]);
        let detection = Detection::of(tier, None, false);
        let mut fleet = fleet(&mut random, servers, wait_count, detection.heartbeat_ms);
        let mut policy = policy(servers, detection, &mut random);
        let mut plan = plan(&mut random);
        if let Some(aim) = &aim {
            plan.clone_from(&aim.plan);
            Aim::set_up(seed - AIMED_FROM, &mut fleet, &mut policy);
        } else if class >= MORE_FROM {
            add_more_faults(&mut Random::new(!seed), &mut fleet, &mut policy, &mut plan);
        }
        add_features(class, wait_count, &mut fleet, &mut policy, &mut plan);
        if AUTO.contains(&seed) {
            auto::draw(&mut Random::new(seed.rotate_left(12)), is_kept, &mut fleet, &mut policy, &mut plan);
        }
        let changes = changes(seed, &mut fleet, &mut policy, &mut plan);
        let long_outage = (INSTALLATIONS_FROM..REBUILDS_FROM).contains(&seed)
            && installation::draw(&mut Random::new(seed.rotate_left(2)), &mut fleet, &mut policy, &mut plan);
        let rebuilds = match class {
            REBUILDS_FROM..UNTUNED_FROM => {
                Rebuilds::draw(&mut Random::new(!seed.rotate_left(2)), &mut fleet, &mut policy, &mut plan)
            }
            _ => Rebuilds::default(),
        };
        if class >= UNTUNED_FROM {
            fleet.untune(&mut Random::new(seed.rotate_left(1)), &mut plan);
        }
        if seed >= STEPS_FROM {
            step_faults::draw(&mut Random::new(!seed), wait_count, &mut policy, &mut plan);
        }
        let mut state = State::new(fleet, Api::new(addr(0)), operators, Faults::planned(plan), random, log);
        (state.changes, state.long_outage, state.rebuilds) = (changes, long_outage, rebuilds);
        state.block_ms = policy.failover.block_ms;
        state.bare_wipes = class >= BARE_FROM;
        if seed >= JOBS_FROM {
            policy.failover.by_job = state.random.chance(50) || WAITING.contains(&seed);
            (state.jobs_wait, state.lapses) = (WAITING.contains(&seed), LAPSED.contains(&seed));
            state.jobs = Some(policy.clone());
            state.operators.push(OperatorState::default());
        }
        state.ends_healthy =
            aim.is_some_and(|aim| aim.ends_healthy) || state.changes.no_other_faults || seed >= STEPS_FROM;
        schedule(&mut state);
        let faults = state.faults.plan.clone();
        state.log_event(|| format!("seed {seed}: {servers} servers, {operators} operators, W {wait_count}, {tier:?}"));
        faults.iter().for_each(|fault| state.log_event(|| format!("planned: {fault:?}")));
        Self { operators, policy, state }
    }
}

/// Adds the features and faults that every seed has from some seed on.
fn add_features(seed: u64, wait_count: u32, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) {
    if seed >= SEMI_SYNC_FROM {
        manage_semi_sync(&mut Random::new(seed.rotate_left(32)), wait_count, policy, plan);
    }
    if seed >= ERRORS_FROM {
        add_api_errors(&mut Random::new(!seed.rotate_left(32)), plan);
    }
    if seed >= DISCOVERY_FROM {
        require_discovery(&mut Random::new(seed.rotate_left(16)), fleet, policy);
    }
    if seed >= SWITCHED_FROM {
        switch_over(&mut Random::new(!seed.rotate_left(16)), plan);
    }
    if WAITING.contains(&seed) {
        fail_beside_a_job(&mut Random::new(seed.rotate_left(24)), plan);
    }
    if LAPSED.contains(&seed) {
        let at = |ms, kind| Fault { when: When::At(WARM_MS + ms), kind, for_ms: 60_000 };
        *plan = vec![at(2000, Kind::SwitchOver(None))];
        plan.extend(seed.is_multiple_of(2).then(|| at(2400 + seed * 37 % 2000, Kind::Kill(Target::Primary))));
    }
    if seed >= ZONED_FROM {
        assign_zones(&mut Random::new(seed.rotate_left(8)), fleet, policy);
    }
    if seed >= RULED_FROM {
        assign_promotion_rules(&mut Random::new(!seed.rotate_left(8)), fleet, policy, plan);
    }
}

/// Queues the faults that start at a fixed time, the first client, and the end of all faults.
fn schedule(state: &mut State) {
    for (number, fault) in state.faults.plan.iter().enumerate() {
        if let When::At(at) = fault.when {
            state.fleet.after(at, Event::Fault(number));
        }
    }
    state.fleet.after(100, Event::Client);
    let heal_ms = match () {
        () if state.long_outage => OUTAGE_MS,
        () if state.rebuilds.enabled => rebuilds::HEAL_MS,
        () => FAULTY_MS + HEAL_MS,
    };
    state.fleet.after(WARM_MS + heal_ms, Event::Heal);
}

fn changes(seed: u64, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) -> Changes {
    match seed {
        CHANGED_FROM..STALLED_FROM => Changes::draw(&mut Random::new(seed.rotate_left(4)), fleet, policy, plan),
        STALLED_FROM..INSTALLATIONS_FROM => Changes::stall(&mut Random::new(!seed.rotate_left(4)), fleet, policy, plan),
        _ => Changes::default(),
    }
}

fn policy(servers: usize, detection: Detection, random: &mut Random) -> Policy {
    let defaults = baton_core::testing::snapshot::policy();
    let block_ms = if random.chance(10) { 5000 } else { 0 };
    Policy {
        servers: (0..servers).map(|index| (addr(index), Default::default())).collect(),
        detection,
        failover: Failover { block_ms, ..defaults.failover },
        ..defaults
    }
}

fn fleet(random: &mut Random, count: usize, wait_count: u32, heartbeat_ms: u64) -> Fleet {
    // Enable semi-sync on all replicas, or on only one more than a commit waits for.
    let ackers = if random.chance(80) { count } else { wait_count as usize + 1 };
    let source_side = random.chance(30);
    let names_replicas = random.chance(80);
    let server = |index: usize| {
        let acks = wait_count > 0 && (index == 0 || index <= ackers);
        // An initial primary that boots writable must at least boot with semi-sync enabled.
        let boots_fenced = wait_count == 0 || index > 0 || random.chance(70);
        let config = Config {
            boots_fenced,
            skip_replica_start: random.chance(85),
            relay_log_recovery: !acks && random.chance(30),
            source_side: wait_count > 0 && (source_side || !boots_fenced),
            names_replicas,
        };
        let mut server = Server::new(index, config);
        (server.replica_side, server.wait_count) = (acks, wait_count.max(1));
        (server.clock_offset_ms, server.clock_rate) = (random.below(10_000) as i64, random.between(900, 1100) as i64);
        server
    };
    let mut servers: Vec<_> = (0..count).map(server).collect();
    (servers[0].read_only, servers[0].super_read_only) = (false, false);
    servers[0].source_side = wait_count > 0;
    for replica in &mut servers[1..] {
        replica.channel = Some(following(0));
    }
    let mut fleet = Fleet::new(servers, heartbeat_ms, Random::new(random.next()), wait_count > 0);
    fleet.now = START_MS;
    for replica in 1..count {
        fleet.start_receiver(replica);
        fleet.start_applier(replica);
    }
    fleet
}

fn plan(random: &mut Random) -> Vec<Fault> {
    // Some runs have nothing in them that calls for a failover.
    if random.chance(7) {
        return (0..random.between(1, 4)).map(|_| harmless(random)).collect();
    }
    let mut plan = Vec::new();
    if random.chance(85) {
        plan.push(loss(random));
    }
    for _ in 0..random.below(5) {
        plan.push(anything(random));
    }
    plan
}

/// Adds the faults and settings of the seeds from `MORE_FROM` on.
fn add_more_faults(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) {
    let replica = |random: &mut Random| Target::Replica(random.index(5));
    if random.chance(25) {
        plan.push(Fault { when: at(random), kind: Kind::Wipe(replica(random)), for_ms: time(random) });
    }
    if random.chance(25) {
        plan.push(Fault { when: at(random), kind: Kind::Stray(replica(random)), for_ms: 0 });
    }
    if random.chance(35) {
        let candidate = random.chance(30).then(|| random.index(5));
        plan.push(Fault { when: at(random), kind: Kind::Force(candidate), for_ms: 0 });
    }
    if random.chance(20) {
        let when = if random.chance(60) { When::Statement(random.between(1, 40)) } else { at(random) };
        plan.push(Fault { when, kind: Kind::StopLeader, for_ms: 0 });
    }
    if random.chance(20) {
        plan.push(Fault { when: at(random), kind: Kind::WatchesReplay, for_ms: time(random) });
    }
    if random.chance(15) {
        // The operators and one replica cannot reach the primary. Another replica still receives its heartbeats.
        let (when, for_ms) = (at(random), time(random));
        let cut = Kind::CutFromOperators { target: Target::Primary, way: way(random), leader_alone: false };
        plan.push(Fault { when, kind: cut, for_ms });
        plan.push(Fault { when, kind: Kind::CutFromServers(replica(random), way(random)), for_ms });
    }
    if random.chance(10) {
        plan.push(Fault { when: at(random), kind: Kind::CutOff, for_ms: time(random) });
    }
    if random.chance(30) {
        policy.failover.block_ms = 60_000;
    }
    let last = fleet.servers.len() - 1;
    let named = fleet.servers[0].config.names_replicas && fleet.servers[last].replica_side;
    if random.chance(20) && last >= 3 && named && fleet.servers[0].config.boots_fenced {
        hide(fleet, policy);
    }
}

/// Lets Baton manage semi-sync and usually also read-only primaries. Some runs also restart all servers at once.
fn manage_semi_sync(random: &mut Random, wait_count: u32, policy: &mut Policy, plan: &mut Vec<Fault>) {
    policy.semi_sync = (wait_count > 0).then_some(SemiSync { acks: wait_count, zones: 1, lowers: false });
    policy.failover.read_only =
        if random.chance(80) { ReadOnlyPrimary::Automatic } else { ReadOnlyPrimary::DetectOnly };
    if random.chance(40) {
        let when = WARM_MS + random.below(FAULTY_MS);
        let replicas = (0..5).map(Target::Replica);
        let kill = |target| {
            let when = When::At(when + random.below(300));
            Fault { when, kind: Kind::Kill(target), for_ms: 1000 + random.below(3000) }
        };
        plan.extend([Target::Primary].into_iter().chain(replicas).map(kill));
    }
}

/// Adds API server errors and lost watch events, mostly during a recovery.
fn add_api_errors(random: &mut Random, plan: &mut Vec<Fault>) {
    let percent = |random: &mut Random| random.pick(&[20, 50, 100]);
    let when = |random: &mut Random| {
        if random.chance(60) { When::Statement(random.between(1, 40)) } else { at(random) }
    };
    if random.chance(40) {
        let kind = Kind::ApiRefuses(percent(random));
        plan.push(Fault { when: when(random), kind, for_ms: time(random) });
    }
    if random.chance(60) {
        let kind = Kind::ApiFails(percent(random));
        plan.push(Fault { when: when(random), kind, for_ms: time(random) });
    }
    if random.chance(60) {
        let kind = Kind::WatchesLose(percent(random));
        plan.push(Fault { when: when(random), kind, for_ms: time(random) });
    }
}

/// Keeps only one or two servers in the spec, so that the others must be discovered.
fn require_discovery(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy) {
    fleet.lists_replicas = true;
    let all: Vec<_> = policy.servers.keys().cloned().collect();
    let (any, other) = (random.index(all.len()), random.index(all.len()));
    let named = [random.pick(&[0, 0, any]), other];
    let named = &named[..random.pick(&[1, 2])];
    policy.servers.retain(|addr, _| named.iter().any(|index| all[*index] == *addr));
}

/// Adds switchover requests. In half of the runs, they replace the planned faults with at most one fault during a
/// recovery.
fn switch_over(random: &mut Random, plan: &mut Vec<Fault>) {
    if random.chance(50) {
        plan.clear();
        if random.chance(60) {
            plan.push(Fault { when: When::Statement(random.between(1, 30)), ..anything(random) });
        }
    }
    for _ in 0..random.between(1, 3) {
        let to = random.chance(50).then(|| random.index(5));
        plan.push(Fault { when: at(random), kind: Kind::SwitchOver(to), for_ms: 0 });
    }
}

/// Kills the primary, and usually ends or freezes the leader before the handoff or at a statement of the Job.
fn fail_beside_a_job(random: &mut Random, plan: &mut Vec<Fault>) {
    plan.truncate(random.index(2));
    let at_ms = WARM_MS + 1000;
    plan.push(Fault { when: When::At(at_ms), kind: Kind::Kill(Target::Primary), for_ms: 60_000 });
    let moments = [When::At(at_ms + random.below(300)), When::Statement(random.between(1, 40))];
    let (when, kind) = (random.pick(&moments), random.pick(&[Kind::KillLeader, Kind::FreezeLeader, Kind::StopLeader]));
    plan.extend(random.chance(70).then(|| Fault { when, kind, for_ms: time(random) }));
}

/// Spreads the servers over two or three zones, so that every server has replicas in another zone to send semi-sync
/// ACKs.
fn assign_zones(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy) {
    let zones = random.pick(&[2, 3]);
    for server in &mut fleet.servers {
        server.zone = Some(server.index % zones);
    }
    if let Some(semi_sync) = &mut policy.semi_sync {
        semi_sync.zones = 2;
    }
}

/// Gives each server a random promotion rule. Usually also partitions one replica for a while, so that it falls behind.
fn assign_promotion_rules(random: &mut Random, fleet: &Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) {
    use PromotionRule::{Must, MustNot, Neutral, Prefer, PreferNot};
    let rules = [Must, Prefer, Neutral, Neutral, PreferNot, MustNot];
    let drawn = fleet.servers.iter().map(|server| (addr(server.index), random.pick(&rules)));
    policy.promotion.registered = drawn.collect();
    if random.chance(70) {
        let kind = Kind::CutFromServers(Target::Replica(random.index(5)), Direction::Both);
        plan.push(Fault { when: When::At(WARM_MS + random.below(1000)), kind, for_ms: time(random) });
    }
}

/// Hides the last server, a semi-sync replica, from Baton. Only the primary's list of semi-sync replicas reveals it.
pub fn hide(fleet: &mut Fleet, policy: &mut Policy) {
    let last = fleet.servers.len() - 1;
    fleet.servers[last].hidden = true;
    policy.servers.remove(&addr(last));
}

pub fn time(random: &mut Random) -> u64 {
    random.pick(&[20, 300, 1500, 3000, 5000, 9000]) + random.below(1000)
}

pub fn at(random: &mut Random) -> When {
    When::At(WARM_MS + random.below(FAULTY_MS))
}

/// Picks a random failure of the primary.
fn loss(random: &mut Random) -> Fault {
    let target = Target::Primary;
    let kind = match random.below(10) {
        0..4 => Kind::Kill(target),
        4..6 => Kind::Freeze(target),
        6..8 => Kind::Isolate(target),
        8 => Kind::CutFromServers(target, way(random)),
        _ => Kind::Split(random.next()),
    };
    Fault { when: When::At(WARM_MS + random.below(2000)), kind, for_ms: time(random) }
}

fn way(random: &mut Random) -> Direction {
    random.pick(&[Direction::Both, Direction::In, Direction::Out])
}

pub fn target(random: &mut Random) -> Target {
    match random.below(8) {
        0 | 1 => Target::Primary,
        2 | 3 => Target::Chosen,
        4 => Target::Old,
        _ => Target::Replica(random.index(5)),
    }
}

pub fn anything(random: &mut Random) -> Fault {
    let whom = target(random);
    let kind = match random.below(20) {
        0..3 => Kind::Kill(whom),
        3..5 => Kind::Freeze(whom),
        5 => Kind::CutFromOperators { target: whom, way: way(random), leader_alone: random.chance(50) },
        6 => Kind::CutFromServers(whom, way(random)),
        7 => Kind::Isolate(whom),
        8 => Kind::Split(random.next()),
        9 => Kind::Lag(whom, random.between(500, 6000)),
        10 => Kind::Poison(whom),
        11 => Kind::SetClock(whom, random.pick(&[-3_600_000, -1000, 1000, 3_600_000])),
        12..14 => Kind::KillLeader,
        14..16 => Kind::FreezeLeader,
        16 => Kind::ApiOut,
        17 => Kind::ApiOutForLeader,
        18 => Kind::ApiSlow(random.pick(&[50, 500, 2000])),
        _ => random.pick(&[Kind::Flaky(5), Kind::Flaky(20), Kind::WatchesLate(500), Kind::WatchesLate(4000)]),
    };
    // Most additional faults start during a recovery.
    let when = if random.chance(60) { When::Statement(random.between(1, 40)) } else { at(random) };
    Fault { when, kind, for_ms: time(random) }
}

/// Picks a random fault that does not justify a failover.
fn harmless(random: &mut Random) -> Fault {
    let replica = Target::Replica(random.index(5));
    let kind = match random.below(9) {
        0 => Kind::CutFromOperators { target: Target::Primary, way: way(random), leader_alone: random.chance(50) },
        1 => Kind::Lag(replica, random.between(500, 6000)),
        2 => Kind::SetClock(Target::Primary, random.pick(&[-3_600_000, 3_600_000])),
        3 => Kind::KillLeader,
        4 => Kind::FreezeLeader,
        5 => Kind::ApiOut,
        6 => Kind::Kill(replica),
        7 => Kind::Freeze(replica),
        _ => random.pick(&[Kind::Flaky(20), Kind::WatchesLate(4000), Kind::ApiSlow(1000)]),
    };
    Fault { when: at(random), kind, for_ms: time(random) }
}
