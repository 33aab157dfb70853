//! Kills the leader (F31), or freezes it for longer than its Lease and resumes it (F32), before and after every side
//! effect of a failover. `points.rs` lists the effects. The leader is also killed at the effects of a switchover (S31).

use std::time::Duration;

use baton::testing::{network::Cut, process::Signal};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    ackers::open_by_hand,
    disks::{STALL_MS, volumes},
    judge::{Expect, LEADER_MS, Report},
    operators::frozen,
    points::{At, EFFECTS, OF_A_STALL, OF_A_SWITCHOVER, Play},
    replicas::stray,
    scenario::{Scenario, scenario},
    stage::{PATIENCE, Setup, Stage},
    stalls::Frozen,
    switchovers::ended,
};

/// Time for which the leader stays frozen. Its Lease expires after 3 s.
const FROZEN: Duration = Duration::from_secs(6);
/// Timeout for the leader to reach the failpoint.
const REACHED: Duration = Duration::from_secs(20);
/// Maximum write pause if the failover was assigned to a Job, which has 10 s to start.
const JOB_MS: f64 = 18_000.0;

pub fn scenarios() -> Vec<Scenario> {
    let mut all = Vec::new();
    for (number, signal, does) in [("F31", "KILL", "is killed"), ("F32", "STOP", "freezes for longer than its Lease")] {
        let listed = EFFECTS.into_iter().filter_map(|(effect, at)| match at {
            At::In(play) => Some((effect, play)),
            At::NotAsked | At::Never(_) => None,
        });
        for (effect, play) in listed.chain(OF_A_STALL) {
            for when in ["before", "after"] {
                let (short, what) = words(play);
                let name = format!("{number}-{short}{when}-{}", effect.replace(':', "-"));
                let expects = format!("{what}; the leader {does} {when} {}", effect.replace(':', " "));
                let crash = Crash { play, signal, point: format!("{when}:{effect}") };
                all.push(scenario(&name, 120, &expects, move |name| crash.clone().run(name)));
            }
        }
    }
    for (effect, play) in OF_A_SWITCHOVER {
        for when in ["before", "after"] {
            let (short, what) = words(play);
            let name = format!("S31-{}{when}-{}", short.trim_start_matches("switchover-"), effect.replace(':', "-"));
            let expects = format!("{what}; the leader is killed {when} {}", effect.replace(':', " "));
            let crash = Crash { play, signal: "KILL", point: format!("{when}:{effect}") };
            all.push(scenario(&name, 120, &expects, move |name| crash.clone().run(name)));
        }
    }
    all
}

/// Returns the prefix for the scenario's name and a description of the situation.
fn words(play: Play) -> (&'static str, &'static str) {
    match play {
        Play::Dead => ("", "the primary dies"),
        Play::Backlog => ("backlog-", "the primary dies while every replica has an unapplied relay log"),
        Play::Kept => ("kept-", "the primary dies, and Baton manages semi-sync"),
        Play::Rejoin => ("rejoin-", "the primary dies and returns, and Baton manages semi-sync"),
        Play::Blocked => {
            ("blocked-", "the primary and one of two semi-sync replicas die: no promotion until it returns")
        }
        Play::Short => {
            ("short-", "the primary and one of three semi-sync replicas die, W=2: no promotion until it returns")
        }
        Play::Back => ("back-", "the primary returns and a semi-sync replica dies: the failover is aborted"),
        Play::Errant => ("errant-", "the primary dies, and each replica gets an errant transaction: refused"),
        Play::Forced => ("forced-", "forced failover of a running primary"),
        Play::ForcedAsync => ("forced-async-", "forced failover of a running primary, asynchronous"),
        Play::Switchover => ("switchover-", "switchover"),
        Play::SwitchoverAsync => ("switchover-async-", "switchover, asynchronous"),
        Play::SwitchoverBehind => ("switchover-behind-", "switchover to a replica that still lacks transactions"),
        Play::RolledBack => {
            ("switchover-rollback-", "the switchover's target dies after writes are blocked: rolled back")
        }
        Play::Job => ("job-", "the primary dies, and the failover Job's pod never starts"),
        Play::TakeOver => ("again-", "the primary dies, and so does the leader that started the failover"),
        Play::Stalled => ("stalled-", "the primary's disk stalls"),
    }
}

