//! Two sides with the same namespace and name, and writers that use whichever side is writable.

use std::{cell::RefCell, time::Duration};

use baton::{
    core::model::{gtid::GtidSet, id::ServerAddr},
    testing::{
        history::History,
        servers::{Account, options},
        writers::{Config, Writers, check},
    },
};
use mysql_async::{Conn, prelude::Queryable};
use serde_json::{Value, json};

use crate::{
    backups::plugin,
    fixture::{
        Cluster, OPERATOR_NAMESPACE,
        commands::RUNTIME,
        condition, ensure, holds,
        sites::{EAST, Link, Located, NODE, WEST},
        text, until,
    },
};

pub const READY: &str = "StandbyReady";

pub struct Pair {
    /// Fields are dropped in this order, and the writers must end first.
    running: RefCell<Option<(Config, Writers)>>,
    finished: RefCell<Vec<(Config, History)>>,
    /// The writers' way to the west. They run in the east.
    clients: Link,
    pub east: Located,
    pub west: Located,
}

impl Pair {
    pub fn new(topic: &str) -> Self {
        let (east, west, clients) = (Located::new(&EAST, topic), Located::new(&WEST, topic), Link::new(&EAST, &WEST));
        Self { running: RefCell::default(), finished: RefCell::default(), clients, east, west }
    }

    pub fn case(&self, heading: &str) {
        self.east.case(heading);
    }

    /// Starts writers that try these sides in turn.
    pub fn write_to(&self, sides: &[&Located]) {
        self.stop_writers();
        let address = |side: &&Located| match std::ptr::eq(side.site, self.east.site) {
            true => self.east.service(),
            false => {
                self.clients.lead_to(&self.west.service().to_string());
                ServerAddr::new(&NODE.to_string(), self.clients.port).unwrap()
            }
        };
        let addresses = sides.iter().map(address).collect();
        let timeout = Duration::from_millis(500);
        let config = Config { addresses, connect_timeout: timeout, ..self.east.light_load() };
        let writers = RUNTIME.block_on(Writers::start(config.clone())).unwrap();
        self.running.replace(Some((config, writers)));
        self.writes();
    }

    pub fn writes(&self) {
        EAST.enter();
        let running = self.running.borrow();
        assert!(RUNTIME.block_on(running.as_ref().unwrap().1.acknowledged(10, Duration::from_secs(120))), "no writes");
    }

    /// Stops the writers, and keeps their history.
    pub fn stop_writers(&self) {
        let stopped = self.take_writers();
        self.finished.borrow_mut().extend(stopped);
    }

    /// Stops the writers, and returns their history instead of keeping it.
    pub fn take_writers(&self) -> Option<(Config, History)> {
        EAST.enter();
        self.running.take().map(|(config, writers)| (config, RUNTIME.block_on(writers.stop())))
    }

    /// Changes the sides under writers. Asserts that the sides never confirmed writes at the same time, and that no row
    /// is lost. Returns the pause in milliseconds.
    pub fn change_sides(&self, from: &Located, to: &Located, request: impl FnOnce()) -> f64 {
        self.write_to(&[from, to]);
        request();
        EAST.enter();
        wait_for_another_server(&self.running.borrow().as_ref().unwrap().1);
        wait_for_primary(to);
        let epochs = [from, to].map(|side| side.status()["epoch"].as_i64());
        assert!(epochs[0] < epochs[1], "the new primary must use a new epoch: {epochs:?}");
        assert!(to.list("mysqlfailovers").iter().all(|it| it["status"]["phase"] != "Failed"));
        self.writes();
        self.stop_writers();
        let gaps = self.finished.borrow().last().unwrap().1.gaps();
        assert_eq!(gaps.len(), 1, "exactly one other server must have confirmed writes: {gaps:?}");
        self.assert_in_step(to, from);
        gaps[0].gap_ms
    }

