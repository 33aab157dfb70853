//! Authentication and authorization for the API and the web page, as one middleware in front of all routes. Handlers
//! can look up the authenticated caller. A request needs write permission unless it is known to be read-only.

mod browser;
pub mod caller;
mod connections;
mod credentials;
mod failures;
pub mod proxy;
mod refusal;
pub(super) mod rules;
pub mod server;
pub mod tls;
pub mod tokens;
mod users;

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, StatusCode, request::Parts},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use secrecy::SecretString;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit},
    time::timeout,
};

use self::{
    caller::Caller,
    credentials::Credentials,
    failures::{Failures, LoginKey, LoginQueues},
    proxy::Proxies,
    refusal::Refusal,
    server::Peer,
    tokens::{Reviews, Tokens},
    users::Users,
};

/// Limits the number of concurrent write requests, including those whose client has disconnected.
static CHANGES: Semaphore = Semaphore::const_new(64);

/// Maximum time that a request waits in the queue for its credentials to be verified.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum length of a user name, in bytes.
const NAME_LEN_MAX: usize = 512;
/// Wildcard that matches every user in a list of users.
const ALL_USERS: &str = "*";

/// Authentication method of the API and the web page.
#[derive(Debug, Clone)]
pub enum Method {
    /// No authentication. Every client has full access, so the server must listen on a loopback address.
    None,
    /// HTTP Basic authentication against this htpasswd file.
    Basic(PathBuf),
    /// A trusted proxy passes the user name in a header.
    Proxy(Proxies),
    /// A Kubernetes token. RBAC also determines the user's permissions.
    Token,
    /// A client certificate. The other methods also accept a client certificate as sufficient.
    Certificate,
}

/// Listener and access settings of the API.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Address to listen on.
    pub address: SocketAddr,
    /// Path prefix under which the API is also served. Empty for no prefix.
    pub prefix: String,
    /// Method by which API clients authenticate.
    pub method: Method,
    /// Users and groups with write permission.
    pub power: WriteAccess,
    /// TLS certificate files, or `None` for plain HTTP.
    pub tls: Option<tls::Files>,
    /// Format of timestamps in responses.
    pub timestamps: super::orchestrator::timestamps::Timestamps,
}

/// Users and groups with write permission. Users who authenticate with a Kubernetes token get their permissions from
/// RBAC instead.
#[derive(Debug, Clone, Default)]
pub struct WriteAccess {
    /// User names. `*` matches every user.
    pub users: Vec<String>,
    /// Groups whose members have write permission.
    pub groups: Vec<String>,
}

impl WriteAccess {
    fn includes(&self, user: &str, groups: &[String]) -> bool {
        self.users.iter().any(|one| one == user || one == ALL_USERS)
            || groups.iter().any(|one| self.groups.contains(one))
    }
}

/// State of the middleware that authenticates and authorizes each request.
#[derive(derive_more::Debug)]
pub struct Access {
    #[debug(skip)]
    authenticator: Authenticator,
    power: WriteAccess,
    #[debug(skip)]
    failures: Failures,
    #[debug(skip)]
    queues: LoginQueues,
}

/// An initialized authentication [`Method`], with its runtime state.
enum Authenticator {
    None,
    Basic(Users),
    Proxy(Proxies),
    Token(Tokens),
    Certificate,
}

/// The refusal of a request that may come from DNS rebinding.
const FOREIGN_HOST: &str = "authentication is disabled, so the Host header must be localhost or a loopback address";

/// Middleware for a loopback port without authentication. It refuses the same requests as the API without authentication.
pub async fn local_clients_only(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let foreign_host = (!browser::host_is_loopback(headers)).then_some(FOREIGN_HOST);
    match browser::refusal(headers, !request.method().is_safe()).or(foreign_host) {
        Some(why) => (StatusCode::FORBIDDEN, format!("{why}\n")).into_response(),
        None => next.run(request).await,
    }
}

impl Access {
    /// Creates the access check for the authentication method `method`.
    ///
    /// # Errors
    /// Returns a message if the password file cannot be read or contains an unusable hash.
    pub fn new(method: Method, power: WriteAccess, reviews: Arc<dyn Reviews>) -> Result<Self, String> {
        let authenticator = match method {
            Method::None => Authenticator::None,
            Method::Basic(file) => Authenticator::Basic(Users::new(file)?),
            Method::Proxy(proxies) => Authenticator::Proxy(proxies),
            Method::Token => Authenticator::Token(Tokens::new(reviews)),
            Method::Certificate => Authenticator::Certificate,
        };
        Ok(Self { authenticator, power, failures: Failures::default(), queues: LoginQueues::default() })
    }

