//! Who may use what is served over HTTP: one door before all of it. Whoever passes is known to those behind it, and what is
//! not known to read alone takes the power to change something.

mod browser;
pub mod caller;
mod connections;
mod failures;
mod given;
pub mod proxy;
mod refusal;
pub(super) mod rules;
pub mod server;
pub mod tls;
pub mod tokens;
mod users;

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderMap, request::Parts},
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
    failures::{Claim, Failures, Lines},
    given::Given,
    proxy::Proxies,
    refusal::Refusal,
    server::Peer,
    tokens::{Reviews, Tokens},
    users::Users,
};

/// Changes that are under way, also for callers who have left.
static CHANGES: Semaphore = Semaphore::const_new(64);

/// Longest wait for one's turn to be looked at.
const TURN: Duration = Duration::from_secs(5);
/// Longest name of a user, in bytes.
const NAME_LEN_MAX: usize = 512;
/// In a list of users: all of them.
const EVERYBODY: &str = "*";

/// How users are known.
#[derive(Debug, Clone)]
pub enum Method {
    /// They are not: whoever reaches the address may do everything, so it has to be a loopback address.
    None,
    /// By name and password, as this file has them.
    Basic(PathBuf),
    /// A proxy tells.
    Proxy(Proxies),
    /// By a token of Kubernetes, which tells what they may do, too.
    Token,
    /// By a client certificate; one is enough with the other methods, too.
    Certificate,
}

/// How the API is served, and to whom.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Where.
    pub address: SocketAddr,
    /// Below which path, too; empty: below none.
    pub prefix: String,
    /// How users are known.
    pub method: Method,
    /// Who may change something.
    pub power: Power,
    /// Certificates; `None`: without TLS.
    pub tls: Option<tls::Files>,
    /// Format of timestamps in responses.
    pub timestamps: super::orchestrator::timestamps::Timestamps,
}

/// Who may change something, besides whom Kubernetes lets.
#[derive(Debug, Clone, Default)]
pub struct Power {
    /// These users; `*`: all.
    pub users: Vec<String>,
    /// Users of these groups.
    pub groups: Vec<String>,
}

impl Power {
    fn includes(&self, user: &str, groups: &[String]) -> bool {
        self.users.iter().any(|one| one == user || one == EVERYBODY)
            || groups.iter().any(|one| self.groups.contains(one))
    }
}

/// The door.
pub struct Access {
    way: Way,
    power: Power,
    failures: Failures,
    lines: Lines,
}

impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("power", &self.power).finish_non_exhaustive()
    }
}

/// A [`Method`], ready for use.
enum Way {
    None,
    Basic(Users),
    Proxy(Proxies),
    Token(Tokens),
    Certificate,
}

impl Access {
    /// A door for who is known by `method`.
    ///
    /// # Errors
    /// The users cannot be read; as a sentence.
    pub fn new(method: Method, power: Power, reviews: Arc<dyn Reviews>) -> Result<Self, String> {
        let way = match method {
            Method::None => Way::None,
            Method::Basic(file) => Way::Basic(Users::new(file)?),
            Method::Proxy(proxies) => Way::Proxy(proxies),
            Method::Token => Way::Token(Tokens::new(reviews)),
            Method::Certificate => Way::Certificate,
        };
        Ok(Self { way, power, failures: Failures::default(), lines: Lines::default() })
    }

    /// `router` behind this door: every route, and what is none.
    fn guard(self, router: Router) -> Router {
        Router::new().fallback_service(router).layer(middleware::from_fn_with_state(Arc::new(self), admit))
    }

    async fn judge(&self, parts: &Parts, changes: bool) -> Result<Caller, Refusal> {
        if let Some(why) = browser::refusal(&parts.headers, changes) {
            return Err(Refusal::Forbidden(why.to_owned()));
        }
        let peer = parts.extensions.get::<Peer>().ok_or(Refusal::Busy("nobody can tell who asks"))?;
        let caller = self.identify(peer, &parts.headers).await?;
        if changes && !caller.power {
            let name = caller.name.unwrap_or_default();
            return Err(Refusal::Forbidden(format!("{name} may only read, and this may change something")));
        }
        Ok(caller)
    }

    async fn identify(&self, peer: &Peer, headers: &HeaderMap) -> Result<Caller, Refusal> {
        let from = peer.address.ip();
        if let Way::Proxy(proxies) = &self.way
            && proxies.include(peer)
        {
            let told = proxies.told(headers);
            let (name, groups) =
                told.ok_or_else(|| Refusal::Forbidden("the proxy does not tell who asks".to_owned()))?;
            return self.named(from, name, &groups);
        }
        if let Some(name) = &peer.certificate {
            return self.named(from, name.clone(), &[]);
        }
        match &self.way {
            Way::None if browser::asks_this_machine(headers) => Ok(Caller { name: None, from, power: true }),
            Way::None => {
                Err(Refusal::Forbidden("without users only localhost and loopback addresses are answered".to_owned()))
            }
            Way::Basic(users) => match Given::with(headers) {
                Given::Password(name, password) => self.by_password(users, from, name, password).await,
                Given::Token(_) | Given::Nothing => Err(Refusal::Unknown("a user and a password are wanted")),
            },
            Way::Token(tokens) => match Given::with(headers).token() {
                Some(token) => self.by_token(tokens, from, &token).await,
                None => Err(Refusal::Unknown("a token of Kubernetes is wanted, as a bearer or as a password")),
            },
            Way::Proxy(_) => Err(Refusal::Forbidden("ask through the proxy, which tells who you are".to_owned())),
            Way::Certificate => Err(Refusal::Forbidden("a client certificate is wanted".to_owned())),
        }
    }