    /// Stops the writers. Asserts that every instance of both sides has every confirmed row, and that the standby has
    /// exactly the primary's transactions.
    pub fn assert_in_step(&self, primary: &Located, standby: &Located) {
        self.stop_writers();
        standby.wait_for_reason(READY, "Following");
        standby.wait("no analysis", |it| it["status"]["analyses"].is_null());
        for side in [primary, standby] {
            side.settle();
            for instance in side.instances() {
                until("the primary's transactions", || {
                    let wanted = executed(primary, &primary.primary());
                    let has = executed(side, &instance);
                    ensure(has == wanted, format!("{instance} has {} too many", has.subtract(&wanted).count()))
                });
                let address = side.address(&instance).parse().unwrap();
                self.finished.borrow().iter().for_each(|load| assert_eq!(lost(&address, load), 0, "{instance}"));
            }
        }
    }
}

/// Waits until a second server has confirmed a write. Polling the status meanwhile would slow the promotion down.
pub fn wait_for_another_server(writers: &Writers) {
    let history = writers.history();
    let first = &history.servers[usize::from(history.reigns()[0].server)];
    assert!(RUNTIME.block_on(writers.written_elsewhere(first, 0, Duration::from_secs(180))).is_some(), "no promotion");
}

/// Returns the number of confirmed rows that a server of the current site lacks.
pub fn lost(server: &ServerAddr, (config, history): &(Config, History)) -> usize {
    let verdict = RUNTIME.block_on(Box::pin(check(config, server, history))).unwrap();
    assert!(verdict.acknowledged > 0 && verdict.unexpected.is_empty(), "{verdict:?}");
    verdict.lost.len()
}

pub fn executed(side: &Cluster, instance: &str) -> GtidSet {
    side.sql(instance, "SELECT @@global.gtid_executed").replace("\\n", "").parse().unwrap()
}

pub fn standby(side: &Cluster) -> Value {
    side.status()["standby"].take()
}

pub fn head(side: &Cluster) -> String {
    text(&standby(side)["head"])
}

pub fn set_role(side: &Cluster, role: &str) {
    side.patch(&json!({ "standby": { "role": role } }));
}

pub fn wait_for_primary(side: &Cluster) {
    side.wait("a writable side", |it| it["status"]["standby"]["phase"] == "Primary" && holds(it, "Writable"));
}

pub fn assert_read_only(side: &Cluster) {
    side.assert_everywhere("SELECT @@global.super_read_only", "1");
    assert_eq!(condition(&side.object(), "Writable")["reason"], "Standby");
}

/// Promotes a side without its source.
pub fn force(side: &Cluster) {
    println!("{}", plugin(side, &["promote", "shop", "--accept-data-loss", "--yes"]).unwrap());
}

/// Replaces the instances of a standby, and checks that their claims are kept.
pub fn recopy(side: &Cluster) {
    let old = side.instances();
    plugin(side, &["recopy", "shop", "--yes"]).unwrap();
    side.wait("a new copy", |it| it["status"]["standby"]["phase"] == "Copying");
    side.wait_for_reason(READY, "Following");
    side.settle();
    assert!(side.instances().is_disjoint(&old));
    old.iter().for_each(|claim| side.assert_retained(claim, "the standby has copied its source again"));
}

/// Waits until the standby's head has all that the primary has now.
pub fn wait_for_arrival(primary: &Located, standby: &Located) {
    let gtids = executed(primary, &primary.primary());
    assert_eq!(standby.sql(&head(standby), &format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{gtids}', 120)")), "0");
}

/// A session of the writers' account on an instance.
pub struct Session<'a>(&'a Located, Conn);

impl<'a> Session<'a> {
    pub fn open(side: &'a Located, instance: &str) -> Self {
        let login =
            options(&side.address(instance).parse().unwrap(), Account::App).pass(Some(side.light_load().password));
        Self(side, RUNTIME.block_on(Box::pin(Conn::new(login))).unwrap())
    }

    /// Returns the first value of a statement's result.
    pub fn run(&mut self, statement: &str) -> String {
        self.0.site.enter();
        RUNTIME.block_on(self.1.query_first(statement)).unwrap().unwrap_or_default()
    }
}

pub fn scale_operator(side: &Cluster, replicas: u32) {
    let operator = |words: &[&str]| side.kubectl(&[&["--namespace", OPERATOR_NAMESPACE], words].concat());
    operator(&["scale", "deployment/baton", &format!("--replicas={replicas}")]);
    operator(&["rollout", "status", "deployment/baton"]);
    until("the operator's pods", || {
        let pods = operator(&["get", "pods", "--output=name"]);
        ensure(pods.lines().count() == replicas as usize, pods)
    });
}
