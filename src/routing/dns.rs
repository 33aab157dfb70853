//! A name in a DNS zone that leads to one server, kept by dynamic update (RFC 2136), signed where there is a key
//! (RFC 8945).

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

/// Greatest difference between the clocks of both sides, in seconds, as RFC 8945 (section 10) recommends.
const FUDGE_S: u16 = 300;
/// Pause after a change that somebody else was faster with.
const AGAIN: Duration = Duration::from_millis(100);
/// What comes before the number of the newest reign, in a zone.
const EPOCH: &str = "epoch=";
/// The types that lead to a server.
const LEADING: [RecordType; 3] = [RecordType::A, RecordType::AAAA, RecordType::CNAME];

/// Why a name does not lead where it should.
#[derive(Debug, Error)]
pub enum DnsError {
    /// What was given is no name.
    #[error("{0} is no name in DNS: {1}")]
    Name(String, ProtoError),
    /// The zone has no such name.
    #[error("{name} is not in zone {zone}")]
    Outside {
        /// The name.
        name: String,
        /// The zone.
        zone: String,
    },
    /// The key cannot be used.
    #[error("TSIG key: {0}")]
    Key(String),
    /// The name server has no address, or nobody answers there.
    #[error("name server {0}: {1}")]
    Unreachable(String, String),
    /// It did not answer in time.
    #[error("name server {0} did not answer in time")]
    Late(String),
    /// It refused.
    #[error("name server {0} answered {1}")]
    Refused(String, ResponseCode),
    /// It leads to a later primary.
    #[error(
        "{0} leads to the primary of a later reign: {1}; if the cluster was made anew, remove the TXT record _baton.{0}"
    )]
    Superseded(String, u64),
    /// It said yes, and the name leads elsewhere.
    #[error("name server {0} accepted the change and did not make it: the name may have other records")]
    Ignored(String),
}

/// A TSIG key.
#[derive(Debug, Clone)]
pub struct Key {
    /// Its name, as the name server has it.
    pub name: String,
    /// `hmac-sha256`, `hmac-sha384` or `hmac-sha512`.
    pub algorithm: String,
    /// The secret in Base64.
    pub secret: SecretString,
}

/// A name, and who takes changes of it.
#[derive(Debug, Clone)]
pub struct Place {
    /// The name server as host:port; asked over TCP.
    pub server: String,
    /// The zone.
    pub zone: String,
    /// The name.
    pub name: String,
    /// How long others may remember it, in seconds.
    pub ttl_s: u32,
    /// What changes are signed with.
    pub key: Option<Key>,
}

impl Place {
    /// Makes the name lead to `host` alone, an address or another name, unless somebody did that for a reign after `epoch`,
    /// which the zone remembers. Nothing is written when it does already. Returns whether something was.
    ///
    /// # Errors
    /// [`DnsError`]; the name may lead there nevertheless when the answer was lost.
    pub async fn lead_to(&self, host: &str, epoch: u64, limit: Duration) -> Result<bool, DnsError> {
        let work = async {
            let (name, zone) = (parsed(&self.name)?, parsed(&self.zone)?);
            if !zone.zone_of(&name) {
                return Err(DnsError::Outside { name: self.name.clone(), zone: self.zone.clone() });
            }
            let wanted = Record::from_rdata(name.clone(), self.ttl_s, target(host)?);
            let memory = name.prepend_label("_baton").map_err(|error| DnsError::Name(self.name.clone(), error))?;
            let remembered = TXT::try_from(format!("{EPOCH}{epoch}"));
            let remembered = remembered.map_err(|error| DnsError::Name(self.name.clone(), error.to_string().into()))?;
            let mine = Record::from_rdata(memory.clone(), self.ttl_s, RData::TXT(remembered));
            let session = Session::open(self, limit).await?;
            loop {
                let mut known = session.answers(&memory, RecordType::TXT).await?;
                // What a wildcard answers is not there: no change could depend on it.
                known.retain(|record| epoch_of(&record.data).is_some());
                let newest = known.iter().filter_map(|record| epoch_of(&record.data)).max();
                if let Some(newer) = newest.filter(|newest| *newest > epoch) {
                    return Err(DnsError::Superseded(self.name.clone(), newer));
                }
                let leads = session.leads(&name, &wanted).await?;
                if leads && newest == Some(epoch) {
                    // Queries are not signed, so only an update reveals a missing permission before a failover needs it.
                    session.ask(permission_check(zone, &name, &memory)?).await?;
                    return Ok(false);
                }
                let response = session.ask(update(zone.clone(), &wanted, &known, &mine)).await?.metadata.response_code;
                if matches!(response, ResponseCode::NXRRSet | ResponseCode::YXRRSet) {
                    sleep(AGAIN).await; // Somebody else was faster.
                    continue;
                }
                return match session.leads(&name, &wanted).await? {
                    true => Ok(!leads),
                    false => Err(DnsError::Ignored(self.server.clone())),
                };
            }
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(DnsError::Late(self.server.clone())))
    }

    /// Reads the addresses or the alias that the name currently has.
    pub(crate) async fn current(&self, limit: Duration) -> Result<Vec<String>, DnsError> {
        let work = async {
            let (name, session) = (parsed(&self.name)?, Session::open(self, limit).await?);
            let mut found = Vec::new();
            for kind in [RecordType::A, RecordType::AAAA] {
                found.extend(session.answers(&name, kind).await?.iter().map(|record| record.data.to_string()));
            }
            Ok(found)
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(DnsError::Late(self.server.clone())))
    }
}

