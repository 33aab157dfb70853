//! The authenticated caller of the current request. Handlers use it to record who requested a change.

use std::{fmt, future::Future, net::IpAddr};

/// Maximum displayed length of a user name, in characters. The resource fields that record a requester hold 256
/// characters and must also fit the address.
const NAME_LEN_MAX: usize = 128;

/// Identity and permission of the client that sent a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// User name, or `None` if authentication is disabled.
    pub name: Option<String>,
    /// Client address. Behind a proxy, this is the proxy's address.
    pub from: IpAddr,
    /// Whether the caller has write permission.
    pub power: bool,
}

/// Formats the caller as resources record it, for example `ann at 192.0.2.7`.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name.as_deref().unwrap_or("anonymous");
        write!(f, "{name:.NAME_LEN_MAX$} at {}", self.from)
    }
}

tokio::task_local! {
    /// Caller of the request that this task handles.
    static CALLER: Caller;
}

/// Runs the future `response` with `caller` as the current caller.
pub(super) async fn scope<T>(caller: Caller, response: impl Future<Output = T>) -> T {
    CALLER.scope(caller, response).await
}

/// Returns the caller of the current request, or `None` if this task is not handling an HTTP request.
pub fn current() -> Option<Caller> {
    CALLER.try_with(Clone::clone).ok()
}
