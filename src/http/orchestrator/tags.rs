//! Calls for server tags, which are stored in the cluster's `MysqlRegistration`.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};

use super::{
    Answer, Failure, Parameters, World,
    cluster::{self, Cluster, Key},
    done, holding, names,
    table::Table,
};
use crate::{
    api::{MysqlRegistrationSpec, mysql_registration::Tag},
    core::id::ServerAddr,
};

type Server = (String, String);
/// Function that finds a server and its cluster by the host and port in a request.
type Find = for<'a> fn(&'a [Cluster], &Server) -> Result<(&'a Cluster, ServerAddr), String>;

/// A tag selector: `name` or `name=value`. A leading `~` negates it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Meant {
    name: String,
    value: Option<String>,
    not: bool,
}

impl Meant {
    fn parse(text: &str) -> Result<Self, String> {
        let (not, text) = text.trim().strip_prefix('~').map_or((false, text.trim()), |rest| (true, rest));
        let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.to_owned())));
        if name.is_empty() || name.contains(['~', ',']) {
            return Err(format!("{text:?} is no tag: name or name=value"));
        }
        Ok(Self { name: name.to_owned(), value, not })
    }

    /// Parses a single tag. Negation with `~` is an error.
    fn single(text: Option<&String>) -> Result<Self, String> {
        let one = Self::parse(text.ok_or("tag is missing")?)?;
        if one.not { Err("~ is for tagged alone".to_owned()) } else { Ok(one) }
    }

    fn is(&self, tag: &Tag) -> bool {
        tag.name == self.name && self.value.as_ref().is_none_or(|value| *value == tag.value)
    }

    fn holds(&self, cluster: &Cluster, addr: &ServerAddr) -> bool {
        of(cluster, addr).iter().any(|tag| self.is(tag)) != self.not
    }
}

pub(super) fn routes() -> Table {
    type Named = Path<(String, String, String)>;
    type Valued = Path<(String, String, String, String)>;
    Table::default()
        .plain::<Vec<String>>("/tags/{host}/{port}", "The tags of a server", get(tags))
        .plain::<String>(
            "/tag-value/{host}/{port}?tag",
            "The value of a tag",
            get(|world, server: Path<Server>, Query(asked): Parameters| {
                value(world, server.0, asked.get("tag").cloned())
            }),
        )
        .plain::<String>(
            "/tag-value/{host}/{port}/{name}",
            "The value of a tag",
            get(|world, Path((host, port, name)): Named| value(world, (host, port), Some(name))),
        )
        .wrapped::<Key>(
            "/tag/{host}/{port}?tag",
            "Gives a server a tag",
            get(|world, server: Path<Server>, Query(asked): Parameters| {
                tag(world, server.0, asked.get("tag").cloned())
            }),
        )
        .wrapped::<Key>(
            "/tag/{host}/{port}/{name}/{value}",
            "Gives a server a tag",
            get(|world, Path((host, port, name, value)): Valued| {
                tag(world, (host, port), Some(format!("{name}={value}")))
            }),
        )
        .wrapped::<Vec<Key>>(
            "/untag/{host}/{port}?tag",
            "Takes a tag from a server",
            get(|world, server: Path<Server>, asked| untag(world, Some(server.0), asked)),
        )
        .wrapped::<Vec<Key>>(
            "/untag-all?tag",
            "Takes a tag from all servers",
            get(|world, asked| untag(world, None, asked)),
        )
        .plain::<Vec<Key>>(
            "/tagged?tag",
            "Servers that have all of some tags",
            get(|world, asked| tagged(world, None, asked)),
        )
        .plain::<Vec<Key>>(
            "/tagged/{host}/{port}?tag",
            "The same for one server",
            get(|world, server: Path<Server>, asked| tagged(world, Some(server.0), asked)),
        )
}

/// Returns the tags of a server, sorted by name.
fn of<'a>(cluster: &'a Cluster, addr: &ServerAddr) -> Vec<&'a Tag> {
    let server = addr.to_string();
    let mut tags: Vec<_> = cluster.registered.tags.iter().filter(|tag| tag.server == server).collect();
    tags.sort_by_key(|tag| &tag.name);
    tags
}

