//! An outside feed: a channel of the primary from a server of another cluster, whose transactions have a foreign UUID.

use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Observation, Receiver},
};

use super::{
    fleet::{Event, Fleet},
    readers::OUTSIDE,
    server::{Channel, Commit, observe_channel},
    sim::State,
    statements::{Response, following},
};

/// Name of the feed's channel.
pub const NAME: &str = "feed";
/// `server_uuid` of the feed's source.
const UUID: &str = "feedfeed-0000-0000-0000-000000000000";

pub fn source() -> ServerAddr {
    ServerAddr::new(&format!("{OUTSIDE}10"), 3306).unwrap()
}

/// The source of the feed. No fault affects it.
#[derive(Debug, Default)]
pub struct Upstream {
    /// Number of transactions that the source has committed.
    pub written: u64,
    /// Whether Baton can read the channel's password, and so can recreate the channel.
    pub portable: bool,
}

impl Upstream {
    fn executed(&self) -> GtidSet {
        format!("{UUID}:1-{}", self.written).parse().unwrap()
    }
}

/// The feed's channel on one server.
#[derive(Debug, Clone, Default)]
pub struct Feed {
    /// Whether both the receiver and the applier are running.
    pub running: bool,
    /// Whether a crash stopped the feed, and no statement has started or stopped it since.
    pub crashed: bool,
    pub received: GtidSet,
}

/// A statement for the feed's channel.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    Create,
    Start,
    Stop,
    Remove,
}

impl Fleet {
    /// Checks whether the feed's applier is waiting for a semi-sync ACK.
    fn feed_waits(&self, index: usize) -> bool {
        self.servers[index].waiting.iter().any(|commit| !commit.set.of_source(UUID).is_empty())
    }

    /// Applies the upstream's new transactions. An applier ignores `read_only`, and waits for ACKs as a client does.
    fn apply_feed(&mut self, index: usize, upstream: &GtidSet) {
        let waits = self.feed_waits(index);
        let server = &mut self.servers[index];
        let (new, runs) = (upstream.subtract(&server.log()), server.runs());
        let Some(feed) = server.feed.as_mut().filter(|feed| feed.running && runs) else { return };
        feed.received = feed.received.union(&new);
        if !new.is_empty() && !waits {
            server.waiting.push(Commit { set: new, client: false, acked_by: [].into() });
            self.release(index);
            self.spread(index);
        }
    }

    pub fn change_feed(&mut self, index: usize, change: Change) -> Response {
        let waits = self.feed_waits(index);
        let slot = &mut self.servers[index].feed;
        match (change, slot.as_mut()) {
            (Change::Create, None) => *slot = Some(Feed::default()),
            (Change::Start, Some(feed)) => (feed.running, feed.crashed) = (true, false),
            (Change::Stop, Some(_)) if waits => return Response::Wait,
            (Change::Stop, Some(feed)) => (feed.running, feed.crashed) = (false, false),
            (Change::Remove, Some(feed)) if feed.running => return Response::Refused(3081, "the channel is running"),
            (Change::Remove, Some(_)) => *slot = None,
            (Change::Create, Some(_)) => {}
            (_, None) => return Response::Refused(3074, "the channel does not exist"),
        }
        Response::Done
    }

    /// Adds the feed to a probe result as an ordinary channel. Only the scope distinguishes it from the cluster's own
    /// channels.
    pub fn show_feed(&self, index: usize, seen: &mut Observation) {
        let server = &self.servers[index];
        let (Some(feed), Some(upstream)) = (&server.feed, &self.upstream) else { return };
        let state = Channel {
            receiver: if feed.running { Receiver::Running } else { Receiver::Stopped },
            applier: feed.running,
            received: feed.received.clone(),
            live_since: feed.running.then_some(0),
            ..following(0)
        };
        let mut channel = observe_channel(&state, self.now, self.heartbeat_ms);
        (channel.name, channel.source) = (NAME.to_owned(), Some(source()));
        channel.source_uuid = (feed.running || !feed.received.is_empty()).then(|| UUID.to_owned());
        seen.channels.push(channel);
        seen.setup.portable_channels.extend(upstream.portable.then(|| NAME.to_owned()));
    }
}

impl State {
    /// Commits a transaction on the feed's source, unless the run is ending. Every running feed then applies its
    /// missing transactions.
    pub fn advance_feed(&mut self) {
        let Some(upstream) = &mut self.fleet.upstream else { return };
        upstream.written += u64::from(!self.clients_stopped);
        let executed = upstream.executed();
        (0..self.fleet.servers.len()).for_each(|index| self.fleet.apply_feed(index, &executed));
        let next_ms = self.random.between(20, 200);
        self.fleet.after(next_ms, Event::Feed);
    }

    /// Simulates a user who starts the feed of a primary that restarted with `skip_replica_start` and was not replaced.
    pub fn restart_crashed_feed(&mut self, primary: usize) {
        let server = &self.fleet.servers[primary];
        if server.runs() && server.open() && server.feed.as_ref().is_some_and(|feed| feed.crashed) {
            self.fleet.change_feed(primary, Change::Start);
        }
    }

    /// Describes what is wrong with the feed at the end of a run. It must be caught up and running on the primary, and
    /// on no other server.
    pub fn misplaced_feed(&self, primary: usize) -> Option<String> {
        let upstream = self.fleet.upstream.as_ref()?;
        let fed = self.fleet.servers.iter().filter(|server| server.feed.as_ref().is_some_and(|feed| feed.running));
        let fed: Vec<_> = fed.map(|server| server.index).collect();
        if fed != [primary] {
            return Some(format!("feed: the channel runs on servers {fed:?}, but the primary is {primary}"));
        }
        let missing = upstream.executed().subtract(&self.fleet.servers[primary].log());
        (!missing.is_empty()).then(|| format!("feed: the primary {primary} lacks {missing}"))
    }
}