#[derive(Clone)]
struct Crash {
    play: Play,
    signal: &'static str,
    point: String,
}

impl Crash {
    fn setup(&self) -> Setup {
        let spec = match self.play {
            Play::Kept | Play::Rejoin => json!({ "durability": { "mode": "SemiSync", "acks": 1 } }),
            Play::Job => json!({ "failover": { "executor": "Job" } }),
            _ => json!({}),
        };
        let setup = Setup { spec, jobs: self.play == Play::Job, ..Setup::default() };
        match self.play {
            Play::ForcedAsync | Play::SwitchoverAsync => Setup { acks: None, ..setup },
            Play::Short => Setup { acks: Some(2), replicas: 3, ..setup },
            Play::Stalled => volumes(&[1]),
            // Use a light load, so that the old primary has no errant transactions.
            Play::Rejoin => Setup { writers: 2, rate: 10, ..setup },
            _ => setup,
        }
    }

    async fn run(self, name: String) -> anyhow::Result<Report> {
        let mut stage = Stage::new(&name, self.setup()).await?;
        let leader = stage.leader().await?.number;
        let fails = if self.play == Play::TakeOver { 1 - leader } else { leader };
        if self.play == Play::Backlog {
            for index in [1, 2] {
                stage.sql(index, &["STOP REPLICA SQL_THREAD"]).await?;
            }
            sleep(Duration::from_secs(2)).await;
        }
        self.arm(&stage, leader, fails)?;
        let starts = stage.pods[fails].starts();
        stage.strike("kill");
        let frozen = self.hurt(&mut stage).await?;
        self.worsen(&mut stage, leader).await?;
        if self.play == Play::Rejoin {
            stage.failed_over(0, PATIENCE).await?;
            stage.bring_back(0).await?;
        }
        self.struck(&mut stage, leader, fails, starts).await?;
        drop(frozen);
        match self.play {
            Play::RolledBack => stage.bring_back(2).await?,
            Play::Rejoin | Play::Back | Play::Forced | Play::ForcedAsync | Play::Stalled => {}
            _ if self.hands_over() => {}
            _ => stage.bring_back(0).await?,
        }
        if self.play == Play::Errant {
            open_by_hand(&stage, 0).await?;
        }
        stage.judge(self.expect()).await
    }

    fn hands_over(&self) -> bool {
        let plays = [Play::Switchover, Play::SwitchoverAsync, Play::SwitchoverBehind, Play::RolledBack];
        plays.contains(&self.play)
    }

