//! Compresses with zstd and encrypts with age, and reverses both.

use std::{
    io::{self, BufRead, BufReader, BufWriter, Read, Write},
    sync::Arc,
};

use age::{Decryptor, Encryptor, Identity, Recipient, pq, stream::StreamWriter, x25519};

use crate::{Kind, Result};

/// The zstd level. Level 1 is three times as fast as gzip, and compresses InnoDB pages as well as level 3.
const LEVEL: i32 = 1;
const BUFFER: usize = 256 * 1024;
/// Length of an X25519 public key. A post-quantum one is much longer, and its start identifies it.
const PUBLIC_KEY_LEN: usize = 62;

/// A key pair of any type that `age-keygen` creates.
struct Key {
    identity: Box<dyn Identity + Send + Sync>,
    recipient: Box<dyn Recipient + Send + Sync>,
    public: String,
}

impl Key {
    fn parse(line: &str) -> Option<Self> {
        let classic = line.parse::<x25519::Identity>().ok().map(|key| Self::new(key.to_public(), key));
        classic.or_else(|| line.parse::<pq::Identity>().ok().map(|key| Self::new(key.to_public(), key)))
    }

    fn new(
        recipient: impl Recipient + ToString + Send + Sync + 'static,
        identity: impl Identity + Send + Sync + 'static,
    ) -> Self {
        let public = recipient.to_string().chars().take(PUBLIC_KEY_LEN).collect();
        Self { identity: Box::new(identity), recipient: Box::new(recipient), public }
    }
}

/// The private keys of a repository. The first encrypts, and all decrypt. Without any, nothing is encrypted.
#[derive(Clone, Default, derive_more::Debug)]
#[debug("Keys({:?})", self.recipient())]
pub(crate) struct Keys(Arc<Vec<Key>>);

impl Keys {
    /// Parses the output of `age-keygen`.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        match lines.map(Key::parse).collect::<Option<Vec<_>>>() {
            Some(keys) if !keys.is_empty() => Ok(Self(Arc::new(keys))),
            _ => Err(Kind::InvalidSettings
                .error("the encryption key is invalid; it must be the output of age-keygen (AGE-SECRET-KEY-...)")),
        }
    }

    /// Returns the public key to which new objects are encrypted.
    pub(crate) fn recipient(&self) -> Option<String> {
        self.0.first().map(|key| key.public.clone())
    }

    /// Returns why an object for `recipient` cannot be read, if it cannot.
    pub(crate) fn missing(&self, recipient: Option<&str>) -> Option<String> {
        let recipient = recipient.filter(|wanted| self.0.iter().all(|key| key.public != *wanted))?;
        Some(format!("it is encrypted for {recipient}, and the encryption Secret lacks that key"))
    }

    /// Writes what `produce` writes to `output`, compressed and encrypted.
    pub(crate) fn encode(
        &self,
        output: &mut dyn Write,
        produce: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut writer = self.writer(output)?;
        compress(&mut writer, produce)?;
        writer.finish().map(drop)
    }

    /// Returns a writer that encrypts for the first key, if there is one.
    pub(crate) fn writer<W: Write>(&self, output: W) -> io::Result<Writer<W>> {
        let Some(key) = self.0.first() else { return Ok(Writer::Plain(output)) };
        let encryptor = Encryptor::with_recipients([&*key.recipient as _].into_iter()).map_err(io::Error::other)?;
        Ok(Writer::Encrypted(Box::new(encryptor.wrap_output(output)?)))
    }

    /// Passes the original content of `input` to `consume`.
    pub(crate) fn decode<T>(
        &self,
        input: &mut dyn Read,
        encrypted: bool,
        consume: impl FnOnce(&mut dyn BufRead) -> io::Result<T>,
    ) -> io::Result<T> {
        if !encrypted {
            return decompress(input, consume);
        }
        let decrypted = Decryptor::new(input).and_then(|it| it.decrypt(self.0.iter().map(|key| &*key.identity as _)));
        decompress(&mut decrypted.map_err(io::Error::other)?, consume)
    }
}

/// The result of [`Keys::writer`]. Its output is complete only after [`Writer::finish`].
pub(crate) enum Writer<W> {
    Plain(W),
    Encrypted(Box<StreamWriter<W>>),
}

impl<W: Write> Writer<W> {
    pub(crate) fn finish(self) -> io::Result<W> {
        match self {
            Self::Plain(output) => Ok(output),
            Self::Encrypted(output) => output.finish(),
        }
    }

    fn output(&mut self) -> &mut dyn Write {
        match self {
            Self::Plain(output) => output,
            Self::Encrypted(output) => output,
        }
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output().flush()
    }
}

fn compress(output: &mut dyn Write, produce: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> io::Result<()> {
    let mut encoder = zstd::Encoder::new(output, LEVEL)?;
    encoder.include_checksum(true)?;
    let mut buffered = BufWriter::with_capacity(BUFFER, encoder);
    produce(&mut buffered)?;
    buffered.into_inner().map_err(io::IntoInnerError::into_error)?.finish().map(drop)
}

fn decompress<T>(input: &mut dyn Read, consume: impl FnOnce(&mut dyn BufRead) -> io::Result<T>) -> io::Result<T> {
    let mut decoder = BufReader::with_capacity(BUFFER, zstd::Decoder::new(input)?);
    let result = consume(&mut decoder)?;
    // The checksum and the last authentication tag are at the very end.
    io::copy(&mut decoder, &mut io::sink())?;
    Ok(result)
}
