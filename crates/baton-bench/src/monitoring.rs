//! Measures the CPU time and the memory for monitoring 1,000 idle servers once per second.

use std::{path::Path, time::Duration};

use baton_testing::{folder::Folder, kubernetes::Kubernetes};
use serde_json::Value;

use super::{
    Settings,
    fleet::Fleet,
    manager::{self, Manager},
    table::{Table, Values},
    usage,
};

/// Name of the case and of its namespace.
pub(crate) const NAME: &str = "monitoring";
const CLUSTERS: u16 = 250;
pub(crate) const SETTLE: Duration = Duration::from_secs(20);
pub(crate) const MEASURED: Duration = Duration::from_secs(30);

pub(crate) async fn measure(settings: &Settings, table: &mut Table) -> anyhow::Result<()> {
    let (fleet, folder) = (Fleet::start(CLUSTERS).await?, Folder::new()?);
    let kubernetes = Kubernetes::prepare(Path::new("crds"), NAME).await?;
    fleet.apply(&kubernetes).await?;
    let [mut cpu, mut memory, mut polls, mut cost] = [(); 4].map(|()| Values::new());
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
        tokio::time::sleep(SETTLE).await;
        eprintln!("{NAME} with {}: measuring process {}", manager.name(), process.pid());
        let (before, used) = (fleet.polls(), usage::measure(process.pid(), MEASURED).await?);
        let rate = (fleet.polls() - before) / MEASURED.as_secs_f64();
        polls.insert(manager.name(), rate);
        cost.insert(manager.name(), used.cpu / 100.0 / rate * 1e6);
        cpu.insert(manager.name(), used.cpu);
        memory.insert(manager.name(), used.memory_kib / 1024.0);
    }
    table.add("1,000 servers, share of a core".to_owned(), "%", cpu);
    table.add("1,000 servers, resident memory".to_owned(), "MiB", memory);
    table.add("1,000 servers, status queries achieved".to_owned(), "per s", polls);
    table.add("1,000 servers, CPU time per status query".to_owned(), "µs", cost);
    Ok(())
}
