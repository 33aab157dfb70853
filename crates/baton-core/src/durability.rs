//! What the found semi-synchronous settings guarantee, and when the old primary surely can acknowledge
//! nothing any more.
//!
//! One rule serves detection, fence and choice (safety.md, "Failing over", 2): with N servers that
//! could acknowledge and W acknowledgements needed, R stopped ackers prove it when R >= N - W + 1.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, Observation, Receiver, SemiSyncSource},
    rules::{Rule, holds},
    snapshot::{ServerState, Snapshot},
    time::Mono,
};

/// How long a primary's count of its ackers may lag behind what looks at replicas show, in milliseconds.
const COUNT_LAG_MS: u64 = 3000;

/// Who could acknowledge a primary's commits, and how many had to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Durability {
    /// Known ackers.
    pub ackers: BTreeSet<ServerAddr>,
    /// Those that are gone for good, as a person vouches.
    pub gone: BTreeSet<ServerAddr>,
    /// Ackers the primary counted beyond the known ones.
    pub unknown_ackers: u32,
    /// Acknowledgements a commit needed; 0: asynchronous.
    pub wait_count: u32,
    /// The primary never fell back to asynchronous: no copy, no acknowledgement.
    pub lossless: bool,
}

impl Durability {
    /// Reads the guarantee from the newest observations of a primary and of its replicas.
    ///
    /// A primary that was never observed (it died before Baton started) is assumed to have waited for
    /// one acknowledgement if any replica was acknowledging, which asks for all of them; a server that
    /// was never observed either may be one more.
    #[must_use]
    pub fn found(snapshot: &Snapshot, primary: &ServerAddr) -> Self {
        let replicas = snapshot.replicas_of(primary);
        let known: Vec<_> = replicas
            .into_iter()
            .filter(|(_, state)| state.last.as_ref().is_some_and(|seen| seen.semi_sync.acknowledges()))
            .collect();
        let seen_to = known.iter().map(|(addr, _)| *addr);
        let lost = lost(snapshot, &known);
        let written = snapshot.ledger.ackers();
        let others = written.iter().chain(lost.iter().copied()).filter(|addr| *addr != primary);
        let ackers: BTreeSet<_> = seen_to.chain(others).cloned().collect();
        let (at, source) = promise(snapshot, primary).unzip();
        let source = source.map(|source| source.map(|source| awaiting(snapshot, primary, source)));
        // A known acker that was not connected is not among those that the primary counted.
        let counted = known.iter().filter(|(_, state)| at.is_some_and(|at| connected(snapshot, primary, state, at)));
        match source {
            Some(Some(source)) if source.enabled && source.active && source.wait_count > 0 => Self {
                unknown_ackers: unknown_ackers(&source, &known, counted.count(), |named| {
                    lost.iter().any(|addr| was(snapshot, addr) == Some(named))
                        || at.is_some_and(|at| has_ceased(snapshot, &known, named, at))
                }),
                wait_count: snapshot.ledger.acks(primary).map_or(source.wait_count, |acks| acks.min(source.wait_count)),
                lossless: source.lossless(),
                ackers,
                ..Self::default()
            },
            None if !ackers.is_empty() => {
                let unseen = |(addr, state): &(&ServerAddr, &ServerState)| *addr != primary && state.last.is_none();
                let unseen = snapshot.servers.iter().filter(unseen).count();
                Self { ackers, unknown_ackers: count(unseen), wait_count: 1, ..Self::default() }
            }
            _ => match snapshot.ledger.acks(primary).filter(|_| closed(snapshot, primary)) {
                // A restart took what Baton had set there, and what it acknowledged before it closed waited.
                Some(wait_count) => Self { ackers, wait_count, ..Self::default() },
                None => Self::default(),
            },
        }
    }

    /// How many ackers a primary has that nobody knows, for people: of a known server that has ceased to acknowledge the old connection
    /// ends up to some seconds later.
    #[must_use]
    pub fn strangers(snapshot: &Snapshot, primary: &ServerAddr) -> u32 {
        let unknown = Self::found(snapshot, primary).unknown_ackers;
        if unknown == 0 {
            return 0;
        }
        let source = promise(snapshot, primary).and_then(|(_, source)| source);
        let named = source.and_then(|source| awaiting(snapshot, primary, source).replicas);
        let looks = || snapshot.servers.values().filter_map(|state| Some((state, state.last.as_ref()?)));
        let told =
            |state: &ServerState, seen: &Observation| state.answering().is_some() || seen.semi_sync.acknowledges();
        let stranger = |uuid: &&String| !looks().any(|(state, seen)| seen.identity.uuid == **uuid && told(state, seen));
        named.map_or(unknown, |named| unknown.min(count(named.iter().filter(stranger).count())))
    }

