//! Lays out a cluster's replication topology as a tree.

use std::collections::BTreeSet;

use baton_api::v1alpha1::{MysqlClusterStatus, mysql_cluster::ServerStatus};
use baton_core::model::topology::Role;

use super::cluster;

/// A server and its position in the tree.
#[derive(Debug)]
pub struct Node<'a> {
    /// Line-drawing prefix of the server's row, such as `└─ `.
    pub branch: String,
    /// Number of ancestors in the tree.
    pub depth: usize,
    /// Status of the server.
    pub server: &'a ServerStatus,
    /// Source of a root node, which the tree cannot show as its parent. The source is part of a replication ring or is
    /// not a known server.
    pub also: Option<&'a str>,
}

/// Returns all servers in depth-first order, each below its source, starting with the primary.
pub fn nodes(status: &MysqlClusterStatus) -> Vec<Node<'_>> {
    let mut tree = Tree { status, drawn: BTreeSet::new(), nodes: Vec::new() };
    let servers = &status.servers;
    let primary = servers.iter().filter(|server| Some(&server.address) == status.primary.as_ref());
    let known = |source: &String| servers.iter().any(|server| server.address == *source);
    let tops = servers.iter().filter(|server| !server.source.as_ref().is_some_and(known));
    // Any server that is still undrawn after the primary and the other roots is in or below a replication ring that
    // excludes the primary.
    for top in primary.chain(tops).chain(servers) {
        if !tree.drawn.contains(top.address.as_str()) {
            tree.add(top, (String::new(), 0), "", top.source.as_deref());
        }
    }
    tree.nodes
}

/// Returns the notes for a server: its source unless the tree shows it, its quarantine, and its problems.
pub fn notes(status: &MysqlClusterStatus, node: &Node<'_>) -> String {
    let alone = node.server.source.is_none() && cluster::role(node.server) != Role::Primary;
    let from = match node.also {
        Some(source) => Some(format!("replicates from {source}")),
        None => (alone && node.branch.is_empty()).then(|| "no replication source".to_owned()),
    };
    let quarantine = status.quarantined.iter().filter(|one| one.address == node.server.address);
    let quarantine = quarantine.map(|one| format!("quarantined with {}", cluster::errant_summary(one)));
    let problems = Some(cluster::problems(status, node.server)).filter(|problems| !problems.is_empty());
    from.into_iter().chain(quarantine).chain(problems).collect::<Vec<_>>().join("; ")
}

struct Tree<'a> {
    status: &'a MysqlClusterStatus,
    drawn: BTreeSet<&'a str>,
    nodes: Vec<Node<'a>>,
}

impl<'a> Tree<'a> {
    /// Adds `server` with the prefix `branch`, then recursively adds its replicas, whose prefixes start with `below`.
    fn add(&mut self, server: &'a ServerStatus, (branch, depth): (String, usize), below: &str, also: Option<&'a str>) {
        self.drawn.insert(&server.address);
        self.nodes.push(Node { branch, depth, server, also });
        let follows = |other: &&ServerStatus| other.source.as_ref() == Some(&server.address);
        let replicas: Vec<_> = self.status.servers.iter().filter(follows).collect();
        let replicas: Vec<_> = replicas.into_iter().filter(|one| !self.drawn.contains(one.address.as_str())).collect();
        for (index, replica) in replicas.iter().enumerate() {
            let (here, next) = if index + 1 == replicas.len() { ("└─ ", "   ") } else { ("├─ ", "│  ") };
            self.add(replica, (format!("{below}{here}"), depth + 1), &format!("{below}{next}"), None);
        }
    }
}