    /// Somebody who is known by name.
    fn named(&self, from: IpAddr, name: String, groups: &[String]) -> Result<Caller, Refusal> {
        if name.is_empty() || name.len() > NAME_LEN_MAX || name.contains(char::is_control) {
            return Err(Refusal::Forbidden("this is no name of a user".to_owned()));
        }
        Ok(Caller { power: self.power.includes(&name, groups), name: Some(name), from })
    }

    fn may_try(&self, claim: &Claim) -> Result<(), Refusal> {
        self.failures.wait(claim).map_or(Ok(()), |left| Err(Refusal::Wait(left)))
    }

    /// Counts an attempt, once it is its turn; others may have tried the same until then.
    async fn attempt(
        &self,
        claim: &Claim,
        turn: impl Future<Output = Option<OwnedSemaphorePermit>>,
    ) -> Result<OwnedSemaphorePermit, Refusal> {
        let turn = async {
            let line = self.lines.of(claim);
            let _first = line.acquire().await.ok()?;
            turn.await
        };
        let turn = timeout(TURN, turn).await.ok().flatten().ok_or(Refusal::Busy("too many ask at once"))?;
        self.may_try(claim)?;
        self.failures.count(claim);
        Ok(turn)
    }

    async fn by_password(
        &self,
        users: &Users,
        from: IpAddr,
        name: String,
        password: SecretString,
    ) -> Result<Caller, Refusal> {
        const WRONG: Refusal = Refusal::Unknown("the user or the password is wrong");
        if name.len() > NAME_LEN_MAX {
            return Err(WRONG);
        }
        let claim = Claim::new(from, &name);
        self.may_try(&claim)?;
        let unread = |error: std::io::Error| {
            tracing::error!("users of the API cannot log in: {error}");
            Refusal::Busy("the users cannot be read")
        };
        if !users.remembers(&name, &password).await.map_err(unread)? {
            let turn = self.attempt(&claim, users.turn()).await?;
            if !users.prove(&name, password, turn).await.map_err(unread)? {
                tracing::warn!(%from, "somebody at {from} gave a wrong user or password for the API");
                return Err(WRONG);
            }
            self.failures.forgive(&claim);
        }
        self.named(from, name, &[])
    }

    async fn by_token(&self, tokens: &Tokens, from: IpAddr, token: &SecretString) -> Result<Caller, Refusal> {
        let claim = Claim::new(from, &tokens::digest(token));
        self.may_try(&claim)?;
        let holder = match tokens.remembers(token) {
            Some(holder) => holder,
            None => {
                let turn = self.attempt(&claim, tokens.turn()).await?;
                let answer = tokens.ask(token, turn).await;
                let answer = answer.map_err(|error| {
                    self.failures.forgive(&claim);
                    tracing::warn!("tokens for the API cannot be reviewed: {error}");
                    Refusal::Busy("the api server does not tell whose token this is")
                });
                let Some(holder) = answer? else {
                    tracing::warn!(%from, "somebody at {from} gave a token for the API that is nobody's");
                    return Err(Refusal::Unknown("the token is not valid"));
                };
                self.failures.forgive(&claim);
                holder
            }
        };
        if !holder.reads {
            return Err(Refusal::Forbidden(format!("{} may not get all mysqlclusters that are served", holder.name)));
        }
        Ok(Caller { name: Some(holder.name), from, power: holder.changes })
    }
}

/// Lets a request in, or tells why not.
async fn admit(State(access): State<Arc<Access>>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let changes = rules::changes(&parts.method, parts.uri.path());
    let answer = match access.judge(&parts, changes).await {
        Ok(caller) if changes => match CHANGES.try_acquire() {
            Ok(turn) => {
                tell(&parts, &caller);
                finished(turn, caller::answering(caller, next.run(Request::from_parts(parts, body)))).await
            }
            Err(_) => Refusal::Busy("too many changes are under way").into_response(),
        },
        Ok(caller) => caller::answering(caller, next.run(Request::from_parts(parts, body))).await,
        Err(refusal) => refusal.into_response(),
    };
    browser::harden(answer)
}

/// The answer to what may change something. That is done to its end also for somebody who leaves before: a change and its entry
/// in the audit are two writes.
async fn finished(turn: SemaphorePermit<'static>, answer: impl Future<Output = Response> + Send + 'static) -> Response {
    let answer = async move {
        let answer = answer.await;
        drop(turn);
        answer
    };
    let answer = tokio::spawn(answer).await;
    answer.unwrap_or_else(|_| Refusal::Busy("the operator failed at this: it may be done in part").into_response())
}

/// Whoever may have changed something can be found.
fn tell(parts: &Parts, caller: &Caller) {
    let user = caller.name.as_deref().unwrap_or("somebody");
    let from = parts.extensions.get::<Peer>().map(|peer| peer.address.to_string()).unwrap_or_default();
    let call = parts.uri.path();
    tracing::info!(target: "baton::audit", user, verified = caller.name.is_some(), from, call, "{user} at {from} asks for {call:.200}");
}

#[cfg(test)]
mod tests;
