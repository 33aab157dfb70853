//! Random sequences of spec changes and faults.

use super::{
    standby::Side,
    world::{GIB, World, revision},
};
use crate::instances::state::{Instance, Membership};

const SEEDS: u64 = 200;
const IMAGES: [&str; 3] = ["8.0.40", "8.4.2", "9.7.4"];

impl World {
    fn change_spec(&mut self) {
        let image = self.spec.target.clone().unwrap().image;
        match self.random(10) {
            0 | 1 => {
                let count = self.pick(&[1, 2, 3, 3, 4, 5]);
                self.scale(count);
            }
            2 | 3 => {
                let name = self.pick(&["dynamic", "static", "static", "fatal", "unknown"]);
                let value = self.pick(&["1", "2"]);
                self.spec.target = Ok(revision(&image, &[(name, value)]));
            }
            4 | 5 => {
                self.spec.target =
                    Ok(revision(self.pick(&[IMAGES[0], IMAGES[1], IMAGES[1], IMAGES[2], "missing"]), &[]))
            }
            6 => {
                let size = self.pick(&[GIB, 5 * GIB, 10 * GIB, 20 * GIB]);
                self.resize(size);
            }
            7 => self.spec.class = self.pick(&[None, Some("fixed"), Some("fast"), Some("missing")]).map(str::to_owned),
            8 => (self.spec.surge, self.spec.manual) = (self.random(2) == 0, self.random(3) == 0),
            _ => self.spec.stopped = !self.spec.stopped,
        }
        let spec = &self.spec;
        let name = spec.target.as_ref().map(|target| &target.name);
        let flags = (spec.surge, spec.manual, spec.stopped);
        self.note(&format!("spec {} {name:?} {} {:?} {flags:?}", spec.count, spec.size / GIB, spec.class));
    }

    fn inject_fault(&mut self) {
        let numbers: Vec<_> = self.pods.keys().copied().collect();
        if numbers.is_empty() {
            return;
        }
        let (number, fault) = (self.pick(&numbers), self.random(9));
        // Permanent damage is limited to one replica at a time, so that the data survives.
        let member = self.status.records.get(&number).is_some_and(|record| record.membership == Membership::Member);
        let serves = self.state().is_serving() && self.engine.switchover.is_none();
        let expendable = member && serves && self.engine.primary != Some(number) && !self.is_damaged();
        match fault {
            0 | 1 => self.crash(number),
            2 | 3 => self.delete_pod(number),
            4 => numbers.into_iter().for_each(|number| self.delete_pod(number)),
            _ if !expendable => return,
            5 => self.data_mut(number).errant = true,
            6 => self.corrupt(number),
            7 => self.lose_claim(number),
            _ => self.pod_mut(number).lost = true,
        }
        self.note(&format!("fault {fault} on {number}"));
    }

    /// Does what the status asks of a user: restores a valid spec, and deletes retained claims.
    fn repair_spec(&mut self) {
        (self.spec.stopped, self.spec.manual, self.failure_percent) = (false, false, 0);
        self.spec.class.take_if(|class| class == "missing");
        self.resize(self.spec.size.max(5 * GIB));
        self.note("repairing the spec");
        // An upgrade that is under way may still change the oldest image that the cluster accepts.
        for _ in 0..3 {
            let holder = self.engine.primary.and_then(|primary| self.data(primary));
            let data = holder.or_else(|| self.current_disks().find_map(|disk| disk.data.as_ref()));
            let newest = self.current_disks().filter_map(|disk| Some(disk.data.as_ref()?.version)).max();
            let version = if self.state().primary().is_some() { data.map(|data| data.version) } else { newest };
            let image = version.map_or(IMAGES[1].to_owned(), |version| version.to_string());
            self.spec.target = Ok(revision(&image, &[]));
            self.disks.values_mut().filter(|disk| disk.retained).for_each(|disk| disk.claim.deleting = true);
            self.run(15);
        }
        // Corrupt data looks like a bad revision until that revision works elsewhere, so a user must delete the claim.
        let unproven = |number: &u32| {
            let revision = self.status.records[number].revision.as_ref();
            let works = |other: &Instance| other.works() && other.record.revision.as_ref() == revision;
            !self.state().instances.iter().any(works)
        };
        let corrupt = self.status.records.keys().filter(|number| self.data(**number).is_some_and(|data| data.corrupt));
        let stuck: Vec<_> = corrupt.copied().filter(unproven).collect();
        stuck.into_iter().for_each(|number| self.lose_claim(number));
    }
}

fn run(seed: u64, side: Option<Side>) {
    let mut world = World::new(3, IMAGES[0], seed);
    world.status.side = side;
    world.note(&format!("seed {seed}"));
    world.failure_percent = world.pick(&[0, 10, 30]);
    if !seed.is_multiple_of(4) {
        world.run(40);
    }
    for _ in 0..8 {
        match side.map(|_| world.random(12)) {
            Some(0) => world.recopy(),
            Some(1..=3) => world.change_sides(),
            _ => {}
        }
        if world.random(5) < 3 {
            world.change_spec()
        } else {
            world.inject_fault()
        }
        let ticks = world.pick(&[1, 2, 3, 5, 8, 13, 21, 34]);
        world.run(ticks);
    }
    world.repair_spec();
    world.settle();
}

#[test]
fn cluster_stays_safe_and_converges_under_random_changes_and_faults() {
    (0..SEEDS).for_each(|seed| run(seed, None));
}

#[test]
fn standby_stays_safe_and_converges_also_with_new_copies_and_changes_of_sides() {
    (0..SEEDS).for_each(|seed| run(seed, Some(Side::Copying)));
}
