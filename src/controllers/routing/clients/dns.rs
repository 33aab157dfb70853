//! Points a DNS name to one server by dynamic update (RFC 2136). Updates are signed with TSIG (RFC 8945) if a key is
//! configured.

use std::{collections::BTreeSet, net::IpAddr, str::FromStr, time::Duration};

use data_encoding::BASE64;
use hickory_net::{
    DnsHandle, DnsMultiplexer, NetError,
    proto::{
        ProtoError,
        op::{DnsRequest, DnsRequestOptions, DnsResponse, Message, OpCode, Query, ResponseCode, UpdateMessage},
        rr::{
            DNSClass, Name, RData, Record, RecordType, TSigner,
            rdata::{CNAME, TXT, tsig::TsigAlgorithm},
        },
    },
    runtime::TokioRuntimeProvider,
    tcp::TcpClientStream,
    xfer::{DnsExchange, FirstAnswer},
};
use secrecy::{ExposeSecret, SecretString};
use thiserror::Error;
use tokio::{
    net::lookup_host,
    task::JoinSet,
    time::{sleep, timeout},
};

/// Allowed clock skew for TSIG signatures in seconds, as recommended in section 10 of RFC 8945.
const FUDGE_S: u16 = 300;
/// Pause before retrying an update that conflicted with a concurrent one.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Prefix of the TXT record that stores the latest epoch in the zone.
const EPOCH: &str = "epoch=";
/// Record types that point a name to a server.
const ADDRESS_TYPES: [RecordType; 3] = [RecordType::A, RecordType::AAAA, RecordType::CNAME];

/// Error from reading or updating a DNS name.
#[derive(Debug, Error)]
pub enum DnsError {
    /// The string is not a valid DNS name.
    #[error("{0} is not a valid DNS name: {1}")]
    Name(String, ProtoError),
    /// The name is outside the configured zone.
    #[error("DNS name {name} is not in zone {zone}")]
    Outside {
        /// Configured DNS name.
        name: String,
        /// Configured zone.
        zone: String,
    },
    /// The TSIG key is invalid.
    #[error("invalid TSIG key: {0}")]
    Key(String),
    /// The name server cannot be resolved or reached.
    #[error("request to DNS server {0} failed: {1}")]
    Unreachable(String, String),
    /// The name server did not respond in time.
    #[error("DNS server {0} did not respond in time")]
    Late(String),
    /// The name server returned an error code.
    #[error("DNS server {0} rejected the request: {1}")]
    Refused(String, ResponseCode),
    /// The name was already updated for a higher epoch.
    #[error(
        "{0} was not updated because it points to the primary of a later epoch ({1}); if the \
         MysqlCluster was recreated, delete the TXT record _baton.{0}"
    )]
    Superseded(String, u64),
    /// The name server accepted the update, but the name still does not point to the requested server alone.
    #[error("DNS server {0} accepted the update but did not apply it; check the name for conflicting records")]
    Ignored(String),
}

/// A TSIG key.
#[derive(Debug, Clone)]
pub struct Key {
    /// Key name, as configured on the name server.
    pub name: String,
    /// `hmac-sha256`, `hmac-sha384` or `hmac-sha512`.
    pub algorithm: String,
    /// The secret in Base64.
    pub secret: SecretString,
}

/// DNS name, and the name server that accepts updates for it.
#[derive(Debug, Clone)]
pub struct DnsRoute {
    /// Name server as `host:port`. Requests use TCP.
    pub server: String,
    /// Zone that contains the name.
    pub zone: String,
    /// Name to update.
    pub name: String,
    /// TTL of the records, in seconds.
    pub ttl_s: u32,
    /// TSIG key for signing updates. With `None`, updates are unsigned.
    pub key: Option<Key>,
}

