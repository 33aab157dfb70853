//! The picture of a cluster's replication topology, as inline SVG. The script draws the lag plots from `data-lag`.

mod layout;

use askama::Template;
use baton_api::v1alpha1::{
    MysqlClusterStatus,
    mysql_cluster::instances::status::{InstanceStatus, Membership},
};
use baton_client::render::{health::Health, instances, pods::PodNames, tree};
use baton_core::report::live::{Acks, Live};

use self::layout::{Place, Shape};
use super::{Part, cluster::notes, text::Numbers};
use crate::ui::Cluster;

/// ID of the part.
const ID: &str = "topology";
/// Number of servers up to which the picture is drawn.
const SERVERS_MAX: usize = 40;
/// Number of characters of a name that fit into a box.
const NAME_LEN_MAX: usize = 22;
/// Width up to which the picture is scaled down to fit a phone. A wider one scrolls.
const SCALED_WIDTH_MAX: usize = 480;

/// Kind of the connection from a source to a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Edge {
    SemiSync,
    Asynchronous,
    Broken,
    /// The instance is being created, and will replicate from the primary.
    Planned,
}

impl Edge {
    const ALL: [Self; 4] = [Self::SemiSync, Self::Asynchronous, Self::Broken, Self::Planned];

    fn class(self) -> &'static str {
        match self {
            Self::SemiSync => "semi-sync",
            Self::Asynchronous => "async",
            Self::Broken => "broken",
            Self::Planned => "planned",
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::SemiSync => "semi-sync",
            Self::Asynchronous => "asynchronous",
            Self::Broken => "not replicating",
            Self::Planned => "not attached yet",
        }
    }
}

/// A server, or an instance that is not part of the replication topology.
#[derive(Debug, Default)]
struct Node {
    depth: usize,
    name: String,
    /// Role or state in a word or two.
    state: String,
    /// CSS class of the box.
    class: &'static str,
    /// Full description, for the tooltip.
    title: String,
    edge: Option<Edge>,
    lag_s: Option<u64>,
    /// Whether the box has a lag plot. It stays while the lag is unknown.
    plotted: bool,
    clone_percent: Option<u32>,
}

impl Node {
    /// Returns the name, shortened in the middle if necessary, because names differ at their start or at their end.
    fn short_name(&self) -> String {
        let (name, kept) = (self.name.strip_suffix(":3306").unwrap_or(&self.name), NAME_LEN_MAX / 2);
        let len = name.chars().count();
        if len <= NAME_LEN_MAX {
            return name.to_owned();
        }
        name.chars().take(kept).chain(['\u{2026}']).chain(name.chars().skip(len + 1 - kept)).collect()
    }
}

#[derive(Template)]
#[template(path = "topology.html")]
struct Topology {
    /// Empty if there are too many servers.
    nodes: Vec<(Node, Place)>,
    count: usize,
    shape: Shape,
    width: usize,
    height: usize,
    scaled: bool,
    /// The kinds of edges that occur.
    legend: Vec<Edge>,
    plots: bool,
    /// Text alternative of the picture.
    summary: String,
}

pub(super) fn part(cluster: &Cluster, status: &MysqlClusterStatus, pods: &PodNames) -> Part {
    let mut nodes = nodes(cluster, status, pods);
    let count = nodes.len();
    if count == 0 {
        return Part::hidden(ID);
    }
    if count > SERVERS_MAX {
        nodes.clear();
    }
    let layout = layout::arrange(&nodes.iter().map(|node| node.depth).collect::<Vec<_>>());
    let topology = Topology {
        count,
        shape: layout.shape,
        // Leave room for the borders of the outer boxes.
        width: layout.width + 4,
        height: layout.height + 4,
        scaled: layout.width <= SCALED_WIDTH_MAX,
        legend: Edge::ALL.into_iter().filter(|edge| nodes.iter().any(|node| node.edge == Some(*edge))).collect(),
        plots: nodes.iter().any(|node| node.plotted),
        summary: nodes.iter().map(|node| format!("{}: {}", node.name, node.state)).collect::<Vec<_>>().join("; "),
        nodes: nodes.into_iter().zip(layout.places).collect(),
    };
    Part::new(ID, &topology)
}

