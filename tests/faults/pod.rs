//! Simulates an operator pod: a process in its own network namespace with its own API server proxy. The process is
//! restarted when it exits, as a kubelet would do.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::Duration,
};

use baton::testing::{
    api_proxy::ApiProxy,
    clock::Clock,
    kubernetes::{Kubernetes, Operator},
    network::Host,
    process::Signal,
};
use tokio::time::sleep;

use super::testbed::Setup;

/// Interval at which an exited process is detected and restarted.
const RESTART: Duration = Duration::from_millis(500);

/// Returns the binary under test: `BATON_BINARY`, or else the one that Cargo has built.
pub fn program() -> PathBuf {
    std::env::var_os("BATON_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_baton").into(), PathBuf::from)
}

/// One operator replica.
pub struct Pod {
    pub number: usize,
    pub host: Host,
    pub api: ApiProxy,
    /// Adjustable wall clock of the process, if it has one.
    pub clock: Option<Clock>,
    namespace: String,
    folder: PathBuf,
    args: Vec<String>,
    operator: Mutex<Option<Operator>>,
    /// Whether the operator is configured with a Job image, so that it can delegate failovers to Jobs.
    jobs: bool,
    /// The binary that the next start runs.
    program: Mutex<PathBuf>,
    rests: AtomicBool,
    starts: AtomicU32,
}

impl Pod {
    /// Starts an operator replica and keeps restarting it until the pod is dropped.
    pub async fn start(
        number: usize,
        (host, outside): (Host, Ipv4Addr),
        kubernetes: &Kubernetes,
        folder: &Path,
        setup: &Setup,
        clock: Option<Clock>,
    ) -> anyhow::Result<Arc<Self>> {
        let api = ApiProxy::start(kubernetes.client().clone(), outside).await?;
        std::fs::write(folder.join(format!("kubeconfig-{number}")), api.kubeconfig())?;
        let namespace = kubernetes.namespace();
        let args = ["operator", "--namespace", namespace, "--proxy-image", "baton"].map(str::to_owned).to_vec();
        let pod = Self {
            number,
            host,
            api,
            clock,
            namespace: namespace.to_owned(),
            folder: folder.to_owned(),
            args,
            operator: Mutex::default(),
            jobs: setup.jobs,
            program: Mutex::new(if setup.released {
                std::env::var("BATON_RELEASED_BINARY")?.into()
            } else {
                program()
            }),
            rests: AtomicBool::new(false),
            starts: AtomicU32::new(0),
        };
        pod.launch()?;
        let pod = Arc::new(pod);
        let kept = Arc::downgrade(&pod);
        tokio::spawn(async move {
            loop {
                sleep(RESTART).await;
                let Some(pod) = kept.upgrade() else { return };
                let ended = pod.operator().as_mut().is_some_and(|operator| !operator.is_running());
                if ended && !pod.rests.load(Ordering::Relaxed) {
                    pod.launch().unwrap();
                }
            }
        });
        Ok(pod)
    }

    fn operator(&self) -> MutexGuard<'_, Option<Operator>> {
        self.operator.lock().unwrap()
    }

    fn launch(&self) -> anyhow::Result<()> {
        let mut environment = vec![
            format!("POD_NAMESPACE={}", self.namespace),
            format!("POD_NAME=operator-{}", self.number),
            format!("KUBECONFIG={}", self.folder.join(format!("kubeconfig-{}", self.number)).display()),
        ];
        environment.push(format!("BATON_STRIKE={}", self.failpoints().display()));
        // The image name is arbitrary, because no kubelet runs the Jobs.
        environment.extend(self.jobs.then(|| "BATON_JOB_IMAGE=baton".to_owned()));
        environment.extend(self.clock.iter().flat_map(Clock::environment));
        self.starts.fetch_add(1, Ordering::Relaxed);
        let program = self.program.lock().unwrap().clone();
        let started = Operator::start_on(Some(&self.host), &program, &self.args, &environment, &self.log_file())?;
        *self.operator() = Some(started);
        Ok(())
    }

    /// Replaces the release by the binary under test.
    pub fn upgrade(&self) -> anyhow::Result<()> {
        *self.program.lock().unwrap() = program();
        self.signal(Signal::Terminate)
    }

    fn failpoints(&self) -> PathBuf {
        self.folder.join(format!("strikes-{}", self.number))
    }

    /// Arms failpoints, each of which fires once. An entry is a signal and a point, such as `KILL before:Claim`.
    pub fn arm(&self, failpoints: &[String]) -> anyhow::Result<()> {
        Ok(std::fs::write(self.failpoints(), failpoints.join("\n"))?)
    }

    /// Sets whether the process stays down after it exits.
    pub fn rest(&self, rests: bool) {
        self.rests.store(rests, Ordering::Relaxed);
    }

    /// Returns the path of the log file, which covers all starts.
    pub fn log_file(&self) -> PathBuf {
        self.folder.join(format!("operator-{}.log", self.number))
    }

    /// Returns the number of times that the process was started.
    pub fn starts(&self) -> u32 {
        self.starts.load(Ordering::Relaxed)
    }

    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(self.operator().as_mut().expect("the operator process was started").signal(signal)?)
    }

    /// Kills the process and disables restarts.
    pub fn kill(&self) -> anyhow::Result<()> {
        self.rest(true);
        self.signal(Signal::Kill)
    }

    /// Returns the contents of `/proc/PID/NAME`, or an empty string.
    pub fn proc(&self, name: &str) -> String {
        let pid = self.operator().as_ref().map_or(0, Operator::pid);
        std::fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default()
    }

    /// Checks whether the process is stopped by a signal.
    pub fn is_frozen(&self) -> bool {
        self.proc("stat").rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T'))
    }
}

/// Returns the holder identity of a Lease, if it has a holder.
pub fn holder(lease: &kube::core::DynamicObject) -> Option<String> {
    lease.data.pointer("/spec/holderIdentity")?.as_str().filter(|holder| !holder.is_empty()).map(str::to_owned)
}