/// A name as it is meant in a zone: from the root on.
fn parsed(text: &str) -> Result<Name, DnsError> {
    let mut name = Name::from_ascii(text).map_err(|error| DnsError::Name(text.to_owned(), error))?;
    name.set_fqdn(true);
    Ok(name)
}

fn target(host: &str) -> Result<RData, DnsError> {
    Ok(match IpAddr::from_str(host) {
        Ok(IpAddr::V4(addr)) => RData::A(addr.into()),
        Ok(IpAddr::V6(addr)) => RData::AAAA(addr.into()),
        Err(_) => RData::CNAME(CNAME(parsed(host)?)),
    })
}

/// The reign that a zone remembers.
fn epoch_of(data: &RData) -> Option<u64> {
    let RData::TXT(text) = data else { return None };
    let text = text.txt_data.iter().find_map(|part| std::str::from_utf8(part).ok()?.strip_prefix(EPOCH))?;
    text.parse().ok()
}

/// An update of a zone that changes nothing yet.
fn changes(zone: Name) -> Message {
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
    let mut message = changes(zone);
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

/// One message, so that nobody sees the name without a target; it does nothing unless the zone still remembers `known`.
fn update(zone: Name, wanted: &Record, known: &[Record], mine: &Record) -> Message {
    let mut message = changes(zone);
    if known.is_empty() {
        // RFC 2136, 2.4.3: an RRset does not exist.
        let mut none = Record::update0(mine.name.clone(), 0, RecordType::TXT);
        none.dns_class = DNSClass::NONE;
        message.add_pre_requisite(none);
    }
    for record in known {
        // 2.4.2: an RRset is exactly this.
        message.add_pre_requisite(Record::from_rdata(record.name.clone(), 0, record.data.clone()));
    }
    let led = LEADING.into_iter().map(|kind| (&wanted.name, kind));
    for (name, kind) in led.chain([(&mine.name, RecordType::TXT)]) {
        // 2.5.2: delete an RRset.
        let mut deleted = Record::update0(name.clone(), 0, kind);
        deleted.dns_class = DNSClass::ANY;
        message.add_update(deleted);
    }
    message.add_update(wanted.clone());
    message.add_update(mine.clone());
    message
}

fn signer(key: &Key) -> Result<TSigner, DnsError> {
    let secret = BASE64.decode(key.secret.expose_secret().trim().as_bytes());
    let secret = secret.map_err(|_| DnsError::Key("its secret is not Base64".to_owned()))?;
    let algorithm = match key.algorithm.trim() {
        "hmac-sha256" => TsigAlgorithm::HmacSha256,
        "hmac-sha384" => TsigAlgorithm::HmacSha384,
        "hmac-sha512" => TsigAlgorithm::HmacSha512,
        other => return Err(DnsError::Key(format!("{other} is not one of hmac-sha256, hmac-sha384, hmac-sha512"))),
    };
    TSigner::new(secret, algorithm, parsed(key.name.trim())?, FUDGE_S).map_err(|error| DnsError::Key(error.to_string()))
}

/// A connection to a name server.
struct Session<'a> {
    server: &'a str,
    exchange: DnsExchange<TokioRuntimeProvider>,
    /// What drives it; ends with it.
    _driver: JoinSet<()>,
}

impl<'a> Session<'a> {
    async fn open(place: &'a Place, limit: Duration) -> Result<Self, DnsError> {
        let server = &place.server;
        let unreachable = |error: &dyn ToString| DnsError::Unreachable(server.clone(), error.to_string());
        let mut found = lookup_host(server).await.map_err(|error| unreachable(&error))?;
        let addr = found.next().ok_or_else(|| unreachable(&"it has no address"))?;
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

    async fn ask(&self, message: Message) -> Result<DnsResponse, DnsError> {
        let answer = self.exchange.send(DnsRequest::new(message, DnsRequestOptions::default())).first_answer().await;
        let answer = answer.map_err(|error: NetError| match error {
            NetError::Timeout => DnsError::Late(self.server.to_owned()),
            error => DnsError::Unreachable(self.server.to_owned(), error.to_string()),
        })?;
        match answer.metadata.response_code {
            ResponseCode::NoError | ResponseCode::NXDomain | ResponseCode::NXRRSet | ResponseCode::YXRRSet => {
                Ok(answer)
            }
            code => Err(DnsError::Refused(self.server.to_owned(), code)),
        }
    }

    /// What `name` has of a type, or its alias, which is told whatever was asked for.
    async fn answers(&self, name: &Name, kind: RecordType) -> Result<Vec<Record>, DnsError> {
        let mut message = Message::query();
        message.metadata.recursion_desired = false;
        message.add_query(Query::query(name.clone(), kind));
        let answers = self.ask(message).await?.into_message().answers;
        Ok(answers.into_iter().filter(|record| record.name == *name).collect())
    }

    /// Whether `name` has `wanted` and nothing else that leads to a server.
    async fn leads(&self, name: &Name, wanted: &Record) -> Result<bool, DnsError> {
        let mut found = BTreeSet::new();
        for kind in [RecordType::A, RecordType::AAAA] {
            let own = self.answers(name, kind).await?;
            found.extend(own.into_iter().map(|record| (record.data.to_string(), record.ttl)));
        }
        Ok(found == BTreeSet::from([(wanted.data.to_string(), wanted.ttl)]))
    }
}