/// Lists the boxes in depth-first order. Instances that are being created follow the primary's replicas.
fn nodes(cluster: &Cluster, status: &MysqlClusterStatus, pods: &PodNames) -> Vec<Node> {
    let tree = tree::nodes(status);
    let has_primary = tree.first().is_some_and(|first| Some(&first.server.address) == status.primary.as_ref());
    let health = Health::of(&cluster.object);
    let server = |node| server(cluster, status, pods, node, &notes(&health, status, node));
    let mut nodes: Vec<_> = tree.iter().map(server).collect();
    let probed = |one: &&InstanceStatus| status.servers.iter().any(|it| Some(&it.address) == one.address.as_ref());
    for one in status.instances.iter().filter(|one| !probed(one)) {
        let node = instance(one);
        if has_primary && matches!(one.membership, Membership::Pending | Membership::Joining) {
            let next_root = nodes.iter().skip(1).position(|node| node.depth == 0);
            let index = next_root.map_or(nodes.len(), |index| index + 1);
            nodes.insert(index, Node { depth: 1, edge: Some(Edge::Planned), ..node });
        } else {
            nodes.push(node);
        }
    }
    nodes
}

fn instance(one: &InstanceStatus) -> Node {
    let state = one.clone_percent.map_or_else(|| one.state.to_lowercase(), |percent| format!("cloning {percent}%"));
    let problem = one.problem.as_ref().map(|problem| format!("; {}", instances::problem(problem)));
    Node {
        name: one.name.clone(),
        title: format!("{}: {state}{}", one.name, problem.as_deref().unwrap_or_default()),
        class: if problem.is_some() { "major" } else { "absent" },
        state: if problem.is_some() { format!("\u{25b2} {state}") } else { state },
        clone_percent: one.clone_percent,
        ..Node::default()
    }
}

fn server(cluster: &Cluster, status: &MysqlClusterStatus, pods: &PodNames, node: &tree::Node<'_>, notes: &str) -> Node {
    let (server, cached) = (node.server, cluster.picture.as_deref());
    let address = &server.address;
    let live = cached.and_then(|cached| Live::of(&cached.snapshot, &address.parse().ok()?)).unwrap_or_default();
    let trouble = cached.map(|cached| Numbers::of(cached, address).trouble).unwrap_or_default();
    let primary = status.primary.as_ref() == Some(address);
    let unreachable = server.state == "Unreachable";
    let instance = status.instances.iter().find(|one| one.address.as_ref() == Some(address));
    let clone_percent = instance.and_then(|one| one.clone_percent);
    let (class, state) = match (clone_percent, live.lag_s) {
        (Some(percent), _) => ("absent", format!("cloning {percent}%")),
        _ if unreachable && primary => ("primary critical", "\u{2716} primary, unreachable".to_owned()),
        _ if unreachable => ("critical", "\u{2716} unreachable".to_owned()),
        _ if status.quarantined.iter().any(|one| one.address == *address) => {
            ("major", "\u{2298} quarantined".to_owned())
        }
        _ if server.state != "Answering" => ("absent", "not probed yet".to_owned()),
        _ if primary => ("primary", "primary".to_owned()),
        _ if !trouble.is_empty() => ("major", "\u{25b2} not replicating".to_owned()),
        _ if server.source.is_none() => ("warning", "! no source".to_owned()),
        (_, Some(lag_s)) if !server.problems.is_empty() => ("warning", format!("! lag {lag_s} s")),
        (_, Some(lag_s)) => ("replica", format!("lag {lag_s} s")),
        (_, None) => ("replica", "replica".to_owned()),
    };
    let edge = match live.semi_sync {
        _ if unreachable || !trouble.is_empty() => Edge::Broken,
        Some(Acks::Acknowledges) => Edge::SemiSync,
        _ => Edge::Asynchronous,
    };
    let semi_sync = live.semi_sync.map(|acks| acks.to_string()).unwrap_or_default();
    let facts = [server.role.clone(), semi_sync, trouble, pods.in_text(notes)];
    let facts: Vec<_> = facts.into_iter().filter(|fact| !fact.is_empty()).collect();
    Node {
        depth: node.depth,
        name: pods.name(address).unwrap_or(address).to_owned(),
        state,
        class,
        title: format!("{}: {}", pods.label(address), facts.join("; ")),
        edge: (node.depth > 0).then_some(edge),
        lag_s: live.lag_s,
        plotted: !primary && server.source.is_some() && clone_percent.is_none(),
        clone_percent,
    }
}