impl DnsRoute {
    /// Points the name to `host` only, which is an IP address or another name. The zone stores the epoch in a TXT
    /// record, and the name is left unchanged if that is higher than `epoch`. Changes nothing if the records are
    /// already correct. Returns whether the name's target changed.
    ///
    /// # Errors
    /// [`DnsError`]. If the response was lost, the name may have been updated anyway.
    pub async fn point_to(&self, host: &str, epoch: u64, limit: Duration) -> Result<bool, DnsError> {
        let work = async {
            let (zone, name, epoch_name) = self.names()?;
            let wanted = Record::from_rdata(name.clone(), self.ttl_s, target(host)?);
            let epoch_text = TXT::try_from(format!("{EPOCH}{epoch}"));
            let epoch_text = epoch_text.map_err(|error| DnsError::Name(self.name.clone(), error.to_string().into()))?;
            let epoch_record = Record::from_rdata(epoch_name.clone(), self.ttl_s, RData::TXT(epoch_text));
            let session = Session::open(self, limit).await?;
            loop {
                let mut known = session.answers(&epoch_name, RecordType::TXT).await?;
                // Ignore records without an epoch, such as those synthesized from a wildcard. A synthesized record does
                // not exist under this name, so an update that required it would always fail.
                known.retain(|record| epoch_of(&record.data).is_some());
                let newest = known.iter().filter_map(|record| epoch_of(&record.data)).max();
                if let Some(newer) = newest.filter(|newest| *newest > epoch) {
                    return Err(DnsError::Superseded(self.name.clone(), newer));
                }
                let points_to = session.points_to(&name, &wanted).await?;
                if points_to && newest == Some(epoch) {
                    // Queries are not signed, so only an update reveals a missing permission before a failover needs it.
                    session.request(permission_check(zone, &name, &epoch_name)?).await?;
                    return Ok(false);
                }
                let response =
                    session.request(update(zone.clone(), &wanted, &known, &epoch_record)).await?.metadata.response_code;
                if matches!(response, ResponseCode::NXRRSet | ResponseCode::YXRRSet) {
                    sleep(RETRY_PAUSE).await; // A concurrent update changed the epoch record.
                    continue;
                }
                return match session.points_to(&name, &wanted).await? {
                    true => Ok(!points_to),
                    false => Err(DnsError::Ignored(self.server.clone())),
                };
            }
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(DnsError::Late(self.server.clone())))
    }

    /// Returns the zone, the name, and the name of its epoch record.
    fn names(&self) -> Result<(Name, Name, Name), DnsError> {
        let (name, zone) = (parse_name(&self.name)?, parse_name(&self.zone)?);
        if !zone.zone_of(&name) {
            return Err(DnsError::Outside { name: self.name.clone(), zone: self.zone.clone() });
        }
        let epoch_name = name.prepend_label("_baton").map_err(|error| DnsError::Name(self.name.clone(), error))?;
        Ok((zone, name, epoch_name))
    }

    /// Checks that the server would accept an update, and changes nothing.
    pub(crate) async fn verify(&self, limit: Duration) -> Result<(), DnsError> {
        let (zone, name, epoch_name) = self.names()?;
        self.send(permission_check(zone, &name, &epoch_name)?, limit).await
    }

    /// Deletes the name's addresses and its epoch record.
    pub(crate) async fn delete(&self, limit: Duration) -> Result<(), DnsError> {
        let (zone, name, epoch_name) = self.names()?;
        let mut message = empty_update(zone);
        add_deletions(&mut message, &name, &epoch_name);
        self.send(message, limit).await
    }

    async fn send(&self, message: Message, limit: Duration) -> Result<(), DnsError> {
        let work = async { Session::open(self, limit).await?.request(message).await.map(drop) };
        timeout(limit, work).await.unwrap_or_else(|_| Err(DnsError::Late(self.server.clone())))
    }

    /// Reads the addresses or the alias that the name currently has.
    pub(crate) async fn current(&self, limit: Duration) -> Result<Vec<String>, DnsError> {
        let work = async {
            let (name, session) = (parse_name(&self.name)?, Session::open(self, limit).await?);
            let mut found = Vec::new();
            for kind in [RecordType::A, RecordType::AAAA] {
                found.extend(session.answers(&name, kind).await?.iter().map(|record| record.data.to_string()));
            }
            Ok(found)
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(DnsError::Late(self.server.clone())))
    }
}