    /// The same when a person vouches that some servers are gone for good: they acknowledge nothing more, and what they alone had
    /// acknowledged is lost.
    #[must_use]
    pub fn without(mut self, gone: &[ServerAddr], snapshot: &Snapshot, primary: &ServerAddr) -> Self {
        let gone: BTreeSet<_> = gone.iter().filter(|addr| *addr != primary).collect();
        // Of a primary that was never seen, each server that was not either may be an acker.
        let unseen = gone.iter().filter(|addr| snapshot.last(addr).is_none() && promise(snapshot, primary).is_none());
        let unseen = count(unseen.count());
        let (lost, left): (BTreeSet<_>, BTreeSet<_>) = self.ackers.into_iter().partition(|addr| gone.contains(addr));
        self.lossless &= unseen == 0 && lost.is_empty();
        self.ackers = left;
        self.gone.extend(lost);
        self.unknown_ackers = self.unknown_ackers.saturating_sub(unseen);
        self
    }

    /// Number of servers that could have acknowledged (N).
    #[must_use]
    pub fn ackers_count(&self) -> u32 {
        count(self.ackers.len()).saturating_add(if holds(Rule::UnknownAckers) { self.unknown_ackers } else { 0 })
    }

    /// How many ackers must be stopped before nobody can be acknowledged (N - W + 1, at least 1); 0
    /// when commits wait for nobody, because then stopping replicas fences nothing. What those that are gone for good
    /// acknowledged may be on any of the others: they count in N, and no more are needed than are left, which may be none.
    #[must_use]
    pub fn fence_needs(&self) -> u32 {
        match self.wait_count {
            0 => 0,
            wait_count => {
                let left = self.ackers_count();
                let all = left.saturating_add(count(self.gone.len()));
                let needs = all.saturating_add(u32::from(holds(Rule::Quorum))).saturating_sub(wait_count).max(1);
                if self.gone.is_empty() { needs } else { needs.min(left) }
            }
        }
    }

    /// Whether the stopped servers fence the primary.
    #[must_use]
    pub fn fenced_by<'a>(&self, stopped: impl Iterator<Item = &'a ServerAddr>) -> bool {
        count(stopped.filter(|addr| self.ackers.contains(*addr)).count()) >= self.fence_needs()
    }
}

/// Servers that lost what they had acknowledged, and with it perhaps their source, where it is not all on the `known`
/// ackers: without a source they can acknowledge nothing more.
fn lost<'a>(snapshot: &'a Snapshot, known: &[(&ServerAddr, &ServerState)]) -> Vec<&'a ServerAddr> {
    let forgot = |state: &'a ServerState| state.forgot.as_ref().filter(|forgot| forgot.acked);
    let mut lost = snapshot.servers.iter().filter_map(|(addr, state)| Some((addr, forgot(state)?))).peekable();
    if lost.peek().is_none() {
        return Vec::new();
    }
    let all = all(known.iter().filter_map(|(_, state)| state.last.as_ref()));
    lost.filter(|(_, forgot)| !forgot.made_good(&all)).map(|(addr, _)| addr).collect()
}

/// Whether the server with this UUID, which a primary named when it was looked at, has ceased to acknowledge since: it
/// says so itself, and those that still do have all that it may have acknowledged before.
fn has_ceased(snapshot: &Snapshot, known: &[(&ServerAddr, &ServerState)], named: &str, at: Mono) -> bool {
    let ceased =
        |seen: &&Observation| seen.identity.uuid == named && !seen.semi_sync.acknowledges() && seen.began() >= at;
    let one = snapshot.servers.values().filter_map(|state| state.last.as_ref()).find(ceased);
    let all = || all(known.iter().filter_map(|(_, state)| state.last.as_ref()));
    one.is_some_and(|one| all().contains(&one.total()))
}

/// All that is on these servers.
fn all<'a>(servers: impl Iterator<Item = &'a Observation>) -> GtidSet {
    servers.fold(GtidSet::default(), |all, seen| all.union(&seen.total()))
}

/// Whether a server refuses writes, by the newest look.
fn closed(snapshot: &Snapshot, addr: &ServerAddr) -> bool {
    snapshot.last(addr).is_some_and(|seen| !seen.settings.writable())
}

