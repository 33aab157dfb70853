//! Serves the fake clusters as the operator serves real ones: the page and the API behind the access check.

use std::{net::SocketAddr, sync::Arc};

use baton::http::{
    access::{
        Access, Method, WriteAccess,
        server::Server,
        tokens::{Holder, Reviews},
    },
    orchestrator, ui,
};
use futures::{FutureExt, future::BoxFuture};
use secrecy::{ExposeSecret, SecretString};
use tokio_util::sync::CancellationToken;

use crate::world::World;

/// Fake token review. The token `power` has write permission, and every other token is read-only.
struct Tokens;

impl Reviews for Tokens {
    fn review<'a>(&'a self, token: &'a SecretString) -> BoxFuture<'a, Result<Option<Holder>, String>> {
        let name = token.expose_secret();
        let holder = Holder { name: name.to_owned(), reads: true, changes: name == "power" };
        async { Ok(Some(holder)) }.boxed()
    }
}

/// Starts a server that runs until `stop` is canceled, and returns its address. The routes are also served under
/// `/baton`.
pub async fn serve(world: Arc<World>, address: &str, method: Method, stop: CancellationToken) -> SocketAddr {
    let server = Server::bind(address.parse().unwrap(), None).await.unwrap();
    let address = server.address().unwrap();
    let access = Access::new(method, WriteAccess::default(), Arc::new(Tokens)).unwrap();
    let pages = ui::router(world.clone(), stop.clone()).fallback_service(orchestrator::router(world));
    tokio::spawn(server.run(access, "baton", pages, stop));
    address
}
