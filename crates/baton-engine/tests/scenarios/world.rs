//! Runs a scenario: builds its servers, applies its events, and returns the resulting snapshot.

use baton_core::{
    model::{
        gtid::GtidSet,
        observation::{
            BinlogFormat, Channel, Commits, EventName, Facts, Failure, FailureKind, FilterKind, GtidMode, Lock, Login,
            Receiver, SemiSyncSource, ThreadError,
        },
        policy::{Detection, Mode, Policy, Tier, patterns::Compiler},
        snapshot::Snapshot,
        time::Mono,
        version::Version,
    },
    testing::snapshot::{Cluster, Server, addr, policy, uuid},
};

use crate::notation::Scenario;

/// Runs the whole scenario, and returns the final snapshot and the policy.
pub(crate) fn play(scenario: &Scenario) -> (Snapshot, Policy) {
    let mut cluster = Cluster::default();
    for line in scenario.lines("servers") {
        let words: Vec<_> = line.text.split_whitespace().collect();
        cluster.add(words[0]);
    }
    for line in scenario.lines("servers") {
        let words: Vec<_> = line.text.split_whitespace().collect();
        let sources = words[1..].iter().position(|word| *word == "<-").map_or(&[][..], |at| &words[at + 2..=at + 2]);
        for source in sources.iter().flat_map(|sources| sources.split(',')) {
            cluster.follow(words[0], source);
        }
        words[1..].iter().filter(|word| word.contains('=')).for_each(|word| set(&mut cluster, words[0], word));
    }
    if let Some(line) = scenario.lines("primary").first() {
        cluster.snapshot.primary = Some(addr(&line.text));
    }
    let policy = policy_of(scenario);
    for line in scenario.lines("events") {
        apply_event(&mut cluster, &line.text);
        cluster.snapshot.rescope(&policy);
    }
    (cluster.snapshot, policy)
}

fn policy_of(scenario: &Scenario) -> Policy {
    let mut policy = policy();
    for word in scenario.lines("policy").iter().flat_map(|line| line.text.split_whitespace()) {
        match word.split_once('=').unwrap_or((word, "")) {
            ("tier", "fast") => policy.detection = Detection::of(Tier::Fast, None, false),
            ("tier", "relaxed") => policy.detection = Detection::of(Tier::Relaxed, None, false),
            ("stalled", "detectonly") => policy.failover.stalled = Mode::DetectOnly,
            ("replicationaccount", "none") => policy.replication_account = false,
            ("ignore", name) => {
                policy.discovery.ignore.push(Compiler::default().compile(&format!("^{name}:")).unwrap())
            }
            ("maxlag", seconds) => policy.promotion.max_lag_s = seconds.parse().ok(),
            ("canary", value) => policy.detection.write_canary = yes(value),
            ("repair", "replicas") => policy.repair_replicas = true,
            ("maintenance", names) => policy.maintenance = names.split(',').map(addr).collect(),
            _ => panic!("{}: unknown policy {word:?}", scenario.title),
        }
    }
    policy
}

fn apply_event(cluster: &mut Cluster, event: &str) {
    let words: Vec<_> = event.split_whitespace().collect();
    match words.as_slice() {
        ["look"] => drop(cluster.look()),
        ["look", names @ ..] => names.iter().for_each(|name| {
            cluster.advance(10);
            cluster.look_at(name);
        }),
        ["wait", ms] => cluster.advance(number(ms)),
        ["watch", ms, "every", interval] => {
            for _ in 0..number(ms) / number(interval) {
                cluster.advance(number(interval));
                cluster.look();
            }
        }
        [name, "is", "outside"] => {
            cluster.server(name).looked_at = false;
            cluster.snapshot.servers.remove(&addr(name));
        }
        ["gap"] => cluster.snapshot.watching_since = cluster.snapshot.at,
        [name, "fails", kind] => cluster.fail(name, failure(kind)),
        [name, "answers"] => cluster.server(name).failure = None,
        [name, "loses", "source"] => cluster.lose_source(name),
        [name, "hears", "nothing"] => cluster.server(name).hears = false,
        [name, "hears"] => cluster.server(name).hears = true,
        [name, "unwatched"] => cluster.server(name).looked_at = false,
        [name, changes @ ..] if changes.iter().all(|word| word.contains('=')) => {
            changes.iter().for_each(|word| set(cluster, name, word));
        }
        _ => panic!("unknown event {event:?}"),
    }
}

fn number(text: &str) -> u64 {
    text.parse().unwrap_or_else(|_| panic!("not a number: {text:?}"))
}

fn failure(word: &str) -> FailureKind {
    match word {
        "refused" => FailureKind::Refused,
        "silent" => FailureKind::Silent,
        "address" => FailureKind::Address,
        "credentials" => FailureKind::Credentials,
        "saturated" => FailureKind::Saturated,
        "tls" => FailureKind::Tls,
        "statement" => FailureKind::Statement,
        "notmysql" => FailureKind::NotMysql,
        _ => panic!("unknown failure {word:?}"),
    }
}

fn yes(value: &str) -> bool {
    match value {
        "yes" | "on" => true,
        "no" | "off" => false,
        _ => panic!("neither yes nor no: {value:?}"),
    }
}