    /// Wraps `router` in the access check, which also covers requests that match no route.
    fn guard(self, router: Router) -> Router {
        Router::new().fallback_service(router).layer(middleware::from_fn_with_state(Arc::new(self), admit))
    }

    async fn authorize(&self, parts: &Parts, changes: bool) -> Result<Caller, Refusal> {
        if let Some(why) = browser::refusal(&parts.headers, changes) {
            return Err(Refusal::Forbidden(why.to_owned()));
        }
        let peer =
            parts.extensions.get::<Peer>().ok_or(Refusal::Unavailable("failed to determine the client address"))?;
        let caller = self.identify(peer, &parts.headers).await?;
        if changes && !caller.power {
            let name = caller.name.unwrap_or_default();
            return Err(Refusal::Forbidden(format!(
                "user {name} has read-only access, and this request requires write permission"
            )));
        }
        Ok(caller)
    }

    async fn identify(&self, peer: &Peer, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let from = peer.address.ip();
        if let Authenticator::Proxy(proxies) = &self.authenticator
            && proxies.include(peer)
        {
            let identity = proxies.identity(headers);
            let (name, groups) = identity.ok_or_else(|| {
                Refusal::Forbidden(
                    "the proxy must send exactly one user header (--api-user-header) and at most one groups header"
                        .to_owned(),
                )
            })?;
            return self.named(from, name, &groups);
        }
        if let Some(name) = &peer.certificate {
            return self.named(from, name.clone(), &[]);
        }
        match &self.authenticator {
            Authenticator::None if browser::host_is_loopback(headers) => Ok(Caller { name: None, from, power: true }),
            Authenticator::None => Err(Refusal::Forbidden(FOREIGN_HOST.to_owned())),
            Authenticator::Basic(users) => match Credentials::with(headers) {
                Credentials::Password(name, password) => self.by_password(users, from, name, password).await,
                Credentials::Token(_) | Credentials::Nothing => {
                    Err(Refusal::Unauthenticated("authentication required: send a user name and password"))
                }
            },
            Authenticator::Token(tokens) => match Credentials::with(headers).token() {
                Some(token) => self.by_token(tokens, from, &token).await,
                None => Err(Refusal::Unauthenticated(
                    "authentication required: send a Kubernetes token as a bearer token or as the password",
                )),
            },
            Authenticator::Proxy(_) => Err(Refusal::Forbidden(
                "the request did not come from a trusted proxy (--api-proxies); connect through the proxy".to_owned(),
            )),
            Authenticator::Certificate => {
                Err(Refusal::Forbidden("authentication required: present a TLS client certificate".to_owned()))
            }
        }
    }

    /// Validates the name of an authenticated user and determines whether the user has write permission.
    fn named(&self, from: IpAddr, name: String, groups: &[String]) -> Result<Caller, Refusal> {
        if name.is_empty() || name.len() > NAME_LEN_MAX || name.contains(char::is_control) {
            return Err(Refusal::Forbidden(
                "the user name is empty, too long or contains control characters".to_owned(),
            ));
        }
        Ok(Caller { power: self.power.includes(&name, groups), name: Some(name), from })
    }

    fn check_rate_limit(&self, key: &LoginKey) -> Result<(), Refusal> {
        self.failures.wait(key).map_or(Ok(()), |left| Err(Refusal::RateLimited(left)))
    }

    /// Waits for a permit to verify credentials, then counts the login attempt. The rate limit is checked again after
    /// the wait, because other attempts for the same user and address may have reached it in the meantime.
    async fn attempt(
        &self,
        key: &LoginKey,
        permit: impl Future<Output = Option<OwnedSemaphorePermit>>,
    ) -> Result<OwnedSemaphorePermit, Refusal> {
        let permit = async {
            let queue = self.queues.of(key);
            let _first = queue.acquire().await.ok()?;
            permit.await
        };
        let permit = timeout(QUEUE_TIMEOUT, permit)
            .await
            .ok()
            .flatten()
            .ok_or(Refusal::Unavailable("too many concurrent logins; try again"))?;
        self.check_rate_limit(key)?;
        self.failures.count(key);
        Ok(permit)
    }

