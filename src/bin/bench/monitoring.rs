//! Measures the CPU time and the memory for monitoring 1,000 idle servers once per second.

use std::{path::Path, time::Duration};

use baton::testing::{folder::Folder, kubernetes::Kubernetes};

use super::{
    Settings,
    fleet::Fleet,
    manager::{self, Manager},
    sharding,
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
    let [mut cpu, mut memory, mut polls] = [(); 3].map(|()| Values::new());
    for manager in settings.managers() {
        let process = match &manager {
            Manager::Baton(program) | Manager::Baseline(program) => {
                manager::operator(program, NAME, &["--lease-tier", "Relaxed"])?
            }
            Manager::Orchestrator(program) => manager::orchestrator(program, folder.path(), &fleet.servers()?).await?,
        };
        fleet.wait_until_ready(&kubernetes).await?;
        tokio::time::sleep(SETTLE).await;
        eprintln!("{NAME} with {}: measuring process {}", manager.name(), process.pid());
        let (before, used) = (fleet.polls(), usage::measure(process.pid(), MEASURED).await?);
        polls.insert(manager.name(), (fleet.polls() - before) / MEASURED.as_secs_f64());
        cpu.insert(manager.name(), used.cpu);
        memory.insert(manager.name(), used.memory_kib / 1024.0);
    }
    table.add("1,000 servers, share of a core".to_owned(), "%", cpu);
    table.add("1,000 servers, resident memory".to_owned(), "MiB", memory);
    table.add("1,000 servers, status queries achieved".to_owned(), "per s", polls);
    let used = sharding::busiest(&sharding::start(&settings.operator, NAME, 4)?).await?;
    let label = "1,000 servers on 4 replicas, share of a core of the busiest".to_owned();
    table.add(label, "%", Values::from([("Baton", used.cpu)]));
    Ok(())
}
