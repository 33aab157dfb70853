//! MySQL's client/server protocol, as far as the proxy must understand it. Nothing here performs I/O, and no input makes
//! it panic.

pub(crate) mod auth;
pub(crate) mod command;
pub(crate) mod handshake;
pub(crate) mod outcome;
pub(crate) mod response;
pub(crate) mod tracking;

/// Size of a packet's header: three bytes of length, and the sequence number.
pub(crate) const HEADER: usize = 4;
/// Largest payload of a packet. A payload of this size continues in the next packet.
pub(crate) const FRAGMENT: usize = 0xff_ffff;

/// A packet that violates the protocol, or exceeds a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a packet is malformed or too large")]
pub(crate) struct Malformed;

bitflags::bitflags! {
    /// The `CLIENT_` flags of the handshake.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub(crate) struct Capabilities: u32 {
        const CONNECT_WITH_DB = 1 << 3;
        const COMPRESS = 1 << 5;
        const PROTOCOL_41 = 1 << 9;
        const SSL = 1 << 11;
        const SECURE_CONNECTION = 1 << 15;
        const PLUGIN_AUTH = 1 << 19;
        const CONNECT_ATTRS = 1 << 20;
        const LENENC_AUTH = 1 << 21;
        const SESSION_TRACK = 1 << 23;
        const DEPRECATE_EOF = 1 << 24;
        const OPTIONAL_METADATA = 1 << 25;
        const ZSTD = 1 << 26;
        const QUERY_ATTRIBUTES = 1 << 27;
        const _ = !0;
    }

    /// The `SERVER_STATUS_` flags of an OK or EOF packet.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
    pub(crate) struct Status: u16 {
        const IN_TRANSACTION = 1;
        const AUTOCOMMIT = 1 << 1;
        const MORE_RESULTS = 1 << 3;
        const CURSOR_EXISTS = 1 << 6;
        const LAST_ROW_SENT = 1 << 7;
        const NO_BACKSLASH_ESCAPES = 1 << 9;
        const OUT_PARAMETERS = 1 << 12;
        const STATE_CHANGED = 1 << 14;
        const _ = !0;
    }
}

/// The unread rest of a payload.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn bytes(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        self.0.split_off(..count).ok_or(Malformed)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.bytes(N)?.try_into().map_err(|_| Malformed)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, Malformed> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, Malformed> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, Malformed> {
        self.array().map(u32::from_le_bytes)
    }

    /// Reads a length-encoded integer.
    pub(crate) fn number(&mut self) -> Result<u64, Malformed> {
        match self.u8()? {
            small @ ..=0xfa => Ok(small.into()),
            0xfc => self.u16().map(u64::from),
            0xfd => self.array().map(|[a, b, c]| u32::from_le_bytes([a, b, c, 0]).into()),
            0xfe => self.array().map(u64::from_le_bytes),
            _ => Err(Malformed),
        }
    }

    /// Reads a length-encoded integer that counts something.
    pub(crate) fn count(&mut self) -> Result<usize, Malformed> {
        self.number()?.try_into().map_err(|_| Malformed)
    }

    /// Reads a length-encoded string.
    pub(crate) fn string(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.count()?;
        self.bytes(length)
    }

    /// Reads a string whose length is its first byte.
    pub(crate) fn short_string(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.u8()?;
        self.bytes(length.into())
    }

    /// Reads up to a NUL byte, or to the end.
    pub(crate) fn terminated(&mut self) -> &'a [u8] {
        let (text, rest) = self.0.split_at(memchr::memchr(0, self.0).unwrap_or(self.0.len()));
        self.0 = rest.get(1..).unwrap_or_default();
        text
    }
}

/// Returns the payload length and the sequence number of the packet at the start of `input`, once its header is there.
pub(crate) fn header(input: &[u8]) -> Option<(usize, u8)> {
    let &[a, b, c, sequence] = input.first_chunk()?;
    Some((usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16, sequence))
}

/// Appends a header. `length` must not exceed [`FRAGMENT`].
pub(crate) fn put_header(output: &mut Vec<u8>, length: usize, sequence: u8) {
    let [a, b, c, ..] = length.to_le_bytes();
    output.extend([a, b, c, sequence]);
}

pub(crate) fn put_number(output: &mut Vec<u8>, number: u64) {
    match number.to_le_bytes() {
        [small @ ..0xfb, 0, 0, 0, 0, 0, 0, 0] => output.push(small),
        [a, b, 0, 0, 0, 0, 0, 0] => output.extend([0xfc, a, b]),
        [a, b, c, 0, 0, 0, 0, 0] => output.extend([0xfd, a, b, c]),
        all => output.extend([0xfe].into_iter().chain(all)),
    }
}

pub(crate) fn put_string(output: &mut Vec<u8>, text: &[u8]) {
    put_number(output, text.len() as u64);
    output.extend_from_slice(text);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_use_the_shortest_encoding() {
        for (number, length) in [(0, 1), (250, 1), (251, 3), (65_535, 3), (65_536, 4), (1 << 24, 9), (u64::MAX, 9)] {
            let mut bytes = Vec::new();
            put_number(&mut bytes, number);
            assert_eq!((bytes.len(), Reader(&bytes).number()), (length, Ok(number)));
        }
    }

    #[test]
    fn string_that_is_longer_than_its_packet_is_malformed() {
        assert_eq!(Reader(b"\xfe\xff\xff\xff\xff\xff\xff\xff\xffa").string(), Err(Malformed));
    }
}
