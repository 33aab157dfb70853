//! The text output of `topology`, `topology-tabulated` and `topology-tags`. Scripts parse this text, so it must match
//! orchestrator's format.

use std::collections::BTreeSet;

use baton_core::model::id::ServerAddr;

use super::{cluster::Cluster, fields::Instance, instance::instance, tags};

/// A replica has the status `lag` if its lag differs from its configured delay by more than this many seconds. Matches
/// orchestrator's `ReasonableMaintenanceReplicationLagSeconds`.
const LAG_MAX_S: u64 = 20;

/// Output format of the topology.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Layout {
    /// One line per server, with its state in brackets.
    Plain,
    /// One line per server, in aligned columns.
    Tabulated,
    /// The plain format, followed by each server's tags.
    Tags,
}

/// One server in the tree.
struct Node {
    depth: usize,
    instance: Instance,
    tags: Vec<String>,
}

/// Renders the topology of a cluster, without a trailing newline.
pub(super) fn text(cluster: &Cluster, layout: Layout) -> String {
    let nodes = nodes(cluster);
    match layout {
        Layout::Plain | Layout::Tags => plain(&nodes, layout == Layout::Tags),
        Layout::Tabulated => tabulated(&nodes),
    }
}

/// Lists every server once, each after its source. The primary's tree comes first, then the other trees by host and
/// port. Two co-primaries are both placed at depth 1, with no root above them.
fn nodes(cluster: &Cluster) -> Vec<Node> {
    let mut nodes = Vec::new();
    let mut visited = BTreeSet::new();
    let members = &cluster.picture.topology().members;
    let head = cluster.primary();
    let pair = head.and_then(|addr| cluster.picture.topology().co_primary(addr));
    let roots = members.iter().filter(|(_, member)| member.sources.is_empty()).map(|(addr, _)| addr);
    // A replication ring has no root, so any servers that remain come last.
    let heads = head.into_iter().chain(pair).chain(roots).chain(members.keys());
    for addr in heads {
        walk(cluster, addr, usize::from(pair.is_some()), &mut visited, &mut nodes);
    }
    nodes
}

fn walk(cluster: &Cluster, addr: &ServerAddr, depth: usize, visited: &mut BTreeSet<ServerAddr>, nodes: &mut Vec<Node>) {
    let Some(instance) = instance(cluster, addr).filter(|_| visited.insert(addr.clone())) else { return };
    nodes.push(Node { depth, instance, tags: tags::texts(cluster, addr) });
    let pair = cluster.picture.topology().co_primary(addr);
    for replica in cluster.picture.topology().replicas(addr).filter(|replica| Some(*replica) != pair) {
        walk(cluster, replica, depth.saturating_add(1), visited, nodes);
    }
}

impl Node {
    /// Returns the server's name, with the indentation and marker for its position in the tree.
    fn name(&self) -> String {
        let healthy =
            self.instance.replicates() && self.instance.check.is_last_check_valid && self.instance.recently_checked();
        let mark = match self.depth {
            0 => "",
            _ if healthy => "+ ",
            _ => "- ",
        };
        let identity = &self.instance.identity;
        let alias = Some(&identity.instance_alias).filter(|alias| !alias.is_empty());
        let alias = alias.map_or_else(String::new, |alias| format!(" ({alias})"));
        let indent = "  ".repeat(self.depth.saturating_sub(1));
        format!("{indent}{mark}{}:{}{alias}", identity.key.hostname, identity.key.port)
    }

    /// Returns the lag, status, version, `ro` or `rw`, and binary log format.
    fn state(&self) -> [String; 5] {
        let instance = &self.instance;
        let (valid, recent) = (instance.check.is_last_check_valid, instance.recently_checked());
        let stopped = instance.is_replica() && !instance.replicates();
        let replication = &instance.replication;
        let lag = match instance.lag_s() {
            _ if replication.is_detached => "detached".to_owned(),
            _ if !valid || !recent => "unknown".to_owned(),
            None if instance.is_replica() => "null".to_owned(),
            _ if stopped => "null".to_owned(),
            lag => format!("{}s", lag.unwrap_or_default()),
        };
        let status = match () {
            () if !valid => "invalid",
            () if !recent => "unchecked",
            () if stopped => "nonreplicating",
            () if replication.seconds_behind_master.int64.abs_diff(replication.sql_delay) > LAG_MAX_S => "lag",
            () => "ok",
        };
        let access = if instance.identity.read_only { "ro" } else { "rw" };
        [lag, status.to_owned(), instance.identity.version.clone(), access.to_owned(), instance.binlog().to_owned()]
    }
}

fn plain(nodes: &[Node], tags: bool) -> String {
    let names: Vec<_> = nodes.iter().map(Node::name).collect();
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or_default();
    let line = |(node, name): (&Node, &String)| {
        let state = node.state();
        let words: Vec<_> = state.iter().map(String::as_str).chain(node.instance.marks()).collect();
        let tags = if tags { format!(" [{}]", node.tags.join(",")) } else { String::new() };
        format!("{name:width$} [{}]{tags}", words.join(","))
    };
    nodes.iter().zip(&names).map(line).collect::<Vec<_>>().join("\n")
}

/// Renders the nodes in columns as wide as their widest cell. The lag is right-aligned and all other columns are
/// left-aligned.
fn tabulated(nodes: &[Node]) -> String {
    let row = |node: &Node| {
        let marks = node.instance.marks().join(",");
        [node.name()].into_iter().chain(node.state()).chain([marks]).collect::<Vec<_>>()
    };
    let rows: Vec<_> = nodes.iter().map(row).collect();
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    };
    let cell = |(column, cell): (usize, &String)| {
        let width = width(column);
        if column == 1 { format!("{cell:>width$}") } else { format!("{cell:width$}") }
    };
    let line = |row: &Vec<String>| row.iter().enumerate().map(cell).collect::<Vec<_>>().join("|");
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}
