//! `kubectl baton topology`: shows the replication tree, with live lag and transaction counts.

use baton_api::v1alpha1::MysqlCluster;
use baton_client::render::{
    pods::PodNames,
    tree::{self, Node},
};
use baton_core::report::live::{Live, Servers};

use super::{
    CommandOutcome, Output, PluginError, Session, live, logs::Operator, output, status::headline, table::table,
};

/// Arguments of `topology`.
#[derive(Debug, Clone)]
pub struct TopologyArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Location of the operator's pods.
    pub operator: Operator,
    /// Output format. `Wide` adds each server's region, alias and environment.
    pub output: Output,
}

/// Prints the replication tree. The live columns come from the operator, and are omitted with a warning if it cannot be
/// queried.
///
/// # Errors
/// [`PluginError`] if the cluster cannot be read or the output cannot be written.
pub async fn run(session: &mut Session, args: &TopologyArgs) -> Result<CommandOutcome, PluginError> {
    let stored = session.access.stored::<MysqlCluster>(&args.cluster).await?;
    if let Some(text) = output::object(&output::cluster(&stored, args.output), args.output)? {
        session.print(&text)?;
        return Ok(CommandOutcome::Done);
    }
    let cluster: MysqlCluster = session.access.reader(args.output).parse(&stored)?;
    let path = format!("live/{}", cluster.metadata.uid.as_deref().unwrap_or_default());
    let response = live::query::<Servers>(&session.access, &args.operator, &cluster, &path).await;
    let response = response.and_then(|response| session.access.reader(args.output).prepare(response));
    let live = response.as_ref().ok().map(|response| &response.what);
    let pods = session.access.pod_names(&cluster).await;
    session.print(&draw(&cluster, &pods, live, args.output == Output::Wide))?;
    if let Err(error) = response {
        session.note(&format!("lag and transaction counts are omitted: {error}"))?;
    }
    Ok(CommandOutcome::Done)
}

fn draw(cluster: &MysqlCluster, pods: &PodNames, live: Option<&Servers>, wide: bool) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    if status.servers.is_empty() {
        return headline(cluster, pods);
    }
    let mut heads = vec!["SERVER", "ROLE", "VERSION", "ZONE", "PROMOTION", "STATE"];
    if live.is_some() {
        heads.extend(["LAG", "MISSING", "ERRANT", "SEMI-SYNC"]);
    }
    if wide {
        heads.extend(["REGION", "ALIAS", "ENVIRONMENT"]);
    }
    heads.push("NOTES");
    let row = |node: &Node<'_>| {
        let server = node.server;
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let mut row = vec![
            format!("{}{}", node.branch, pods.label(&server.address)),
            server.role.clone(),
            text(&server.version),
            text(&server.zone),
            text(&server.promotion),
            server.state.clone(),
        ];
        if let Some(live) = live {
            row.extend(numbers(live, &server.address));
        }
        if wide {
            row.extend([text(&server.region), text(&server.alias), text(&server.environment)]);
        }
        row.push(pods.in_text(tree::notes(&status, node)));
        row
    };
    let rows: Vec<_> = tree::nodes(&status).iter().map(row).collect();
    format!("{}\n{}", headline(cluster, pods), table(&heads, &rows))
}

/// Returns a server's LAG, MISSING, ERRANT and SEMI-SYNC cells. A cell is empty if its value is unknown.
fn numbers(live: &Servers, address: &str) -> [String; 4] {
    let known = address.parse().ok().and_then(|addr| live.servers.get(&addr).cloned());
    let Live { lag_s, missing, errant, semi_sync } = known.unwrap_or_default();
    let count = |count: Option<u64>| count.map(|count| count.to_string()).unwrap_or_default();
    let lag = lag_s.map(|lag_s| format!("{lag_s}s")).unwrap_or_default();
    [lag, count(missing), count(errant), semi_sync.map(|acks| acks.to_string()).unwrap_or_default()]
}

#[cfg(test)]
mod tests;
