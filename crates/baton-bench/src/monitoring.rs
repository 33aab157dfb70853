//! Measures the CPU time and the memory for monitoring 1,000 idle servers once per second.

use std::{path::Path, time::Duration};

use anyhow::Context;
use baton_testing::{folder::Folder, kubernetes::Kubernetes};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    Settings,
    fleet::Fleet,
    manager::{self, Manager},
    table::{Table, Values},
    usage,
};

/// Name of the case and of its namespace.
pub(crate) const NAME: &str = "monitoring";
/// Name of the case in which the operator is short of CPU time, and of its namespace.
pub(crate) const THROTTLED: &str = "throttled";
const CLUSTERS: u16 = 250;
pub(crate) const SETTLE: Duration = Duration::from_secs(20);
pub(crate) const MEASURED: Duration = Duration::from_secs(30);

pub(crate) async fn measure(settings: &Settings, table: &mut Table) -> anyhow::Result<()> {
    let (fleet, folder) = (Fleet::start(CLUSTERS).await?, Folder::new()?);
    let kubernetes = Kubernetes::prepare(Path::new("crds"), NAME).await?;
    fleet.apply(&kubernetes).await?;
    let [mut cpu, mut memory, mut own, mut polls, mut cost] = [(); 5].map(|()| Values::new());
    for manager in settings.managers() {
        let process = match &manager {
            Manager::Baton(program) | Manager::Baseline(program) => {
                manager::operator(program, NAME, &["--lease-tier", "Relaxed"])?
            }
            Manager::Orchestrator(program) => {
                manager::orchestrator(program, folder.path(), &fleet.servers()?, &Value::Null).await?
            }
        };
        fleet.wait_until_ready(&kubernetes).await?;
        sleep(SETTLE).await;
        eprintln!("{NAME} with {}: measuring process {}", manager.name(), process.pid());
        let (before, used) = (fleet.polls(), usage::measure(process.pid(), MEASURED).await?);
        let rate = (fleet.polls() - before) / MEASURED.as_secs_f64();
        polls.insert(manager.name(), rate);
        cost.insert(manager.name(), used.cpu / 100.0 / rate * 1e6);
        cpu.insert(manager.name(), used.cpu);
        memory.insert(manager.name(), used.memory_kib / 1024.0);
        own.insert(manager.name(), used.anonymous_kib / 1024.0);
    }
    table.add("1,000 servers, share of a core".to_owned(), "%", cpu);
    table.add("1,000 servers, resident memory".to_owned(), "MiB", memory);
    table.add("1,000 servers, without the program's file".to_owned(), "MiB", own);
    table.add("1,000 servers, status queries achieved".to_owned(), "per s", polls);
    table.add("1,000 servers, CPU time per status query".to_owned(), "µs", cost);
    Ok(())
}

/// Measures the time until all clusters are protected by an operator that has half a core, which is half of what
/// docs/sizing.md asks for.
pub(crate) async fn measure_throttled(settings: &Settings, table: &mut Table) -> anyhow::Result<()> {
    let (fleet, kubernetes) = (Fleet::start(CLUSTERS).await?, Kubernetes::prepare(Path::new("crds"), THROTTLED).await?);
    fleet.apply(&kubernetes).await?;
    let (started, process) =
        (Instant::now(), manager::operator(&settings.operator, THROTTLED, &["--lease-tier", "Relaxed"])?);
    tokio::select! {
        result = fleet.wait_until_ready(&kubernetes) => result?,
        result = throttle(process.pid()) => result?,
    }
    let took = [("Baton", started.elapsed().as_secs_f64())].into();
    table.add("1,000 servers on half a core, until all are protected".to_owned(), "s", took);
    Ok(())
}

/// Stops a process for the rest of each period once it may have used half a core, as a CPU limit does. Ends only with an
/// error.
async fn throttle(pid: u32) -> anyhow::Result<()> {
    const PERIOD: Duration = Duration::from_millis(100);
    let pid = Pid::from_raw(pid.try_into()?).context("invalid process ID")?;
    let running = PERIOD / 2 / u32::try_from(std::thread::available_parallelism()?.get())?;
    loop {
        for (signal, duration) in [(Signal::CONT, running), (Signal::STOP, PERIOD - running)] {
            kill_process(pid, signal)?;
            sleep(duration).await;
        }
    }
}
