//! The Kubernetes nodes, and the placement of each instance on them.

use std::collections::{BTreeMap, BTreeSet};

use super::state::Instance;

/// The planner's knowledge of the nodes.
#[derive(Debug, Clone, Default)]
pub struct Nodes {
    /// All nodes by name. Empty if the operator may not read them.
    pub all: BTreeMap<String, Node>,
    /// The placement of each instance, by number.
    pub placements: BTreeMap<u32, Placement>,
    /// The nodes that run a pod of the operator. Empty if they are unknown.
    pub operators: BTreeSet<String>,
    /// Whether the planner may now move instances that share a node or a zone.
    pub spreads: bool,
    /// The instances whose pods were already deleted once, so that the scheduler could spread them.
    pub sent_back: BTreeSet<u32>,
}

/// One node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Node {
    /// Label `topology.kubernetes.io/zone`.
    pub zone: Option<String>,
    /// Label `kubernetes.io/arch`.
    pub architecture: Option<String>,
    /// Whether the kubelet reports that the node works.
    pub ready: bool,
    /// Whether the node is cordoned, or an autoscaler is removing it.
    pub draining: bool,
    /// Whether the node's labels and taints admit the cluster's pods.
    pub suitable: bool,
}

/// The placement of one instance.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Placement {
    /// Node of the pod.
    pub node: Option<String>,
    /// Node on which the instance last had a pod.
    pub last_node: Option<String>,
    /// Whether the pod is on the node for which its volume was provisioned. The volume may be local to that node.
    pub pinned: bool,
    /// Whether the pod is unschedulable, and the scheduler has ruled out a node because the volume cannot be used
    /// there.
    pub held_by_volume: bool,
    /// Whether the pod is `Pending` on a node, a volume or an image, with no sign that it is stuck.
    pub starting: bool,
}

impl Node {
    /// Checks whether a new pod of the cluster could be scheduled here, given enough resources.
    pub fn is_available(&self) -> bool {
        self.ready && self.suitable && !self.draining
    }
}

impl Nodes {
    /// Returns the placement of an instance.
    pub fn placement(&self, instance: &Instance) -> Option<&Placement> {
        self.placements.get(&instance.number)
    }

    /// Returns the name of the node of an instance's pod.
    pub fn name_of(&self, instance: &Instance) -> Option<&str> {
        self.placement(instance)?.node.as_deref()
    }

    /// Returns the node of an instance's pod.
    pub fn node_of(&self, instance: &Instance) -> Option<&Node> {
        self.all.get(self.name_of(instance)?)
    }

    /// Returns the zone of an instance's pod.
    pub fn zone_of(&self, instance: &Instance) -> Option<&str> {
        self.node_of(instance)?.zone.as_deref()
    }

    /// Returns the CPU architecture of the instances with data, preferably the primary's. MySQL clones only between
    /// servers of the same architecture. Returns `None` if no available node has it, as when a cluster moves to another
    /// architecture with its volumes.
    pub fn architecture(&self, instances: &[Instance]) -> Option<&str> {
        let of = |instance: &Instance| {
            let placement = self.placement(instance)?;
            self.all.get(placement.node.as_ref().or(placement.last_node.as_ref())?)?.architecture.as_deref()
        };
        let with_data = || instances.iter().filter(|instance| instance.had_data());
        let own = with_data().filter(|instance| instance.is_primary()).chain(with_data()).find_map(of)?;
        self.all.values().any(|node| node.is_available() && node.architecture.as_deref() == Some(own)).then_some(own)
    }
}

/// Checks whether the eviction of any one of `count` instances would stop commits that wait for `acks` ACKs.
pub fn needs_every_instance(count: usize, acks: usize) -> bool {
    count <= acks + 1
}