    /// Returns the failpoint, if any, at which the leader pauses while the scenario injects a second fault.
    fn halts_at(&self) -> Option<&'static str> {
        match self.play {
            Play::Blocked | Play::Short | Play::Back | Play::Errant => Some("before:StopReceiver"),
            Play::SwitchoverBehind => Some("after:Claim"),
            Play::RolledBack => Some("after:BlockWrites"),
            _ => None,
        }
    }

    fn arm(&self, stage: &Stage, leader: usize, fails: usize) -> anyhow::Result<()> {
        if self.play == Play::TakeOver {
            stage.pods[leader].rest(true);
            stage.pods[leader].arm(&["KILL after:Begin".to_owned()])?;
        }
        let halt = self.halts_at().map(|point| format!("STOP {point}"));
        // For `SwitchoverBehind`, arm the failpoint only during the pause. The target may also have to apply
        // transactions before the pause, which would trigger the failpoint too early.
        let strike = (self.play != Play::SwitchoverBehind).then(|| self.strike());
        stage.pods[fails].arm(&halt.into_iter().chain(strike).collect::<Vec<_>>())
    }

    fn strike(&self) -> String {
        format!("{} {}", self.signal, self.point)
    }

    /// Triggers the failover or switchover. A stalled disk stays frozen until the returned guard is dropped.
    async fn hurt(&self, stage: &mut Stage) -> anyhow::Result<Option<Frozen>> {
        match self.play {
            Play::Stalled => return Ok(Some(Frozen::now(stage, 0).await?)),
            Play::Forced | Play::ForcedAsync => stage.force("move", Some(2)).await?,
            _ if self.hands_over() => stage.hand_over("move", 2).await?,
            Play::Back => stage.host(0).cut(Cut::Both)?,
            _ => stage.server_mut(0).crash()?,
        }
        Ok(None)
    }

    /// Injects the second fault while the leader is paused, then resumes the leader.
    async fn worsen(&self, stage: &mut Stage, leader: usize) -> anyhow::Result<()> {
        let Some(point) = self.halts_at() else { return Ok(()) };
        frozen(stage, leader, point).await?;
        match self.play {
            Play::Short => stage.server_mut(3).crash()?,
            Play::RolledBack => stage.server_mut(2).crash()?,
            Play::SwitchoverBehind => {
                stage.part(&[0], &[2], false)?;
                stage.writes_go_on().await?;
                stage.pods[leader].arm(&[self.strike()])?;
            }
            Play::Errant => {
                stray(stage, 1).await?;
                stray(stage, 2).await?;
            }
            _ => stage.server_mut(1).crash()?,
        }
        if self.play == Play::Back {
            stage.host(0).heal()?;
            sleep(Duration::from_millis(300)).await;
        }
        stage.pods[leader].signal(Signal::Continue)
    }

    /// Waits until the leader hits the failpoint, and then until the failover or switchover ends.
    async fn struck(&self, stage: &mut Stage, leader: usize, fails: usize, starts: u32) -> anyhow::Result<()> {
        let kills = self.signal == "KILL";
        let struck = async |stage: &Stage| {
            let pod = &stage.pods[fails];
            Ok(if kills { pod.starts() > starts } else { pod.is_frozen() })
        };
        stage.until(&format!("the leader to reach failpoint {}", self.point), REACHED, struck).await?;
        let since = Instant::now();
        match self.play {
            Play::TakeOver => stage.pods[leader].rest(false),
            Play::Blocked | Play::Back => stage.server_mut(1).restart().await?,
            Play::Short => stage.server_mut(3).restart().await?,
            Play::SwitchoverBehind => stage.heal()?,
            _ => {}
        }
        self.over(stage).await?;
        if !kills {
            sleep(FROZEN.saturating_sub(since.elapsed())).await;
            stage.pods[fails].signal(Signal::Continue)?;
            sleep(Duration::from_secs(2)).await;
        }
        Ok(())
    }

    async fn over(&self, stage: &Stage) -> anyhow::Result<()> {
        if self.hands_over() {
            let status = stage.handed_over("move").await?;
            return if self.play == Play::RolledBack { ended(&status, "RolledBack") } else { Ok(()) };
        }
        if !self.given_up() {
            return stage.failed_over(0, PATIENCE).await;
        }
        let given_up = async |stage: &Stage| {
            let records = stage.records().await?;
            let ended = |record: &serde_json::Value| ["Failed", "Refused"].iter().any(|end| record["phase"] == *end);
            Ok(!records.is_empty() && records.iter().all(ended))
        };
        stage.until("the failover to fail or be refused", PATIENCE, given_up).await.map(drop)
    }

    fn given_up(&self) -> bool {
        matches!(self.play, Play::Back | Play::Errant)
    }

    fn expect(&self) -> Expect {
        let pause_ms = match self.play {
            Play::Job => Some(JOB_MS),
            // Two leaders fail in succession.
            Play::TakeOver => Some(2.0 * LEADER_MS),
            Play::Stalled => Some(STALL_MS + LEADER_MS),
            _ => Some(LEADER_MS),
        };
        let waits = matches!(self.play, Play::Backlog | Play::Blocked | Play::Short | Play::Back | Play::Errant);
        let failovers = match self.play {
            Play::RolledBack => (0, 0),
            // The next leader may roll the switchover back.
            _ if self.hands_over() => (0, 1),
            _ if self.given_up() => (0, 0),
            _ => (1, 1),
        };
        let down = if self.play == Play::Errant { vec![1, 2] } else { Vec::new() };
        Expect { failovers, pause_ms, waits, down, ..Expect::of_another_leader() }
    }
}
