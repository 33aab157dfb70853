//! Opens a dump, decompresses it, and counts the bytes that were read.

use std::{
    io::{self, Cursor, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use flate2::read::MultiGzDecoder;

/// A reader that adds the number of bytes to a shared counter.
pub(crate) struct Counted<R>(pub(crate) R, pub(crate) Arc<AtomicU64>);

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Returns the text of a dump that may be compressed with gzip or zstd.
///
/// # Errors
/// The dump cannot be read, is empty, or has another format.
pub(crate) fn decompress(mut input: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let mut magic = Vec::new();
    input.by_ref().take(4).read_to_end(&mut magic)?;
    let input = Cursor::new(magic.clone()).chain(input);
    let convert = |format: &str, command: &str| {
        Err(io::Error::other(format!("it is in the format {format}; pipe it through `{command}`, and name no file")))
    };
    match magic.as_slice() {
        [] => Err(io::Error::other("it is empty")),
        [0x1F, 0x8B, ..] => Ok(Box::new(MultiGzDecoder::new(input))),
        [0x28, 0xB5, 0x2F, 0xFD] => Ok(Box::new(zstd::Decoder::new(input)?)),
        [0xFD, b'7', b'z', b'X'] => convert("xz", "xz -dc"),
        [b'B', b'Z', b'h', _] => convert("bzip2", "bzip2 -dc"),
        [b'P', b'K', 3, 4] => convert("zip", "unzip -p"),
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => convert("UTF-16", "iconv -f UTF-16 -t UTF-8"),
        _ => Ok(Box::new(input)),
    }
}