/// Parses a name as a fully qualified domain name.
fn parse_name(text: &str) -> Result<Name, DnsError> {
    let mut name = Name::from_ascii(text).map_err(|error| DnsError::Name(text.to_owned(), error))?;
    name.set_fqdn(true);
    Ok(name)
}

fn target(host: &str) -> Result<RData, DnsError> {
    Ok(match IpAddr::from_str(host) {
        Ok(IpAddr::V4(addr)) => RData::A(addr.into()),
        Ok(IpAddr::V6(addr)) => RData::AAAA(addr.into()),
        Err(_) => RData::CNAME(CNAME(parse_name(host)?)),
    })
}

/// Parses the epoch from a TXT record.
fn epoch_of(data: &RData) -> Option<u64> {
    let RData::TXT(text) = data else { return None };
    let text = text.txt_data.iter().find_map(|part| std::str::from_utf8(part).ok()?.strip_prefix(EPOCH))?;
    text.parse().ok()
}

/// Creates an empty update message for a zone.
fn empty_update(zone: Name) -> Message {
    let mut message = Message::query();
    message.metadata.op_code = OpCode::Update;
    message.metadata.recursion_desired = false;
    message.add_zone(Query::query(zone, RecordType::SOA));
    message
}

/// Builds an update that needs the same permissions as [`update`] and leaves the zone and its serial unchanged.
///
/// BIND's `update-policy` authorizes each record by name and type, so it accepts an empty update from any client. This
/// update deletes one nonexistent record for each name and type that the real update changes.
fn permission_check(zone: Name, name: &Name, epoch_name: &Name) -> Result<Message, DnsError> {
    let mut message = empty_update(zone);
    let text = TXT::try_from("permission-check".to_owned());
    let text = text.map_err(|error| DnsError::Name(epoch_name.to_string(), error.to_string().into()))?;
    let absent = [
        (name, target("0.0.0.0")?),
        (name, target("::")?),
        (name, target("permission-check.invalid")?),
        (epoch_name, RData::TXT(text)),
    ];
    for (name, data) in absent {
        // RFC 2136, 2.5.4: delete one record from an RRset.
        let mut deleted = Record::from_rdata(name.clone(), 0, data);
        deleted.dns_class = DNSClass::NONE;
        message.add_update(deleted);
    }
    Ok(message)
}

/// Builds one atomic update, so that clients never see the name without a target. It applies only if the epoch records
/// are still exactly `known`.
fn update(zone: Name, wanted: &Record, known: &[Record], epoch_record: &Record) -> Message {
    let mut message = empty_update(zone);
    if known.is_empty() {
        // RFC 2136, 2.4.3: require that the RRset does not exist.
        let mut none = Record::update0(epoch_record.name.clone(), 0, RecordType::TXT);
        none.dns_class = DNSClass::NONE;
        message.add_pre_requisite(none);
    }
    for record in known {
        // RFC 2136, 2.4.2: require that the RRset has exactly these records.
        message.add_pre_requisite(Record::from_rdata(record.name.clone(), 0, record.data.clone()));
    }
    add_deletions(&mut message, &wanted.name, &epoch_record.name);
    message.add_update(wanted.clone());
    message.add_update(epoch_record.clone());
    message
}

fn add_deletions(message: &mut Message, name: &Name, epoch_name: &Name) {
    let address_sets = ADDRESS_TYPES.into_iter().map(|kind| (name, kind));
    for (name, kind) in address_sets.chain([(epoch_name, RecordType::TXT)]) {
        // RFC 2136, 2.5.2: delete an RRset.
        let mut deleted = Record::update0(name.clone(), 0, kind);
        deleted.dns_class = DNSClass::ANY;
        message.add_update(deleted);
    }
}