/// Sets one property of a server. For a channel property, `name@source` selects the channel to that source, and a plain
/// name selects all channels.
fn set(cluster: &mut Cluster, name: &str, word: &str) {
    let (key, value) = word.split_once('=').unwrap();
    if key == "executed" || key == "received" {
        let named = |part: &str| {
            let (name, runs) = part.split_once(':').unwrap();
            format!("{}:{runs}", uuid(cluster.number(name)))
        };
        let text: Vec<_> = value.split(',').map(named).collect();
        let set: GtidSet = text.join(",").parse().unwrap();
        let seen = &mut cluster.server(name).observation;
        match key {
            "executed" => seen.executed = set,
            _ => seen.channels.iter_mut().for_each(|channel| channel.received.clone_from(&set)),
        }
        return;
    }
    let (name, source) = name.split_once('@').map_or((name, None), |(name, source)| (name, Some(addr(source))));
    let server = cluster.server(name);
    let mut known = setting(server, key, value) || semi_sync(server, key, value) || setup(server, key, value);
    for one in &mut server.observation.channels {
        if source.is_none() || one.source == source {
            known |= channel(one, key, value);
        }
    }
    assert!(known, "unknown property {key:?} of {name}");
}

fn setting(server: &mut Server, key: &str, value: &str) -> bool {
    let settings = &mut server.observation.settings;
    match key {
        "readonly" => (settings.read_only, settings.super_read_only) = (yes(value), yes(value)),
        "offline" => settings.offline_mode = yes(value),
        "logbin" => settings.log_bin = yes(value),
        "logupdates" => settings.log_replica_updates = yes(value),
        "relaylogrecovery" => settings.relay_log_recovery = yes(value),
        "openatstart" => server.observation.open_at_start = value.split(',').map(str::to_owned).collect(),
        "full" => server.observation.full = yes(value),
        "account" => server.observation.no_account = !yes(value),
        "nettimeout" => settings.net_timeout_s = number(value),
        "format" => {
            settings.binlog_format = match value {
                "row" => BinlogFormat::Row,
                "mixed" => BinlogFormat::Mixed,
                _ => BinlogFormat::Statement,
            }
        }
        "gtid" => settings.gtid_mode = if yes(value) { GtidMode::On } else { GtidMode::Off },
        "commits" => {
            let waiting = u32::try_from(number(value)).unwrap();
            server.observation.commits = Some(Commits { waiting, binlog_writes: Some(7) });
        }
        "writes" => {
            let commits = server.observation.commits.get_or_insert_default();
            commits.binlog_writes = (value != "uncounted").then(|| number(value));
        }
        "newconnections" => {
            let refused = |kind| Failure { at: Mono(0), kind, message: format!("{kind:?}").to_lowercase() };
            server.observation.refuses_new = (value != "taken").then(|| refused(failure(value)));
        }
        "lacks" => server.observation.lacks = vec![value.to_owned()],
        "version" => server.observation.identity.version = value.parse::<Version>().unwrap(),
        _ => return false,
    }
    true
}

fn setup(server: &mut Server, key: &str, value: &str) -> bool {
    let seen = &mut server.observation;
    match key {
        "serverid" => seen.identity.server_id = value.parse().unwrap(),
        "ignoretable" => {
            let channels = seen.channels.iter_mut().map(|channel| &mut channel.setup.filters);
            channels
                .chain([&mut seen.setup.filters])
                .for_each(|filters| filters.add(FilterKind::WildIgnoreTable, value));
        }
        "binlogignore" => seen.setup.filters.add(FilterKind::BinlogIgnoreDb, value),
        "readlock" => seen.setup.lock = Some(Lock::GlobalRead(Some(number(value)))),
        "owner" => seen.setup.other_owner = Some(number(value)),
        "restricted" => seen.setup.restricted_applier = yes(value),
        "portable" => seen.setup.portable_channels = seen.channels.iter().map(|channel| channel.name.clone()).collect(),
        "lagerror" => drop(seen.facts.errors.insert(Facts::LAG.to_owned(), value.to_owned())),
        "login" => {
            let refusal = (value != "accepted").then(|| value.to_owned());
            seen.setup.logins = vec![Login { user: "repl".to_owned(), from_secret: true, refusal, ..Login::default() }];
        }
        "replicatedevent" => {
            seen.setup.events.replica_side_disabled =
                [EventName { schema: "app".to_owned(), name: value.to_owned() }].into();
        }
        _ => return false,
    }
    true
}

fn semi_sync(server: &mut Server, key: &str, value: &str) -> bool {
    let semi_sync = &mut server.observation.semi_sync;
    if key == "acker" {
        (semi_sync.replica_enabled, semi_sync.replica_active) = (Some(yes(value)), yes(value));
        return true;
    }
    if !["waits", "clients", "waiting", "fallen"].contains(&key) {
        return false;
    }
    let source = semi_sync.source.get_or_insert(SemiSyncSource {
        enabled: true,
        active: true,
        clients: 0,
        replicas: None,
        wait_count: 1,
        after_sync: true,
        timeout_ms: SemiSyncSource::TIMEOUT_LOSSLESS_MS,
        wait_no_replica: true,
        waiting: 0,
    });
    let count = |value| u32::try_from(number(value)).unwrap();
    match key {
        "waits" => source.wait_count = count(value),
        "clients" => source.clients = count(value),
        "waiting" => source.waiting = count(value),
        _ => source.active = !yes(value),
    }
    true
}

fn channel(channel: &mut Channel, key: &str, value: &str) -> bool {
    match key {
        "receiver" => {
            channel.receiver = match value {
                "running" => Receiver::Running,
                "connecting" => Receiver::Connecting,
                "stopped" => Receiver::Stopped,
                _ => panic!("unknown receiver state {value:?}"),
            };
            channel.receiver_error = None;
        }
        "error" => {
            let code = u32::try_from(number(value)).unwrap();
            channel.receiver_error = Some(ThreadError { code, message: format!("error {code}") });
        }
        "applier" => channel.applier_running = yes(value),
        "autoposition" => channel.auto_position = yes(value),
        "heartbeat" => channel.heartbeat_interval_ms = value.parse().ok(),
        "retry" => channel.connect_retry_s = number(value),
        "retrycount" => channel.retry_count = number(value),
        _ => return false,
    }
    true
}
