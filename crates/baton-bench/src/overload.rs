//! The parts of the overload mode of tests/faults/overload.rs that the benchmarks share.

use std::{
    hash::{BuildHasher, RandomState},
    net::Ipv4Addr,
    path::Path,
};

use baton_testing::{
    api_proxy::{ApiProxy, Trouble},
    api_server::Fault,
    folder::Folder,
    kubernetes::Kubernetes,
    process::Process,
};

/// Number of processes that compete for each core.
const BUSY_PER_CORE: usize = 8;

/// Starts processes that use all CPU time until they are dropped.
pub(crate) fn saturate_cores() -> anyhow::Result<Vec<Process>> {
    let spin = ["-c", "while :; do :; done"].map(str::to_owned);
    let count = std::thread::available_parallelism()?.get() * BUSY_PER_CORE;
    (0..count).map(|_| Ok(Process::start("sh", &spin, Path::new("/dev/null"))?)).collect()
}

/// Returns a random delay for a write to the API server, in milliseconds.
pub(crate) fn write_delay_ms() -> u64 {
    1000 + RandomState::new().hash_one(0) % 2000
}

/// A way to the API server for an operator that runs as a process.
pub(crate) struct SlowApi {
    proxy: ApiProxy,
    folder: Folder,
}

impl SlowApi {
    pub(crate) async fn start(kubernetes: &Kubernetes) -> anyhow::Result<Self> {
        let (proxy, folder) =
            (ApiProxy::start(kubernetes.client().clone(), Ipv4Addr::LOCALHOST).await?, Folder::new()?);
        std::fs::write(folder.path().join("kubeconfig"), proxy.kubeconfig())?;
        Ok(Self { proxy, folder })
    }

    /// Returns the environment variable that makes an operator use it.
    pub(crate) fn variable(&self) -> String {
        format!("KUBECONFIG={}", self.folder.path().join("kubeconfig").display())
    }

    pub(crate) fn slow_down_writes(&self) {
        self.proxy.trouble(|call| call.writes().then(|| Trouble::Fault(Fault::Delay(write_delay_ms()))));
    }
}
