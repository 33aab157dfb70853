//! A connection to a MySQL server, and the proxy's own logins and commands on it.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use rustls::pki_types::ServerName;
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::TlsConnector;

use crate::{
    channel::{self, Channel},
    control::Server,
    plan::Access,
    protocol::{
        Capabilities, Malformed,
        auth::{CACHING_SHA2, Challenge, PASSWORD_NEEDED, Password, SCRAMBLE_ACCEPTED},
        command,
        handshake::{Greeting, Login, Proof},
        outcome::ServerError,
        response::{Response, Shape},
        tracking::Tracking,
    },
    session::sql::{Answer, Request},
};

/// Timeout for connecting and for the greeting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest number of packets that a server sends in one login.
pub(crate) const LOGIN_STEPS: usize = 16;

/// The user name with which the proxy ends the handshake of its own check, or of a client that has left. MySQL gives each
/// unknown name a random plugin, and logs a warning at each use of a deprecated one. The name then gets the next number.
#[derive(Debug, Default)]
pub(crate) struct Placeholder(AtomicU32);

/// The reason why the proxy has no session on a server.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    #[error(transparent)]
    Unreachable(#[from] io::Error),
    #[error(transparent)]
    Refused(#[from] ServerError),
    #[error("the account's authentication needs TLS, or is not supported")]
    CannotAuthenticate,
}

/// A server connection.
pub(crate) struct Upstream {
    pub(crate) channel: Channel,
    pub(crate) greeting: Greeting,
    pub(crate) server: Arc<Server>,
    is_encrypted: bool,
    /// The capabilities of the client, which shape the packets.
    capabilities: Capabilities,
}

impl Upstream {
    /// Connects, and reads the greeting.
    pub(crate) async fn connect(server: &Arc<Server>) -> Result<Self, Failure> {
        let connect = async {
            let socket = TcpStream::connect((server.address.host(), server.address.port())).await?;
            channel::configure(&socket);
            let mut channel = Channel::new(socket);
            channel.receive().await.map(|payload| (channel, payload))
        };
        let (channel, payload) = timeout(CONNECT_TIMEOUT, connect).await.map_err(io::Error::from)??;
        ServerError::parse(&payload).map_or(Ok(()), Err)?;
        let greeting = Greeting::parse(&payload).map_err(io::Error::from)?;
        Ok(Self {
            channel,
            greeting,
            server: Arc::clone(server),
            is_encrypted: false,
            capabilities: Capabilities::empty(),
        })
    }

    /// Opens a session for a client whose password is known. It uses TLS if the client does, or if the server would
    /// otherwise get the password under a key that nothing has verified.
    pub(crate) async fn open(
        server: &Arc<Server>,
        access: &Access,
        (login, password): (&Login, &Password),
    ) -> Result<Self, Failure> {
        let mut tls = login.capabilities.contains(Capabilities::SSL);
        loop {
            let mut upstream = Self::connect(server).await?;
            match upstream.log_in(access, login, password, tls).await {
                Err(Failure::CannotAuthenticate) if !tls && upstream.offers_tls() => tls = true,
                result => return result.map(|()| upstream),
            }
        }
    }

    /// Checks that a server greets the proxy, and has an acceptable certificate if it offers TLS.
    pub(crate) async fn check(server: &Arc<Server>, access: &Access, placeholder: &Placeholder) -> Result<(), Failure> {
        let upstream = Self::connect(server).await?;
        let tls = upstream.offers_tls().then_some(access);
        Ok(timeout(CONNECT_TIMEOUT, upstream.abandon(tls, placeholder)).await.map_err(io::Error::from)??)
    }

    fn offers_tls(&self) -> bool {
        self.greeting.capabilities.contains(Capabilities::SSL)
    }

    /// Sends the login request, after starting TLS if `access` is given.
    pub(crate) async fn request_login(
        &mut self,
        access: Option<&Access>,
        login: &Login,
        proof: Proof<'_>,
    ) -> io::Result<()> {
        (self.is_encrypted, self.capabilities) = (access.is_some(), login.capabilities);
        if let Some(access) = access {
            if !self.offers_tls() {
                return Err(io::Error::other("the server does not support TLS"));
            }
            self.channel.send(&login.encode_start(&self.greeting, true)).await?;
            let name = self.server.tls_name.as_deref().unwrap_or(self.server.address.host());
            let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
            self.channel.encrypt(|plain| TlsConnector::from(access.tls.clone()).connect(name, plain)).await?;
        }
        self.channel.send(&login.encode(&self.greeting, self.is_encrypted, proof)).await
    }

    async fn log_in(&mut self, access: &Access, login: &Login, password: &Password, tls: bool) -> Result<(), Failure> {
        let mut challenge = Challenge::new(&self.greeting.plugin, &self.greeting.nonce);
        let data = challenge.response(password, tls).unwrap_or_default();
        self.request_login(tls.then_some(access), login, Proof { plugin: &challenge.plugin, data: &data }).await?;
        for _ in 0..LOGIN_STEPS {
            let payload = self.channel.receive().await?;
            ServerError::parse(&payload).map_or(Ok(()), Err)?;
            let answer = match &*payload {
                [0, ..] => return Ok(()),
                SCRAMBLE_ACCEPTED => continue,
                PASSWORD_NEEDED if !tls && self.offers_tls() => None,
                _ => challenge.answer(&payload, password, tls),
            };
            self.channel.send(&answer.ok_or(Failure::CannotAuthenticate)?).await?;
        }
        Err(io::Error::from(Malformed).into())
    }

    /// Ends the handshake with a refused login. MySQL blocks a host after `max_connect_errors` interrupted handshakes, so the
    /// TCP checks of a load balancer could otherwise lock out all clients of the proxy.
    pub(crate) async fn abandon(mut self, tls: Option<&Access>, Placeholder(current): &Placeholder) -> io::Result<()> {
        let (plugin, number) = (self.greeting.plugin.clone(), current.load(Ordering::Relaxed));
        let user = if number == 0 { "baton_proxy_check".to_owned() } else { format!("baton_proxy_check_{number}") };
        self.request_login(tls, &Login::placeholder(&user), Proof { plugin: &plugin, data: &[] }).await?;
        while let payload @ [1 | 0xfe, ..] = &*self.channel.receive().await? {
            if Challenge::of_switch(payload).is_some_and(|next| next.plugin != CACHING_SHA2) {
                current.store(number.wrapping_add(1), Ordering::Relaxed);
            }
            self.channel.send(&[]).await?;
        }
        Ok(())
    }

    /// Returns the follower of a response on this connection.
    pub(crate) fn response(&self, shape: Shape, tracking: Tracking) -> Response {
        Response::new(shape, !self.capabilities.contains(Capabilities::DEPRECATE_EOF), tracking)
    }

    /// Sends all requests at once, and returns their answers.
    pub(crate) async fn ask(&mut self, requests: &[Request]) -> io::Result<Vec<Answer>> {
        let has_attributes = self.capabilities.contains(Capabilities::QUERY_ATTRIBUTES);
        for request in requests {
            self.channel.sequence = 0;
            self.channel.push(&match request {
                Request::Query(text) => command::query(text, has_attributes),
                Request::UseSchema(name) => [&[command::INIT_DB], &name[..]].concat(),
                Request::SetOption(option) => [&[command::SET_OPTION], &option[..]].concat(),
                Request::Prepare(payload) => payload.clone(),
                Request::Ping => vec![command::PING],
            });
        }
        self.channel.flush().await?;
        let mut answers = Vec::new();
        for request in requests {
            let shape = if matches!(request, Request::Prepare(_)) { Shape::Prepared(0) } else { Shape::Results };
            let (mut response, mut answer) = (self.response(shape, Tracking::None), Answer::default());
            loop {
                let used = response.relay(self.channel.unread(), &mut Vec::new(), &mut answer)?;
                self.channel.consume(used);
                if response.is_complete() {
                    break answers.push(answer);
                }
                self.channel.fill().await?;
            }
        }
        Ok(answers)
    }

    /// Ends the session, so that the server does not count it as aborted.
    pub(crate) async fn quit(mut self) {
        self.send_quit().await;
    }

    /// Like [`Self::quit`], and waits until the server has closed the connection.
    pub(crate) async fn quit_and_wait(mut self) {
        self.send_quit().await;
        drop(self.channel.fill().await);
    }

    async fn send_quit(&mut self) {
        self.channel.sequence = 0;
        self.channel.push(&[command::QUIT]);
        self.channel.close().await;
    }
}
