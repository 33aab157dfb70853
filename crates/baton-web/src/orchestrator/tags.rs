//! Calls for server tags, which are stored in the cluster's `MysqlRegistration`.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};
use baton_api::v1alpha1::{MysqlRegistrationSpec, mysql_registration::Tag};
use baton_core::model::id::ServerAddr;

use super::{
    ApiError, ApiResult, Backend, Parameters,
    cluster::{self, Cluster, Key},
    clusters_containing, names, success,
    table::Table,
};

type Server = (String, String);
/// Function that finds a server and its cluster by the host and port in a request.
type Find = for<'a> fn(&'a [Cluster], &Server) -> Result<(&'a Cluster, ServerAddr), String>;

/// A tag selector: `name` or `name=value`. A leading `~` negates it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Selector {
    name: String,
    value: Option<String>,
    negated: bool,
}

impl Selector {
    fn parse(text: &str) -> Result<Self, String> {
        let (negated, text) = text.trim().strip_prefix('~').map_or((false, text.trim()), |rest| (true, rest));
        let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value.to_owned())));
        if name.is_empty() || name.contains(['~', ',']) {
            return Err(format!("invalid tag {text:?}; expected name or name=value"));
        }
        Ok(Self { name: name.to_owned(), value, negated })
    }

    /// Parses a single tag. Negation with `~` is an error.
    fn single(text: Option<&String>) -> Result<Self, String> {
        let one = Self::parse(text.ok_or("the tag parameter is required")?)?;
        if one.negated { Err("only the tagged call accepts ~ before a tag".to_owned()) } else { Ok(one) }
    }

    fn matches(&self, tag: &Tag) -> bool {
        tag.name == self.name && self.value.as_ref().is_none_or(|value| *value == tag.value)
    }

    fn selects(&self, cluster: &Cluster, addr: &ServerAddr) -> bool {
        tags_of(cluster, addr).iter().any(|tag| self.matches(tag)) != self.negated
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
            get(|backend, server: Path<Server>, Query(params): Parameters| {
                value(backend, server.0, params.get("tag").cloned())
            }),
        )
        .plain::<String>(
            "/tag-value/{host}/{port}/{name}",
            "The value of a tag",
            get(|backend, Path((host, port, name)): Named| value(backend, (host, port), Some(name))),
        )
        .wrapped::<Key>(
            "/tag/{host}/{port}?tag",
            "Sets a tag on a server",
            get(|backend, server: Path<Server>, Query(params): Parameters| {
                tag(backend, server.0, params.get("tag").cloned())
            }),
        )
        .wrapped::<Key>(
            "/tag/{host}/{port}/{name}/{value}",
            "Sets a tag on a server",
            get(|backend, Path((host, port, name, value)): Valued| {
                tag(backend, (host, port), Some(format!("{name}={value}")))
            }),
        )
        .wrapped::<Vec<Key>>(
            "/untag/{host}/{port}?tag",
            "Removes a tag from a server",
            get(|backend, server: Path<Server>, params| untag(backend, Some(server.0), params)),
        )
        .wrapped::<Vec<Key>>(
            "/untag-all?tag",
            "Removes a tag from all servers",
            get(|backend, params| untag(backend, None, params)),
        )
        .plain::<Vec<Key>>(
            "/tagged?tag",
            "Servers that match all of the given tags",
            get(|backend, params| tagged(backend, None, params)),
        )
        .plain::<Vec<Key>>(
            "/tagged/{host}/{port}?tag",
            "The server, if it matches all of the given tags",
            get(|backend, server: Path<Server>, params| tagged(backend, Some(server.0), params)),
        )
}

/// Returns the tags of a server, sorted by name.
fn tags_of<'a>(cluster: &'a Cluster, addr: &ServerAddr) -> Vec<&'a Tag> {
    let server = addr.to_string();
    let mut tags: Vec<_> = cluster.registered.tags.iter().filter(|tag| tag.server == server).collect();
    tags.sort_by_key(|tag| &tag.name);
    tags
}

