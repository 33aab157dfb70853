//! Opens a dump, decompresses it, and counts the bytes that were read.

use std::{
    io::{self, Cursor, Read},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use flate2::read::MultiGzDecoder;

/// The magic bytes of a tar archive, and their offset.
const TAR_MAGIC: &[u8] = b"ustar";
const TAR_MAGIC_AT: usize = 257;

/// A reader that adds the number of bytes to a shared counter.
#[derive(Debug)]
pub struct Counted<R>(pub R, pub Arc<AtomicU64>);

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
pub fn decompress(input: impl Read + 'static) -> io::Result<Box<dyn Read>> {
    let (magic, input) = peek(input, 4)?;
    let text: Box<dyn Read> = match magic.as_slice() {
        [0x1F, 0x8B, ..] => Box::new(MultiGzDecoder::new(input)),
        // `pzstd` starts with a skippable frame.
        [0x28, 0xB5, 0x2F, 0xFD] | [0x50..=0x5F, 0x2A, 0x4D, 0x18] => Box::new(zstd::Decoder::new(input)?),
        _ => Box::new(input),
    };
    let (start, text) = peek(text, TAR_MAGIC_AT + TAR_MAGIC.len())?;
    let (format, command) = match start.as_slice() {
        [] => return Err(io::Error::other("it is empty")),
        [0x1F, 0x8B, ..] => ("gzip, twice", "gzip -dc"),
        [0xFD, b'7', b'z', b'X', ..] => ("xz", "xz -dc"),
        [b'B', b'Z', b'h', ..] => ("bzip2", "bzip2 -dc"),
        [0x04, 0x22, 0x4D, 0x18, ..] => ("lz4", "lz4 -dc"),
        [b'7', b'z', 0xBC, 0xAF, ..] => ("7z", "7z x -so"),
        [b'P', b'K', 3, 4, ..] => ("zip", "unzip -p"),
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => ("UTF-16", "iconv -f UTF-16 -t UTF-8"),
        _ if start.get(TAR_MAGIC_AT..) == Some(TAR_MAGIC) && start.contains(&0) => ("tar", "tar -xOf"),
        _ => return Ok(Box::new(text)),
    };
    Err(io::Error::other(format!("it is in the format {format}; pipe it through `{command}`, and name no file")))
}

/// Returns the first `count` bytes, and a reader that starts with them again.
///
/// # Errors
/// The input cannot be read.
pub fn peek<R: Read>(mut input: R, count: usize) -> io::Result<(Vec<u8>, impl Read)> {
    let mut start = Vec::new();
    input.by_ref().take(count as u64).read_to_end(&mut start)?;
    Ok((start.clone(), Cursor::new(start).chain(input)))
}
