//! Kills the leader (F31), or freezes it for longer than its Lease and resumes it (F32), before and after every side
//! effect of a failover. `points.rs` lists the effects. The leader is also killed at the effects of a switchover (S31).

use std::time::Duration;

use baton::testing::{network::Cut, process::Signal};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    disks::{STALL_MS, volumes},
    invariants::{Expect, LEADER_MS, Report},
    operators::frozen,
    points::{At, EFFECTS, OF_A_STALL, OF_A_SWITCHOVER, Situation},
    replicas::stray,
    scenario::{Scenario, scenario},
    semi_sync::make_writable,
    stalls::Frozen,
    switchovers::ended,
    testbed::{Setup, TIMEOUT, Testbed},
};

/// Time for which the leader stays frozen. Its Lease expires after 3 s.
const FROZEN: Duration = Duration::from_secs(6);
/// Timeout for the leader to reach the failpoint.
const REACHED: Duration = Duration::from_secs(120);
/// Maximum write pause if the failover was assigned to a Job, which has 10 s to start.
const JOB_MS: f64 = 18_000.0;

pub fn scenarios() -> Vec<Scenario> {
    let mut all = Vec::new();
    for (number, signal, does) in [("F31", "KILL", "is killed"), ("F32", "STOP", "freezes for longer than its Lease")] {
        let listed = EFFECTS.into_iter().filter_map(|(effect, at)| match at {
            At::In(situation) => Some((effect, situation)),
            At::NotAsked | At::Never(_) => None,
        });
        for (effect, situation) in listed.chain(OF_A_STALL) {
            for when in ["before", "after"] {
                let (short, what) = describe(situation);
                let name = format!("{number}-{short}{when}-{}", effect.replace(':', "-"));
                let expects = format!("{what}; the leader {does} {when} {}", effect.replace(':', " "));
                let crash = Crash { situation, signal, point: format!("{when}:{effect}") };
                all.push(scenario(&name, 120, &expects, move |name| crash.clone().run(name)));
            }
        }
    }
    for (effect, situation) in OF_A_SWITCHOVER {
        for when in ["before", "after"] {
            let (short, what) = describe(situation);
            let name = format!("S31-{}{when}-{}", short.trim_start_matches("switchover-"), effect.replace(':', "-"));
            let expects = format!("{what}; the leader is killed {when} {}", effect.replace(':', " "));
            let crash = Crash { situation, signal: "KILL", point: format!("{when}:{effect}") };
            all.push(scenario(&name, 120, &expects, move |name| crash.clone().run(name)));
        }
    }
    all
}

/// Returns the prefix for the scenario's name and a description of the situation.
fn describe(situation: Situation) -> (&'static str, &'static str) {
    match situation {
        Situation::Dead => ("", "the primary dies"),
        Situation::Backlog => ("backlog-", "the primary dies while every replica has an unapplied relay log"),
        Situation::Kept => ("kept-", "the primary dies, and Baton manages semi-sync"),
        Situation::Rejoin => ("rejoin-", "the primary dies and returns, and Baton manages semi-sync"),
        Situation::Blocked => {
            ("blocked-", "the primary and one of two semi-sync replicas die: no promotion until it returns")
        }
        Situation::Short => {
            ("short-", "the primary and one of three semi-sync replicas die, W=2: no promotion until it returns")
        }
        Situation::Back => ("back-", "the primary returns and a semi-sync replica dies: the failover is aborted"),
        Situation::Errant => ("errant-", "the primary dies, and each replica gets an errant transaction: refused"),
        Situation::Forced => ("forced-", "forced failover of a running primary"),
        Situation::ForcedAsync => ("forced-async-", "forced failover of a running primary, asynchronous"),
        Situation::Switchover => ("switchover-", "switchover"),
        Situation::SwitchoverAsync => ("switchover-async-", "switchover, asynchronous"),
        Situation::SwitchoverBehind => ("switchover-behind-", "switchover to a replica that still lacks transactions"),
        Situation::RolledBack => {
            ("switchover-rollback-", "the switchover's target dies after writes are blocked: rolled back")
        }
        Situation::Job => ("job-", "the primary dies, and the failover Job's pod never starts"),
        Situation::TakeOver => ("again-", "the primary dies, and so does the leader that started the failover"),
        Situation::Stalled => ("stalled-", "the primary's disk stalls"),
    }
}

