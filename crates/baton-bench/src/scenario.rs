//! The failovers that the benchmark measures.

use baton_testing::trial::Fault;

/// The work of the cluster when its primary fails, besides the measuring clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    Light,
    /// sysbench writes as fast as it can.
    Saturating,
    /// Each replica has transactions to apply.
    Backlog,
}

/// One row of the table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    pub(crate) fault: Fault,
    pub(crate) load: Load,
    /// Whether the cluster has `durability.mode: AsFound`.
    pub(crate) asynchronous: bool,
    /// Whether the cluster has `detection: {tier: Fast, replicationSettings: Enforce}`.
    pub(crate) fast: bool,
    /// Whether the replicas have the settings of orchestrator's users, such as a heartbeat of 1 s.
    pub(crate) heartbeat: bool,
    /// Whether kube-proxy and the clients of the Service have the settings that docs/routing.md recommends.
    pub(crate) tuned_service: bool,
    /// Whether the Service points to Baton's proxy.
    pub(crate) proxy: bool,
    /// The case whose result for orchestrator this one is compared with.
    pub(crate) like: Option<&'static str>,
}

pub(crate) const KILL: Scenario = Scenario {
    name: "kill",
    label: "Primary killed",
    fault: Fault::Kill,
    load: Load::Light,
    asynchronous: false,
    fast: false,
    heartbeat: false,
    tuned_service: false,
    proxy: false,
    like: Some("kill"),
};
const FREEZE: Scenario =
    Scenario { name: "freeze", label: "Primary frozen", fault: Fault::Stop, like: Some("freeze"), ..KILL };
const CUT: Scenario = Scenario { name: "cut", label: "Primary cut off", fault: Fault::Cut, like: Some("cut"), ..KILL };
const TUNED: Scenario = Scenario { fast: true, tuned_service: true, ..KILL };

pub(crate) const SCENARIOS: [Scenario; 12] = [
    KILL,
    Scenario { name: "kill-proxy", label: "Primary killed, with the proxy", proxy: true, like: None, ..KILL },
    Scenario { name: "kill-tuned", label: "Primary killed, tuned", ..TUNED },
    Scenario { name: "as-found", label: "Primary killed, asynchronous", asynchronous: true, ..KILL },
    Scenario {
        name: "saturated",
        label: "Primary killed, saturating load",
        load: Load::Saturating,
        like: Some("saturated"),
        ..KILL
    },
    Scenario { name: "backlog", label: "Primary killed, backlog", load: Load::Backlog, like: None, ..KILL },
    FREEZE,
    Scenario { name: "freeze-tuned", label: "Primary frozen, tuned", fault: FREEZE.fault, like: FREEZE.like, ..TUNED },
    CUT,
    Scenario { name: "cut-heartbeat", label: "Primary cut off, heartbeat of 1 s", heartbeat: true, ..CUT },
    Scenario { name: "cut-tuned", label: "Primary cut off, tuned", fault: CUT.fault, like: CUT.like, ..TUNED },
    Scenario { name: "switchover", label: "Switchover, tuned", fault: Fault::Switchover, like: None, ..TUNED },
];