fn signer(key: &Key) -> Result<TSigner, DnsError> {
    let secret = BASE64.decode(key.secret.expose_secret().trim().as_bytes());
    let secret = secret.map_err(|_| DnsError::Key("the secret is not valid Base64".to_owned()))?;
    let algorithm = match key.algorithm.trim() {
        "hmac-sha256" => TsigAlgorithm::HmacSha256,
        "hmac-sha384" => TsigAlgorithm::HmacSha384,
        "hmac-sha512" => TsigAlgorithm::HmacSha512,
        other => {
            return Err(DnsError::Key(format!(
                "unsupported algorithm {other}; use hmac-sha256, hmac-sha384 or hmac-sha512"
            )));
        }
    };
    TSigner::new(secret, algorithm, parse_name(key.name.trim())?, FUDGE_S)
        .map_err(|error| DnsError::Key(error.to_string()))
}

/// A connection to a name server.
struct Session<'a> {
    server: &'a str,
    exchange: DnsExchange<TokioRuntimeProvider>,
    /// Background task that drives the connection. It is aborted when the session is dropped.
    _driver: JoinSet<()>,
}

impl<'a> Session<'a> {
    async fn open(place: &'a DnsRoute, limit: Duration) -> Result<Self, DnsError> {
        let server = &place.server;
        let unreachable = |error: &dyn ToString| DnsError::Unreachable(server.clone(), error.to_string());
        let mut found = lookup_host(server).await.map_err(|error| unreachable(&error))?;
        let addr = found.next().ok_or_else(|| unreachable(&"the host name has no IP address"))?;
        let (stream, sender) = TcpClientStream::new(addr, None, Some(limit), TokioRuntimeProvider::new());
        let stream = stream.await.map_err(|error| unreachable(&error))?;
        let mut multiplexer = DnsMultiplexer::new(stream, sender).with_timeout(limit);
        if let Some(key) = &place.key {
            multiplexer = multiplexer.with_signer(signer(key)?);
        }
        let (exchange, driver) = DnsExchange::from_stream(multiplexer);
        let mut tasks = JoinSet::new();
        tasks.spawn(driver);
        Ok(Self { server, exchange, _driver: tasks })
    }

    async fn request(&self, message: Message) -> Result<DnsResponse, DnsError> {
        let response = self.exchange.send(DnsRequest::new(message, DnsRequestOptions::default())).first_answer().await;
        let response = response.map_err(|error: NetError| match error {
            NetError::Timeout => DnsError::Late(self.server.to_owned()),
            error => DnsError::Unreachable(self.server.to_owned(), error.to_string()),
        })?;
        match response.metadata.response_code {
            ResponseCode::NoError | ResponseCode::NXDomain | ResponseCode::NXRRSet | ResponseCode::YXRRSet => {
                Ok(response)
            }
            code => Err(DnsError::Refused(self.server.to_owned(), code)),
        }
    }

    /// Returns the records of the given type for `name`. If the name is an alias, returns its CNAME record for any
    /// type.
    async fn answers(&self, name: &Name, kind: RecordType) -> Result<Vec<Record>, DnsError> {
        let mut message = Message::query();
        message.metadata.recursion_desired = false;
        message.add_query(Query::query(name.clone(), kind));
        let answers = self.request(message).await?.into_message().answers;
        Ok(answers.into_iter().filter(|record| record.name == *name).collect())
    }

    /// Checks whether `wanted`, with its TTL, is the only A, AAAA or CNAME record of `name`.
    async fn points_to(&self, name: &Name, wanted: &Record) -> Result<bool, DnsError> {
        let mut found = BTreeSet::new();
        for kind in [RecordType::A, RecordType::AAAA] {
            let own = self.answers(name, kind).await?;
            found.extend(own.into_iter().map(|record| (record.data.to_string(), record.ttl)));
        }
        Ok(found == BTreeSet::from([(wanted.data.to_string(), wanted.ttl)]))
    }
}
