//! The login of a client. The server decides it, and the proxy can only refuse in addition.
//!
//! The server connection uses TLS exactly if the client does, so that `REQUIRE SSL` and `require_secure_transport` still
//! apply. Over TLS the proxy asks for the password, as a server with an empty cache does. Any other exchange is relayed.

use std::{
    io::{
        self,
        ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof},
    },
    sync::Arc,
    time::Duration,
};

use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

use super::{Connection, End, client_disconnected, forward::Command, moving::retry_delay, replaced};
use crate::{
    control::Reason,
    plan::Access,
    protocol::{
        Capabilities, HEADER, Malformed,
        auth::{self, CACHING_SHA2, Challenge, PASSWORD_NEEDED, Password, SCRAMBLE_ACCEPTED},
        handshake::{self, ATTRIBUTE_ADDRESS, ATTRIBUTE_ID, Greeting, Login, Proof, TLS_REQUEST},
        outcome::{Outcome, ServerError},
    },
    session::{Session, sql},
    upstream::{Failure, LOGIN_STEPS, Upstream},
};

/// Time that a client has for its login, like MySQL's `connect_timeout`.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Part of that time within which the client must have sent its login request. The rest is for ending the handshake.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
const NO_COMPRESSION: &str = "it does not support compression; turn it off in the client";
/// A plugin that no account has. The server then names the right one, with a new nonce.
const NO_PLUGIN: &[u8] = b"baton_change_user";

/// The first proof of a client, and its password if the proxy has asked for it.
struct Offer {
    challenge: Challenge,
    data: Vec<u8>,
    password: Option<Password>,
}

impl Connection {
    /// Greets a new client, and lets it log in.
    pub(super) async fn accept(&mut self, tls: Option<TlsAcceptor>) -> Result<(), End> {
        let (upstream, access) = self.reach_primary(true).await?;
        let mut greeting = upstream.greeting.clone();
        greeting
            .capabilities
            .set(Capabilities::SSL, tls.is_some() && greeting.capabilities.contains(Capabilities::SSL));
        // The server's ID would name another connection after a move.
        greeting.connection_id = if self.is_tracked { self.id } else { greeting.connection_id };
        match timeout(REQUEST_TIMEOUT, self.receive_request(&greeting, tls)).await {
            Ok(Ok(offer)) => self.log_in(upstream, &access, offer).await,
            failed => {
                self.refuse_handshake(failed.ok().and_then(Result::err), REQUEST_TIMEOUT);
                self.slot.lock().busy_since = None;
                self.client.close().await;
                drop(timeout(LOGIN_TIMEOUT - REQUEST_TIMEOUT, upstream.abandon(None, &self.proxy.placeholder)).await);
                Err(End::Client)
            }
        }
    }