    async fn by_password(
        &self,
        users: &Users,
        from: IpAddr,
        name: String,
        password: SecretString,
    ) -> Result<Caller, Refusal> {
        const WRONG: Refusal = Refusal::Unauthenticated("incorrect user name or password");
        if name.len() > NAME_LEN_MAX {
            return Err(WRONG);
        }
        let key = LoginKey::new(from, &name);
        self.check_rate_limit(&key)?;
        let unread = |error: std::io::Error| {
            tracing::error!(%error, "failed to read the API password file; users cannot log in");
            Refusal::Unavailable("failed to read the password file (--api-users); see the operator's log")
        };
        if !users.is_cached(&name, &password).await.map_err(unread)? {
            let permit = self.attempt(&key, users.permit()).await?;
            if !users.verify(&name, password, permit).await.map_err(unread)? {
                tracing::warn!(%from, "API login failed: incorrect user name or password");
                return Err(WRONG);
            }
            self.failures.uncount(&key);
        }
        self.named(from, name, &[])
    }

    async fn by_token(&self, tokens: &Tokens, from: IpAddr, token: &SecretString) -> Result<Caller, Refusal> {
        let key = LoginKey::new(from, &tokens::digest(token));
        self.check_rate_limit(&key)?;
        let holder = match tokens.cached(token) {
            Some(holder) => holder,
            None => {
                let permit = self.attempt(&key, tokens.permit()).await?;
                let response = tokens.review(token, permit).await;
                let response = response.map_err(|error| {
                    self.failures.uncount(&key);
                    tracing::warn!(%error, "failed to review an API token with the Kubernetes API server");
                    Refusal::Unavailable("failed to verify the token with the Kubernetes API server; try again")
                });
                let Some(holder) = response? else {
                    tracing::warn!(%from, "API login failed: invalid token");
                    return Err(Refusal::Unauthenticated("the token is not valid"));
                };
                self.failures.uncount(&key);
                holder
            }
        };
        if !holder.reads {
            return Err(Refusal::Forbidden(format!(
                "user {} needs RBAC permission to get mysqlclusters in every namespace that this operator manages",
                holder.name
            )));
        }
        Ok(Caller { name: Some(holder.name), from, power: holder.changes })
    }
}

/// Middleware that passes an authorized request to its handler and responds to any other with the reason for the
/// refusal.
async fn admit(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let changes = rules::is_write(&parts.method, parts.uri.path());
    let response = match access.authorize(&parts, changes).await {
        Ok(caller) if changes => match CHANGES.try_acquire() {
            Ok(permit) => {
                log_write_request(&parts, &caller);
                run_to_completion(permit, caller::scope(caller, next.run(Request::from_parts(parts, body)))).await
            }
            Err(_) => Refusal::Unavailable("too many concurrent write requests; try again").into_response(),
        },
        Ok(caller) => caller::scope(caller, next.run(Request::from_parts(parts, body))).await,
        Err(refusal) => refusal.into_response(),
    };
    browser::harden(response)
}

/// Runs the handler of a write request in its own task, so that it completes even if the client disconnects. A change
/// and its audit entry are two separate writes, and canceling the handler could leave only one of them.
async fn run_to_completion(
    permit: SemaphorePermit<'static>,
    response: impl Future<Output = Response> + Send + 'static,
) -> Response {
    let response = async move {
        let response = response.await;
        drop(permit);
        response
    };
    let response = tokio::spawn(response).await;
    response.unwrap_or_else(|_| {
        Refusal::Unavailable(
            "internal error in the operator; the request may have been partly applied, so check before you retry",
        )
        .into_response()
    })
}

/// Logs the user, address and path of a write request for the audit trail.
fn log_write_request(parts: &Parts, caller: &Caller) {
    let user = caller.name.as_deref().unwrap_or("anonymous");
    let from = parts.extensions.get::<Peer>().map(|peer| peer.address.to_string()).unwrap_or_default();
    let call = parts.uri.path();
    tracing::info!(target: "baton::audit", user, verified = caller.name.is_some(), from, call, "received an API write request");
}

#[cfg(test)]
mod tests;
