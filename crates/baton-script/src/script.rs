//! Splits a script into statements as the `mysql` client does, without holding a whole statement in memory.

use std::io::{self, Read};

use super::tokens::{Context, opens, step};

/// Number of bytes that are read at a time.
const CHUNK: usize = 64 * 1024;
/// Longest part of a line between statements that is examined, in bytes.
const LINE_MAX: usize = 256;
/// First line of a MariaDB dump, which only the client of MariaDB understands.
const SANDBOX: &[u8] = b"/*!999999";

/// The reason why a part of a statement ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The statement is complete. Its text does not include the delimiter.
    Delimiter,
    /// The statement continues.
    Limit,
    /// The script has ended.
    Input,
}

/// An item between two statements.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Gap {
    Newline,
    /// A comment that runs to the end of its line, with its first [`LINE_MAX`] bytes.
    Comment(Vec<u8>),
    /// A `DELIMITER` command.
    Delimiter,
    Statement,
    End,
}

/// A script that is being read.
pub(super) struct Script<R> {
    reader: R,
    buffer: Vec<u8>,
    position: usize,
    context: Context,
    pub(super) delimiter: Vec<u8>,
    /// If set, collects the bytes between statements.
    pub(super) skipped: Option<Vec<u8>>,
}

impl<R: Read> Script<R> {
    pub(super) fn new(reader: R) -> Self {
        Self {
            reader,
            buffer: Vec::new(),
            position: 0,
            context: Context::Code,
            delimiter: b";".to_vec(),
            skipped: None,
        }
    }

    /// Returns the unread bytes: at least `count`, unless the line or the script ends earlier. It does not wait for
    /// more than a line, because the writer of a pipe may wait for that line's result before it sends the next.
    fn peek(&mut self, count: usize) -> io::Result<&[u8]> {
        while self.buffer.len() - self.position < count && !self.buffer[self.position..].contains(&b'\n') {
            self.buffer.drain(..self.position);
            self.position = 0;
            let kept = self.buffer.len();
            self.buffer.resize(kept + CHUNK, 0);
            let read = self.reader.read(&mut self.buffer[kept..])?;
            self.buffer.truncate(kept + read);
            if read == 0 {
                break;
            }
        }
        Ok(&self.buffer[self.position..])
    }

    /// Passes over bytes between statements.
    fn skip(&mut self, length: usize) {
        if let Some(skipped) = &mut self.skipped {
            skipped.extend_from_slice(&self.buffer[self.position..][..length]);
        }
        self.position += length;
    }

    /// Reads up to the next item between statements, or to the start of a statement.
    pub(super) fn gap(&mut self) -> io::Result<Gap> {
        loop {
            let in_comment = self.context == Context::BlockComment;
            let (length, context) = match self.peek(LINE_MAX)? {
                [] => return Ok(Gap::End),
                [b'\n', ..] => {
                    self.skip(1);
                    return Ok(Gap::Newline);
                }
                [b'*', b'/', ..] if in_comment => (2, Context::Code),
                _ if in_comment => (1, Context::BlockComment),
                // A byte order mark.
                [0xEF, 0xBB, 0xBF, ..] => (3, Context::Code),
                [space, ..] if space.is_ascii_whitespace() => (1, Context::Code),
                next if opens(next) == Some(Context::LineComment) => return self.rest_of_line().map(Gap::Comment),
                next if opens(next) == Some(Context::BlockComment) || next.starts_with(SANDBOX) => {
                    (2, Context::BlockComment)
                }
                next if next.get(..10).is_some_and(|word| word.eq_ignore_ascii_case(b"delimiter ")) => {
                    return self.change_delimiter();
                }
                _ => return Ok(Gap::Statement),
            };
            self.skip(length);
            self.context = context;
        }
    }

    fn rest_of_line(&mut self) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        while let Some(&byte) = self.peek(1)?.first().filter(|byte| **byte != b'\n') {
            line.extend((line.len() < LINE_MAX).then_some(byte));
            self.skip(1);
        }
        Ok(line)
    }

    fn change_delimiter(&mut self) -> io::Result<Gap> {
        let line = self.rest_of_line()?;
        let word = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).nth(1);
        self.delimiter = word.ok_or_else(|| io::Error::other("DELIMITER has no argument"))?.to_vec();
        Ok(Gap::Delimiter)
    }

    /// Replaces `text` with the next part of the current statement, of about `limit` bytes at most.
    pub(super) fn read(&mut self, text: &mut Vec<u8>, limit: usize) -> io::Result<End> {
        text.clear();
        while text.len() < limit {
            if self.peek(LINE_MAX)?.is_empty() {
                return Ok(End::Input);
            }
            let next = &self.buffer[self.position..];
            if self.context == Context::Code && next.starts_with(&self.delimiter) {
                self.position += self.delimiter.len();
                return Ok(End::Delimiter);
            }
            let (length, context) = step(self.context, next);
            text.extend_from_slice(&next[..length]);
            self.position += length;
            self.context = context;
        }
        Ok(End::Limit)
    }
}