/// Those of `servers` whose sets tell what they may have acknowledged: they lost nothing that they had, or all of it is
/// there among `servers`.
#[must_use]
pub fn vouching<'a>(snapshot: &Snapshot, servers: impl IntoIterator<Item = &'a ServerAddr>) -> Vec<&'a ServerAddr> {
    let servers: Vec<_> = servers.into_iter().collect();
    let forgot = |addr: &ServerAddr| snapshot.servers.get(addr).and_then(|state| state.forgot.as_ref());
    if servers.iter().all(|addr| forgot(addr).is_none()) {
        return servers;
    }
    let all = all(servers.iter().filter_map(|addr| snapshot.last(addr)));
    let wrote = |state: &ServerState| state.last.as_ref().is_some_and(|seen| !seen.executed.is_empty());
    let nobody = !snapshot.servers.values().any(wrote);
    let vouches = |addr: &&ServerAddr| nobody || forgot(addr).is_none_or(|forgot| forgot.made_good(&all));
    servers.into_iter().filter(vouches).collect()
}

/// The source side of semi-sync with which a server last accepted writes, else the newest; and when that was seen.
fn promise(snapshot: &Snapshot, primary: &ServerAddr) -> Option<(Mono, Option<SemiSyncSource>)> {
    let state = snapshot.servers.get(primary)?;
    let newest = || state.last.as_ref().map(|seen| (seen.at, seen.semi_sync.source.clone()));
    state.opened_with.clone().filter(|_| holds(Rule::OpenedWith)).or_else(newest)
}

/// The same with strangers that it named before it was away and that may come back. Of servers that are known looks tell more.
fn awaiting(snapshot: &Snapshot, primary: &ServerAddr, mut source: SemiSyncSource) -> SemiSyncSource {
    let known = |uuid: &String| {
        snapshot.servers.values().filter_map(|state| state.last.as_ref()).any(|seen| seen.identity.uuid == *uuid)
    };
    let awaited = snapshot.servers.get(primary).into_iter().flat_map(|state| state.awaited.named());
    if let Some(named) = &mut source.replicas {
        named.extend(awaited.filter(|uuid| !known(uuid)).cloned());
    }
    source
}

fn count(servers: usize) -> u32 {
    u32::try_from(servers).unwrap_or(u32::MAX)
}

/// `server_uuid` of a server before it lost its data.
fn was<'a>(snapshot: &'a Snapshot, addr: &ServerAddr) -> Option<&'a str> {
    snapshot.servers.get(addr)?.forgot.as_ref()?.was.as_deref()
}

/// Ackers that the primary has beyond the known ones: by name where it names all of them, else by
/// count, which errs on the safe side while a lost connection lingers. `counted`: known ones that the
/// count may include; `known_as`: whether a name is that of one that is counted otherwise, or not to be.
fn unknown_ackers(
    source: &SemiSyncSource,
    known: &[(&ServerAddr, &ServerState)],
    counted: usize,
    known_as: impl Fn(&str) -> bool,
) -> u32 {
    let is = |state: &ServerState, named: &String| state.last.as_ref().is_some_and(|seen| seen.identity.uuid == *named);
    let is_known = |named: &&String| known.iter().any(|(_, state)| is(state, named));
    match &source.replicas {
        Some(named) => count(named.iter().filter(|named| !is_known(named) && !known_as(named)).count()),
        None => source.clients.saturating_sub(count(counted)),
    }
}

/// Whether a replica may have been connected to its source when that was looked at: unless looks show
/// that its receiver had not been running for a while.
fn connected(snapshot: &Snapshot, source: &ServerAddr, state: &ServerState, at: Mono) -> bool {
    let Some(seen) = &state.last else { return true };
    let recent = |when: Option<Mono>| when.is_some_and(|when| when.plus_ms(COUNT_LAG_MS) >= at);
    let may = |channel: &Channel| {
        let hearing = state.hearing.get(&channel.name).copied().unwrap_or_default();
        channel.receiver == Receiver::Running || recent(hearing.left_at) || recent(hearing.heard_at)
    };
    seen.channels.iter().filter(|channel| snapshot.source_of(channel) == Some(source)).any(may)
}

/// Whether a server has the source side of semi-sync on while it is a replica (M10): its applier waits
/// for acknowledgements that nobody sends.
#[must_use]
pub fn source_side_on(seen: &Observation) -> bool {
    seen.semi_sync.source.as_ref().is_some_and(|source: &SemiSyncSource| source.enabled)
}
