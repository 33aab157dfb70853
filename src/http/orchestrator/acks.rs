//! Calls that acknowledge recoveries, which ends their cooldown, and calls that enable or disable automatic recovery
//! for all clusters.

use axum::{
    extract::{Path, State},
    response::Response,
    routing::get,
};
use serde::Serialize;
use serde_json::Value;

use super::{
    Answer, Parameters, Which, World,
    acts::requested_by,
    cluster::{self, Cluster, Key},
    done, names, recovery,
    table::Table,
};

pub(super) fn routes() -> Table {
    let by_hint = || get(|world, Path(hint): Path<String>, asked| of_cluster(world, asked, hint));
    let of_cluster = "Takes note of all recoveries of a cluster";
    Table::default()
        .wrapped::<u64>("/ack-recovery/{id}?comment", "Takes note of a recovery", get(by_id))
        .wrapped::<String>("/ack-recovery/uid/{uid}?comment", "Takes note of a recovery", get(by_uid))
        .wrapped::<String>("/ack-recovery/cluster/{hint}?comment", of_cluster, by_hint())
        .wrapped::<String>("/ack-recovery/cluster/alias/{hint}?comment", of_cluster, by_hint())
        .wrapped::<Key>(
            "/ack-recovery/instance/{host}/{port}?comment",
            "Takes note of the recoveries after failures of a server",
            get(of_server),
        )
        .wrapped::<String>("/ack-all-recoveries?comment", "Takes note of all recoveries", get(all))
        .wrapped::<String>(
            "/check-global-recoveries",
            "Whether Baton acts by itself",
            get(|State(world): State<World>| async move { told(world.acts()) }),
        )
        .wrapped::<String>("/enable-global-recoveries", "Lets Baton act by itself", get(|world| switch(world, true)))
        .wrapped::<String>(
            "/disable-global-recoveries",
            "Keeps Baton from acting by itself, for all clusters",
            get(|world| switch(world, false)),
        )
}

/// Reads the `comment` parameter, which orchestrator requires for acknowledging a recovery.
fn comment(asked: &Parameters) -> Result<String, &'static str> {
    let comment = asked.get("comment").map(|comment| comment.trim().to_owned());
    comment.filter(|comment| !comment.is_empty()).ok_or("No acknowledge comment given")
}

async fn of_cluster(State(world): State<World>, asked: Parameters, hint: String) -> Answer {
    let comment = comment(&asked)?;
    let cluster = names::exactly(&world, &hint).await?;
    world.acknowledge(&cluster.key, Box::new(|_| true), (requested_by(), comment)).await?;
    Ok(done("Acknowledged cluster recoveries", cluster.name()))
}

async fn of_server(State(world): State<World>, Path(server): Path<(String, String)>, asked: Parameters) -> Answer {
    let comment = comment(&asked)?;
    let clusters = world.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let key = Key::from(&addr);
    let lost = addr.to_string();
    let about = move |record: &_| recovery::lost(record).is_some_and(|server| server == lost);
    world.acknowledge(&cluster.key, Box::new(about), (requested_by(), comment)).await?;
    Ok(done("Acknowledged instance recoveries", key))
}

async fn by_id(State(world): State<World>, Path(id): Path<u64>, asked: Parameters) -> Answer {
    one(&world, &asked, id, || Box::new(move |record| recovery::id(record) == id)).await
}

async fn by_uid(State(world): State<World>, Path(uid): Path<String>, asked: Parameters) -> Answer {
    let wanted = uid.clone();
    one(&world, &asked, uid, move || {
        let wanted = wanted.clone();
        Box::new(move |record| recovery::uid(record) == wanted)
    })
    .await
}

/// Acknowledges the recovery that matches `which`.
async fn one(world: &World, asked: &Parameters, named: impl Serialize, which: impl Fn() -> Which + Send) -> Answer {
    let comment = comment(asked)?;
    let clusters = world.all().await;
    let has = |cluster: &&Cluster| cluster.records.iter().any(which());
    let cluster = clusters.iter().find(has).ok_or("there is no such recovery")?;
    world.acknowledge(&cluster.key, which(), (requested_by(), comment)).await?;
    Ok(done("Acknowledged recovery", named))
}

async fn all(State(world): State<World>, asked: Parameters) -> Answer {
    let comment = comment(&asked)?;
    for cluster in &world.complete().await? {
        world.acknowledge(&cluster.key, Box::new(|_| true), (requested_by(), comment.clone())).await?;
    }
    Ok(done("Acknowledged all recoveries", comment))
}

async fn switch(State(world): State<World>, acts: bool) -> Answer {
    world.let_act(acts).await?;
    Ok(told(acts))
}

fn told(acts: bool) -> Response {
    let word = if acts { "enabled" } else { "disabled" };
    done(format!("Global recoveries {word}"), Value::from(word))
}