    /// Tells the client why its login has ended: for `error`, or else because it took longer than `limit`.
    fn refuse_handshake(&mut self, error: Option<io::Error>, limit: Duration) {
        let reason = match error {
            // This is how a health check ends.
            Some(error) if matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe) => return,
            Some(error) => error.to_string(),
            None => {
                // The client is about to send a packet, and expects the number after that.
                self.client.sequence = self.client.sequence.wrapping_add(1);
                format!("it took longer than {} s", limit.as_secs())
            }
        };
        tracing::info!(client = %self.address, reason, "refused a login");
        let message = format!("Bad handshake: Baton's proxy refused the login, because {reason}");
        self.client.push(&ServerError::new(1043, b"08S01", message).encode());
    }

    /// Executes `COM_CHANGE_USER` as a login on a new server connection, so that all checks of a login apply.
    pub(super) async fn change_user(&mut self, command: &Command) -> Result<(), End> {
        let login =
            self.login.changed_user(self.client.unread().get(HEADER + 1..HEADER + command.length).ok_or(Malformed)?)?;
        self.client.consume(HEADER + command.length);
        let password = self.password.take().filter(|_| login.user == self.login.user);
        (self.login, self.password, self.standby, self.lost) = (login, password, None, None);
        (self.session, self.is_waiting, self.client.sequence) = (self.session.after_change_of_user(), false, 1);
        if let Some(old) = self.upstream.take() {
            old.quit().await;
        }
        let (upstream, access) = self.reach_primary(false).await?;
        if !self.login.fits(&upstream.greeting) {
            return Err(Reason::ServerNotSupported.into());
        }
        let offer = Offer { challenge: Challenge::new(NO_PLUGIN, &[]), data: Vec::new(), password: None };
        self.log_in(upstream, &access, offer).await?;
        let option = Vec::from_iter(self.session.option.clone().map(sql::Request::SetOption));
        self.ask(&option).await;
        Ok(())
    }

    /// Waits until there is a primary that sends a greeting. `is_new` is whether the client still waits for its own.
    async fn reach_primary(&mut self, is_new: bool) -> Result<(Upstream, Arc<Access>), End> {
        let (since, mut refusal) = (Instant::now(), None);
        let deadline = since + self.plan.borrow().hold_timeout();
        loop {
            self.start_work();
            let plan = self.plan.borrow_and_update().clone();
            let target = plan.target().zip(plan.access.as_ref()).filter(|_| !plan.is_changing());
            if let Some((server, access)) = &target {
                let connected = tokio::select! {
                    connected = Upstream::connect(server) => connected,
                    () = replaced(&mut self.plan, plan.generation, server) => continue,
                };
                if let Err(failure) = &connected {
                    self.proxy.registry().problem = Some(failure.to_string());
                }
                match connected {
                    Ok(upstream) => {
                        (self.generation, self.is_tracked) = (plan.generation, upstream.greeting.tracks_sessions());
                        return Ok((upstream, Arc::clone(access)));
                    }
                    Err(Failure::Refused(error)) => refusal = Some(error),
                    Err(_) => {}
                }
            }
            self.slot.lock().busy_since = None;
            let error = tokio::select! {
                biased;
                Some(error) = async { refusal.take() } => error,
                () = sleep_until(deadline) => {
                    let (reason, role) = (self.lack_of_servers(), if self.is_reader() { "replica" } else { "primary" });
                    self.count(Some(reason), plan.generation);
                    ServerError::new(1053, b"08S01", format!("Baton's proxy could not reach a {role} in time ({reason})"))
                }
                () = client_disconnected(&mut self.client, 0) => return Err(End::Client),
                _ = self.plan.changed() => continue,
                () = sleep(retry_delay(since)), if target.is_some() => continue,
            };
            self.client.push(&if is_new { error.encode_as_greeting() } else { error.encode() });
            return Err(End::Client);
        }
    }

    async fn receive_request(&mut self, greeting: &Greeting, tls: Option<TlsAcceptor>) -> io::Result<Offer> {
        self.client.send(&greeting.encode()).await?;
        // Every request has at least this size. Anything after a request for TLS belongs to the TLS handshake.
        while let Some(missing @ 1..) = TLS_REQUEST.checked_sub(self.client.unread().len()) {
            self.client.fill_at_most(missing).await?;
        }
        let mut payload = self.client.receive().await?;
        let is_encrypted = handshake::asks_for_tls(&payload);
        if is_encrypted {
            let tls = tls.filter(|_| greeting.capabilities.contains(Capabilities::SSL)).ok_or(Malformed)?;
            self.client.encrypt(|plain| tls.accept(plain)).await?;
            payload = self.client.receive().await?;
        }
        let (login, proof) = Login::parse(&payload, greeting.capabilities)?;
        if handshake::insists_on_compression(&payload) {
            return Err(io::Error::other(NO_COMPRESSION));
        }
        self.login = login;
        // The flag must describe the socket, whatever the second packet claims.
        self.login.capabilities.set(Capabilities::SSL, is_encrypted);
        let (challenge, data) = (Challenge::new(proof.plugin, &greeting.nonce), proof.data.to_vec());
        self.ask_for_password(challenge, data).await
    }

    /// Asks for the password if the client can send it safely. Returns the client's proof, or one from that password.
    async fn ask_for_password(&mut self, challenge: Challenge, data: Vec<u8>) -> io::Result<Offer> {
        let is_encrypted = self.login.capabilities.contains(Capabilities::SSL);
        if !is_encrypted || challenge.plugin != CACHING_SHA2 || data.len() <= 1 || !self.is_tracked {
            return Ok(Offer { challenge, data, password: None });
        }
        self.client.send(PASSWORD_NEEDED).await?;
        let password = auth::cleartext(&self.client.receive().await?);
        Ok(Offer { data: challenge.response(&password, true).unwrap_or_default(), challenge, password: Some(password) })
    }

    /// Lets the server authenticate the client, and starts the session.
    async fn log_in(&mut self, mut upstream: Upstream, access: &Access, offer: Offer) -> Result<(), End> {
        self.login.add_attribute(ATTRIBUTE_ADDRESS, &self.address.to_string());
        self.login.add_attribute(ATTRIBUTE_ID, &self.id.to_string());
        self.slot.set_user(&self.login.user);
        let login = async {
            let accepted = self.authenticate(&mut upstream, access, offer).await?;
            let refusal = self.start_session(&mut upstream).await?;
            Ok::<_, End>(refusal.map_or(Ok(accepted), |error| Err(error.encode())))
        };
        let Ok(result) = timeout(LOGIN_TIMEOUT, login).await else {
            self.refuse_handshake(None, LOGIN_TIMEOUT);
            return Err(End::Client);
        };
        match result? {
            Ok(accepted) => {
                let mut filtered = Vec::new();
                Outcome::of_ok(&accepted)?.put_filtered(&self.tracking(true), &mut filtered);
                self.client.push(&filtered);
                self.upstream = Some(upstream);
                Ok(self.client.flush().await?)
            }
            Err(refusal) => {
                self.client.push(&refusal);
                upstream.quit().await;
                Err(End::Client)
            }
        }
    }

    /// Runs the exchange with the server, and returns its OK packet. Sets the password, if the proxy has learned it.
    async fn authenticate(&mut self, upstream: &mut Upstream, access: &Access, offer: Offer) -> Result<Vec<u8>, End> {
        let Offer { mut challenge, mut data, password: mut learned } = offer;
        let is_encrypted = self.login.capabilities.contains(Capabilities::SSL);
        let proof = Proof { plugin: &challenge.plugin, data: &data };
        if let Err(error) = upstream.request_login(is_encrypted.then_some(access), &self.login, proof).await {
            let message = format!("Baton's proxy failed to connect to the primary: {error}");
            self.proxy.registry().problem = Some(error.to_string());
            self.client.push(&ServerError::new(1043, b"08S01", message).encode());
            return Err(End::Client);
        }
        for _ in 0..LOGIN_STEPS {
            let payload = upstream.channel.receive().await?;
            match (&*payload, &learned) {
                ([0, ..], _) => {
                    let mut known = self.password.take().into_iter().chain([auth::cleartext(&[])]);
                    self.password = learned.or_else(|| known.find(|it| challenge.is_proven(&data, it)));
                    self.proof = self.password.is_none().then(|| Box::new((challenge, data)));
                    self.find_password();
                    return Ok(payload);
                }
                ([0xff, ..], _) => {
                    self.client.push(&payload);
                    break;
                }
                (SCRAMBLE_ACCEPTED, Some(_)) => continue,
                (SCRAMBLE_ACCEPTED, None) => {
                    self.client.push(&payload);
                    continue;
                }
                (_, Some(password)) => match challenge.answer(&payload, password, is_encrypted) {
                    Some(answer) => {
                        upstream.channel.send(&answer).await?;
                        continue;
                    }
                    // The client must answer this itself, for example a second factor. Such a login cannot be repeated.
                    None => learned = None,
                },
                (_, None) => {}
            }
            self.client.send(&payload).await?;
            let answer = self.client.receive().await?;
            match Challenge::of_switch(&payload) {
                Some(next) => {
                    Offer { challenge, data, password: learned } = self.ask_for_password(next, answer).await?;
                    upstream.channel.send(&data).await?;
                }
                None => upstream.channel.send(&answer).await?,
            }
        }
        Err(End::Client)
    }

    /// Looks among the operator's passwords for the one that the client has proven.
    pub(super) fn find_password(&mut self) {
        let (Some((challenge, data)), Some(access)) = (self.proof.as_deref(), &self.plan.borrow().access) else {
            return;
        };
        self.password = access.passwords(&self.login.user).find(|password| challenge.is_proven(data, password));
        self.proof.take_if(|_| self.password.is_some());
    }

    /// Reads the initial state. Returns the refusal for a client whose own address the account does not admit.
    async fn start_session(&mut self, upstream: &mut Upstream) -> io::Result<Option<ServerError>> {
        let requests = if self.is_tracked { Session::start_requests() } else { vec![sql::account()] };
        let answers = upstream.ask(&requests).await?;
        self.session.take_start(&answers);
        let (user, client) = (String::from_utf8_lossy(&self.login.user), self.address);
        let message = match answers.first().filter(|account| !account.failed()).map(|account| account.value(0)) {
            Some(account) if auth::admits(account, client) => return Ok(None),
            Some(_) => "the host of the account does not match the client's IP address",
            None => {
                "the account cannot run a query, for example because its password has expired; connect to the primary"
            }
        };
        tracing::info!(%client, %user, reason = message, "refused a login");
        let message = format!("Access denied for user '{user}'@'{client}' by Baton's proxy: {message}");
        Ok(Some(ServerError::new(1045, b"28000", message)))
    }
}