#[derive(Clone)]
struct Crash {
    situation: Situation,
    signal: &'static str,
    point: String,
}

impl Crash {
    fn setup(&self) -> Setup {
        let spec = match self.situation {
            Situation::Kept | Situation::Rejoin => json!({ "durability": { "mode": "SemiSync", "acks": 1 } }),
            Situation::Job => json!({ "failover": { "executor": "Job" } }),
            _ => json!({}),
        };
        let setup = Setup { spec, jobs: self.situation == Situation::Job, ..Setup::default() };
        match self.situation {
            Situation::ForcedAsync | Situation::SwitchoverAsync => Setup { acks: None, ..setup },
            Situation::Short => Setup { acks: Some(2), replicas: 3, ..setup },
            Situation::Stalled => volumes(&[1]),
            // Use a light load, so that the old primary has no errant transactions.
            Situation::Rejoin => Setup { writers: 2, rate: 10, ..setup },
            _ => setup,
        }
    }

    async fn run(self, name: String) -> anyhow::Result<Report> {
        let mut bed = Testbed::new(&name, self.setup()).await?;
        let leader = bed.leader().await?.number;
        let fails = if self.situation == Situation::TakeOver { 1 - leader } else { leader };
        if self.situation == Situation::Backlog {
            for index in [1, 2] {
                bed.sql(index, &["STOP REPLICA SQL_THREAD"]).await?;
            }
            // Long enough for a backlog for which Baton defers syncing the binary log.
            sleep(Duration::from_secs(4)).await;
        }
        self.arm(&bed, leader, fails)?;
        let starts = bed.pods[fails].starts();
        bed.mark_fault("kill");
        let frozen = self.trigger(&mut bed).await?;
        self.inject_second_fault(&mut bed, leader).await?;
        if self.situation == Situation::Rejoin {
            bed.failed_over(0, TIMEOUT).await?;
            bed.bring_back(0).await?;
        }
        self.reached(&mut bed, leader, fails, starts).await?;
        drop(frozen);
        match self.situation {
            Situation::RolledBack => bed.bring_back(2).await?,
            Situation::Rejoin | Situation::Back | Situation::Forced | Situation::ForcedAsync | Situation::Stalled => {}
            _ if self.is_switchover() => {}
            _ => bed.bring_back(0).await?,
        }
        if self.situation == Situation::Errant {
            make_writable(&bed, 0).await?;
        }
        bed.verify(self.expect()).await
    }

    fn is_switchover(&self) -> bool {
        let plays =
            [Situation::Switchover, Situation::SwitchoverAsync, Situation::SwitchoverBehind, Situation::RolledBack];
        plays.contains(&self.situation)
    }

