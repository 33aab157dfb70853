//! `topology`: who replicates from whom, and how well at this moment.

use super::{Ended, Fault, Output, Session, live, logs::Operator, output, status::headline, table::table};
use crate::{
    api::MysqlCluster,
    core::live::{Live, Servers},
    words::tree::{self, Node},
};

/// What is asked for.
#[derive(Debug, Clone)]
pub struct Ask {
    /// The cluster.
    pub cluster: String,
    /// Where the operator runs.
    pub operator: Operator,
    /// How it is printed; `Wide`: with regions, aliases and environments.
    pub output: Output,
}

/// Draws the cluster. What changes all the time only the operator knows: without it the rest is drawn.
///
/// # Errors
/// [`Fault`].
pub async fn run(session: &mut Session, asked: &Ask) -> Result<Ended, Fault> {
    let cluster: MysqlCluster = session.access.reader(asked.output).get(&asked.cluster).await?;
    if let Some(text) = output::object(&cluster, asked.output)? {
        session.say(&text)?;
        return Ok(Ended::Done);
    }
    let about = format!("live/{}", cluster.metadata.uid.as_deref().unwrap_or_default());
    let told = live::ask::<Servers>(&session.access, &asked.operator, &cluster, &about).await;
    let told = told.and_then(|told| session.access.reader(asked.output).prepare(told));
    let live = told.as_ref().ok().map(|told| &told.what);
    session.say(&draw(&cluster, live, asked.output == Output::Wide))?;
    if let Err(error) = told {
        session.note(&format!("as the status has it, without lag and transactions: {error}"))?;
    }
    Ok(Ended::Done)
}

fn draw(cluster: &MysqlCluster, live: Option<&Servers>, wide: bool) -> String {
    let status = cluster.status.clone().unwrap_or_default();
    if status.servers.is_empty() {
        return headline(cluster);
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
            format!("{}{}", node.branch, server.address),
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
        row.push(tree::notes(&status, node));
        row
    };
    let rows: Vec<_> = tree::nodes(&status).iter().map(row).collect();
    format!("{}\n{}", headline(cluster), table(&heads, &rows))
}

/// What changes all the time; empty: it is not known now.
fn numbers(live: &Servers, address: &str) -> [String; 4] {
    let known = address.parse().ok().and_then(|addr| live.servers.get(&addr).cloned());
    let Live { lag_s, missing, errant, semi_sync } = known.unwrap_or_default();
    let count = |count: Option<u64>| count.map(|count| count.to_string()).unwrap_or_default();
    let lag = lag_s.map(|lag_s| format!("{lag_s}s")).unwrap_or_default();
    [lag, count(missing), count(errant), semi_sync.map(|acks| acks.to_string()).unwrap_or_default()]
}

#[cfg(test)]
mod tests;