/// Returns the tags of a server, formatted as `name` or `name=value`.
pub(super) fn texts(cluster: &Cluster, addr: &ServerAddr) -> Vec<String> {
    let text = |tag: &Tag| if tag.value.is_empty() { tag.name.clone() } else { format!("{}={}", tag.name, tag.value) };
    of(cluster, addr).into_iter().map(text).collect()
}

async fn tags(State(world): State<World>, Path(server): Path<Server>) -> Answer {
    let clusters = world.all().await;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    Ok(Json(texts(cluster, &addr)).into_response())
}

async fn value(State(world): State<World>, server: Server, name: Option<String>) -> Answer {
    let wanted = Meant::single(name.as_ref())?;
    let clusters = world.all().await;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    let found = of(cluster, &addr).into_iter().find(|tag| tag.name == wanted.name);
    let found = found.ok_or_else(|| format!("tag {} not found for {addr}", wanted.name))?;
    Ok(Json(&found.value).into_response())
}

async fn tag(State(world): State<World>, server: Server, text: Option<String>) -> Answer {
    let Meant { name, value, .. } = Meant::single(text.as_ref())?;
    let clusters = world.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let tag = Tag { server: addr.to_string(), name, value: value.unwrap_or_default() };
    let change = move |registered: &mut MysqlRegistrationSpec| {
        registered.tags.retain(|old| (&old.server, &old.name) != (&tag.server, &tag.name));
        registered.tags.push(tag.clone());
        Ok(())
    };
    world.register(&cluster.key, Box::new(change)).await?;
    Ok(done(format!("{addr} is tagged"), Key::from(&addr)))
}

/// Returns the clusters to search, and the server's address if the call names a server.
async fn about(
    world: &World,
    server: Option<Server>,
    find: Find,
) -> Result<(Vec<Cluster>, Option<ServerAddr>), Failure> {
    let Some(server) = server else { return Ok((world.complete().await?, None)) };
    let clusters = holding(world, |clusters| find(clusters, &server).is_ok()).await?;
    let (_, addr) = find(&clusters, &server)?;
    Ok((clusters, Some(addr)))
}

/// Removes a tag from one server or from all servers, and responds with the servers that had it.
async fn untag(State(world): State<World>, server: Option<Server>, Query(asked): Parameters) -> Answer {
    let meant = Meant::single(asked.get("tag"))?;
    let (clusters, only) = about(&world, server, cluster::server).await?;
    let mut untagged = Vec::new();
    for cluster in &clusters {
        let concerns = |addr: &&ServerAddr| only.as_ref().is_none_or(|only| only == *addr);
        let found: Vec<_> =
            cluster.servers().filter(concerns).filter(|addr| meant.holds(cluster, addr)).cloned().collect();
        if found.is_empty() {
            continue;
        }
        untagged.extend(found.iter().map(Key::from));
        let (meant, servers) = (meant.clone(), found.iter().map(ToString::to_string).collect::<Vec<_>>());
        let change = move |registered: &mut MysqlRegistrationSpec| {
            registered.tags.retain(|tag| !(meant.is(tag) && servers.contains(&tag.server)));
            Ok(())
        };
        world.register(&cluster.key, Box::new(change)).await?;
    }
    Ok(done(format!("{} removed from {} servers", meant.name, untagged.len()), untagged))
}

/// Responds with the servers that match all of the listed tag selectors.
async fn tagged(State(world): State<World>, server: Option<Server>, Query(asked): Parameters) -> Answer {
    let meant =
        asked.get("tag").ok_or("tag is missing")?.split(',').map(Meant::parse).collect::<Result<Vec<_>, _>>()?;
    let (clusters, only) = about(&world, server, cluster::server_in_short).await?;
    let servers = clusters.iter().flat_map(|cluster| cluster.servers().map(move |addr| (cluster, addr)));
    let servers = servers.filter(|(_, addr)| only.as_ref().is_none_or(|only| only == *addr));
    let found = servers.filter(|(cluster, addr)| meant.iter().all(|one| one.holds(cluster, addr)));
    Ok(Json(found.map(|(_, addr)| Key::from(addr)).collect::<Vec<_>>()).into_response())
}