    /// Returns the failpoint, if any, at which the leader pauses while the scenario injects a second fault.
    fn halts_at(&self) -> Option<&'static str> {
        match self.situation {
            Situation::Blocked | Situation::Short | Situation::Back | Situation::Errant => Some("before:StopReceiver"),
            Situation::SwitchoverBehind => Some("after:Claim"),
            Situation::RolledBack => Some("after:BlockWrites"),
            _ => None,
        }
    }

    fn arm(&self, bed: &Testbed, leader: usize, fails: usize) -> anyhow::Result<()> {
        if self.situation == Situation::TakeOver {
            bed.pods[leader].rest(true);
            bed.pods[leader].arm(&["KILL after:Begin".to_owned()])?;
        }
        let halt = self.halts_at().map(|point| format!("STOP {point}"));
        // For `SwitchoverBehind`, arm the failpoint only during the pause. The target may also have to apply
        // transactions before the pause, which would trigger the failpoint too early.
        let failpoint = (self.situation != Situation::SwitchoverBehind).then(|| self.failpoint());
        bed.pods[fails].arm(&halt.into_iter().chain(failpoint).collect::<Vec<_>>())
    }

    fn failpoint(&self) -> String {
        format!("{} {}", self.signal, self.point)
    }

    /// Triggers the failover or switchover. A stalled disk stays frozen until the returned guard is dropped.
    async fn trigger(&self, bed: &mut Testbed) -> anyhow::Result<Option<Frozen>> {
        match self.situation {
            Situation::Stalled => return Ok(Some(Frozen::now(bed, 0).await?)),
            Situation::Forced | Situation::ForcedAsync => bed.force("move", Some(2)).await?,
            _ if self.is_switchover() => bed.switch_over("move", 2).await?,
            Situation::Back => bed.host(0).cut(Cut::Both)?,
            _ => bed.server_mut(0).crash()?,
        }
        Ok(None)
    }

    /// Injects the second fault while the leader is paused, then resumes the leader.
    async fn inject_second_fault(&self, bed: &mut Testbed, leader: usize) -> anyhow::Result<()> {
        let Some(point) = self.halts_at() else { return Ok(()) };
        frozen(bed, leader, point).await?;
        match self.situation {
            Situation::Short => bed.server_mut(3).crash()?,
            Situation::RolledBack => bed.server_mut(2).crash()?,
            Situation::SwitchoverBehind => {
                bed.part(&[0], &[2], false)?;
                bed.assert_writable().await?;
                bed.pods[leader].arm(&[self.failpoint()])?;
            }
            Situation::Errant => {
                stray(bed, 1).await?;
                stray(bed, 2).await?;
            }
            _ => bed.server_mut(1).crash()?,
        }
        if self.situation == Situation::Back {
            bed.host(0).heal()?;
            sleep(Duration::from_millis(300)).await;
        }
        bed.pods[leader].signal(Signal::Continue)
    }

    /// Waits until the leader hits the failpoint, and then until the failover or switchover ends.
    async fn reached(&self, bed: &mut Testbed, leader: usize, fails: usize, starts: u32) -> anyhow::Result<()> {
        let kills = self.signal == "KILL";
        let reached = async |bed: &Testbed| {
            let pod = &bed.pods[fails];
            Ok(if kills { pod.starts() > starts } else { pod.is_frozen() })
        };
        bed.until(&format!("the leader to reach failpoint {}", self.point), REACHED, reached).await?;
        let since = Instant::now();
        match self.situation {
            Situation::TakeOver => bed.pods[leader].rest(false),
            Situation::Blocked | Situation::Back => bed.server_mut(1).restart().await?,
            Situation::Short => bed.server_mut(3).restart().await?,
            Situation::SwitchoverBehind => bed.heal()?,
            _ => {}
        }
        self.wait_until_finished(bed).await?;
        if !kills {
            sleep(FROZEN.saturating_sub(since.elapsed())).await;
            bed.pods[fails].signal(Signal::Continue)?;
            sleep(Duration::from_secs(2)).await;
        }
        Ok(())
    }

    async fn wait_until_finished(&self, bed: &Testbed) -> anyhow::Result<()> {
        if self.is_switchover() {
            let status = bed.switchover_finished("move").await?;
            return if self.situation == Situation::RolledBack { ended(&status, "RolledBack") } else { Ok(()) };
        }
        if !self.is_aborted() {
            return bed.failed_over(0, TIMEOUT).await;
        }
        let is_aborted = async |bed: &Testbed| {
            let records = bed.records().await?;
            let ended = |record: &serde_json::Value| ["Failed", "Refused"].iter().any(|end| record["phase"] == *end);
            Ok(!records.is_empty() && records.iter().all(ended))
        };
        bed.until("the failover to fail or be refused", TIMEOUT, is_aborted).await.map(drop)
    }

    fn is_aborted(&self) -> bool {
        matches!(self.situation, Situation::Back | Situation::Errant)
    }

    fn expect(&self) -> Expect {
        let pause_ms = match self.situation {
            Situation::Job => Some(JOB_MS),
            // Two leaders fail in succession.
            Situation::TakeOver => Some(2.0 * LEADER_MS),
            Situation::Stalled => Some(STALL_MS + LEADER_MS),
            _ => Some(LEADER_MS),
        };
        let waits = matches!(
            self.situation,
            Situation::Backlog | Situation::Blocked | Situation::Short | Situation::Back | Situation::Errant
        );
        let failovers = match self.situation {
            Situation::RolledBack => (0, 0),
            // The next leader may roll the switchover back.
            _ if self.is_switchover() => (0, 1),
            _ if self.is_aborted() => (0, 0),
            _ => (1, 1),
        };
        let down = if self.situation == Situation::Errant { vec![1, 2] } else { Vec::new() };
        Expect { failovers, pause_ms, waits, down, ..Expect::of_another_leader() }
    }
}
