//! Generates the set-ups of real installations: an outside feed, binlog readers, filters and MariaDB.

use baton_core::model::{
    observation::{FilterKind, Filters},
    policy::{Policy, patterns::Compiler},
};

use super::{
    faults::{Direction, Fault, Kind, Target, When},
    feed::{self, Feed},
    fleet::{Event, Fleet},
    random::Random,
    readiness::OUTAGE_MS,
    scenario::{WARM_MS, time},
    targeted::use_recommended_config,
};

/// Adds a set-up to a scenario. Returns whether the only fault is a long outage of the primary.
pub fn draw(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy, plan: &mut Vec<Fault>) -> bool {
    let only_primary = random.chance(35);
    // MariaDB waits for one ACK at most, and does not name its semi-sync replicas.
    let fits_mariadb = fleet.servers.iter().all(|server| server.wait_count == 1 && !server.hidden);
    if fits_mariadb && random.chance(35) {
        use_mariadb(fleet);
        if random.chance(60) {
            *plan = relay_log_loss(random, fleet.servers.len() - 1);
        }
    } else if random.chance(60) {
        add_feed(random, fleet, policy);
    }
    if random.chance(50) {
        fleet.readers = random.index(5) + 1;
        // By default Baton would not probe their network.
        policy.discovery.networks = vec!["0.0.0.0/0".parse().unwrap()];
    }
    add_filters(random, fleet);
    if only_primary {
        let kind = random.pick(&[Kind::Kill, Kind::Kill, Kind::Freeze, Kind::Isolate].map(|of| of(Target::Primary)));
        *plan = vec![Fault { when: When::At(WARM_MS + random.below(2000)), kind, for_ms: OUTAGE_MS }];
    }
    only_primary
}

fn use_mariadb(fleet: &mut Fleet) {
    use_recommended_config(fleet);
    for server in &mut fleet.servers {
        (server.mariadb, server.config.names_replicas) = (true, false);
    }
}

/// Plans a loss of relay logs. One replica sends semi-sync ACKs without applying the transactions, while the others
/// receive nothing. Then that replica restarts, and the primary dies.
fn relay_log_loss(random: &mut Random, replicas: usize) -> Vec<Fault> {
    let (start, only) = (WARM_MS + random.below(1000), random.index(replicas));
    let crash = start + random.between(300, 1500);
    let fault = |at, kind, for_ms| Fault { when: When::At(at), kind, for_ms };
    let cut = |other| fault(start, Kind::CutFromServers(Target::Replica(other), Direction::Both), crash - start + 200);
    let mut plan: Vec<_> = (0..replicas).filter(|other| *other != only).map(cut).collect();
    plan.extend([
        fault(start, Kind::Lag(Target::Replica(only), 5000), crash - start),
        fault(crash, Kind::Kill(Target::Replica(only)), random.pick(&[20, 300, 1500])),
        fault(crash + random.below(100), Kind::Kill(Target::Primary), 3000 + time(random)),
    ]);
    plan
}

/// Adds an outside feed. Either Baton can recreate its channel, or the user has prepared a stopped channel on every
/// replica.
fn add_feed(random: &mut Random, fleet: &mut Fleet, policy: &mut Policy) {
    policy.discovery.ignore.push(Compiler::default().compile(&format!("^{}$", feed::source())).unwrap());
    let portable = random.chance(70);
    fleet.upstream = Some(feed::Upstream { portable, ..feed::Upstream::default() });
    if !portable {
        for server in &mut fleet.servers {
            (server.feed, server.config.skip_replica_start) = (Some(Feed::default()), true);
        }
    }
    fleet.servers[0].feed = Some(Feed { running: true, ..Feed::default() });
    fleet.after(100, Event::Feed);
}

fn add_filters(random: &mut Random, fleet: &mut Fleet) {
    let mut shared = Filters::default();
    if random.chance(40) {
        shared.add(FilterKind::WildIgnoreTable, "scratch.%");
    }
    fleet.servers.iter_mut().for_each(|server| server.filters.clone_from(&shared));
    if random.chance(35) {
        let replicas = fleet.servers[1..].iter().filter(|server| !server.hidden).count();
        let server = &mut fleet.servers[1 + random.index(replicas)];
        let (kind, rule) = random.pick(&[
            (FilterKind::WildIgnoreTable, "shop.%"),
            (FilterKind::IgnoreDb, "shop"),
            (FilterKind::IgnoreTable, "shop.orders"),
        ]);
        server.filters.add(kind, rule);
        server.drops_rows = true;
    }
}