/// Returns the tags of a server, formatted as `name` or `name=value`.
pub(super) fn texts(cluster: &Cluster, addr: &ServerAddr) -> Vec<String> {
    let text = |tag: &Tag| if tag.value.is_empty() { tag.name.clone() } else { format!("{}={}", tag.name, tag.value) };
    tags_of(cluster, addr).into_iter().map(text).collect()
}

async fn tags(State(backend): State<Backend>, Path(server): Path<Server>) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    Ok(Json(texts(cluster, &addr)).into_response())
}

async fn value(State(backend): State<Backend>, server: Server, name: Option<String>) -> ApiResult {
    let wanted = Selector::single(name.as_ref())?;
    let clusters = backend.all().await;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let found = tags_of(cluster, &addr).into_iter().find(|tag| tag.name == wanted.name);
    let found = found.ok_or_else(|| format!("tag {} not found for {addr}", wanted.name))?;
    Ok(Json(&found.value).into_response())
}

async fn tag(State(backend): State<Backend>, server: Server, text: Option<String>) -> ApiResult {
    let Selector { name, value, .. } = Selector::single(text.as_ref())?;
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let tag = Tag { server: addr.to_string(), name, value: value.unwrap_or_default() };
    let change = move |registered: &mut MysqlRegistrationSpec| {
        registered.tags.retain(|old| (&old.server, &old.name) != (&tag.server, &tag.name));
        registered.tags.push(tag.clone());
        Ok(())
    };
    backend.register(&cluster.key, Box::new(change)).await?;
    Ok(success(format!("Tagged {addr}"), Key::from(&addr)))
}

/// Returns the clusters to search, and the server's address if the call names a server.
async fn search_scope(
    backend: &Backend,
    server: Option<Server>,
    find: Find,
) -> Result<(Vec<Cluster>, Option<ServerAddr>), ApiError> {
    let Some(server) = server else { return Ok((backend.complete().await?, None)) };
    let clusters = clusters_containing(backend, |clusters| find(clusters, &server).is_ok()).await?;
    let (_, addr) = find(&clusters, &server)?;
    Ok((clusters, Some(addr)))
}

/// Removes a tag from one server or from all servers, and responds with the servers that had it.
async fn untag(State(backend): State<Backend>, server: Option<Server>, Query(params): Parameters) -> ApiResult {
    let selector = Selector::single(params.get("tag"))?;
    let (clusters, only) = search_scope(&backend, server, cluster::server).await?;
    let mut untagged = Vec::new();
    for cluster in &clusters {
        let concerns = |addr: &&ServerAddr| only.as_ref().is_none_or(|only| only == *addr);
        let found: Vec<_> =
            cluster.servers().filter(concerns).filter(|addr| selector.selects(cluster, addr)).cloned().collect();
        if found.is_empty() {
            continue;
        }
        untagged.extend(found.iter().map(Key::from));
        let (selector, servers) = (selector.clone(), found.iter().map(ToString::to_string).collect::<Vec<_>>());
        let change = move |registered: &mut MysqlRegistrationSpec| {
            registered.tags.retain(|tag| !(selector.matches(tag) && servers.contains(&tag.server)));
            Ok(())
        };
        backend.register(&cluster.key, Box::new(change)).await?;
    }
    Ok(success(format!("{} removed from {} servers", selector.name, untagged.len()), untagged))
}

/// Responds with the servers that match all of the listed tag selectors.
async fn tagged(State(backend): State<Backend>, server: Option<Server>, Query(params): Parameters) -> ApiResult {
    let selector = params
        .get("tag")
        .ok_or("the tag parameter is required")?
        .split(',')
        .map(Selector::parse)
        .collect::<Result<Vec<_>, _>>()?;
    let (clusters, only) = search_scope(&backend, server, cluster::server_by_prefix).await?;
    let servers = clusters.iter().flat_map(|cluster| cluster.servers().map(move |addr| (cluster, addr)));
    let servers = servers.filter(|(_, addr)| only.as_ref().is_none_or(|only| only == *addr));
    let found = servers.filter(|(cluster, addr)| selector.iter().all(|one| one.selects(cluster, addr)));
    Ok(Json(found.map(|(_, addr)| Key::from(addr)).collect::<Vec<_>>()).into_response())
}
