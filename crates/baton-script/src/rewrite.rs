//! Copies a script to the `mysql` client, statement by statement, with the changes of [`Rules`]. Every statement stays
//! on its line, so that the line numbers in the client's errors match the original.

use std::io::{self, Read, Write};

use super::{
    rules::{Kind, Rules, Verdict},
    script::{End, Gap, Script},
};

/// Size of the part of a statement that is held in memory, in bytes.
const PART: usize = 1 << 20;
/// The first lines of dumps that end with [`FOOTER`].
const HEADERS: [&[u8]; 2] = [b"-- MySQL dump ", b"-- MariaDB dump "];
const FOOTER: &[u8] = b"-- Dump completed";

/// Checks whether `start`, the first bytes of a script, is that of a dump.
pub fn is_dump(start: &[u8]) -> bool {
    let contains = |part: &[u8]| start.windows(part.len()).any(|window| window == part);
    HEADERS.into_iter().chain([&b"@MYSQLDUMP_TEMP_LOG_BIN"[..]]).any(contains)
}

/// Copies the script. Unless it is a dump, every byte that the rules do not change is kept.
///
/// # Errors
/// The dump cannot be read, is cut off or has a statement that is refused, or the client has exited.
pub fn copy(input: impl Read, output: impl Write, rules: &mut Rules) -> io::Result<()> {
    let mut copy = Rewriter { script: Script::new(input), output, line: 1, unfinished: false, partial: false };
    let result = if rules.kind == Kind::Dump { copy.dump(rules) } else { copy.verbatim(rules) };
    if result.is_err() && copy.partial {
        // The client executes an unfinished statement when its input ends. An open parenthesis makes it a syntax error.
        drop(copy.output.write_all(b"\n("));
    }
    result.and(copy.output.flush())
}

struct Rewriter<R, W> {
    script: Script<R>,
    output: W,
    line: usize,
    /// Whether the dump has a header, and its footer has not been read yet.
    unfinished: bool,
    /// Whether a statement has been written in part.
    partial: bool,
}

impl<R: Read, W: Write> Rewriter<R, W> {
    fn verbatim(&mut self, rules: &mut Rules) -> io::Result<()> {
        loop {
            self.script.skipped = Some(Vec::new());
            let gap = self.script.gap()?;
            self.output.write_all(&self.script.skipped.take().unwrap_or_default())?;
            match gap {
                Gap::Statement => self.statement(rules)?,
                Gap::End => return Ok(()),
                Gap::Newline => self.output.flush()?,
                Gap::Comment(_) | Gap::Delimiter => {}
            }
        }
    }

    fn dump(&mut self, rules: &mut Rules) -> io::Result<()> {
        loop {
            match self.script.gap()? {
                Gap::Newline => self.skip(b"\n")?,
                Gap::Comment(text) if HEADERS.iter().any(|header| text.starts_with(header)) => self.unfinished = true,
                Gap::Comment(text) => self.unfinished &= !text.starts_with(FOOTER),
                Gap::Delimiter => self.output.write_all(&[b"DELIMITER ", &self.script.delimiter[..]].concat())?,
                Gap::Statement => self.statement(rules)?,
                Gap::End => return self.check(End::Input),
            }
        }
    }

    fn statement(&mut self, rules: &mut Rules) -> io::Result<()> {
        let mut part = Vec::new();
        let mut end = self.script.read(&mut part, PART)?;
        self.check(end)?;
        let runs = match rules.judge(&part) {
            Verdict::Refuse(why) => {
                return Err(io::Error::other(format!("the statement at line {} is refused, because {why}", self.line)));
            }
            Verdict::Run(edits) => {
                edits.into_iter().rev().for_each(|(range, text)| drop(part.splice(range, text.bytes())));
                true
            }
            Verdict::Omit => false,
        };
        loop {
            if runs { self.write(&part) } else { self.skip(&part) }?;
            if end != End::Limit {
                break;
            }
            end = self.script.read(&mut part, PART)?;
            self.check(end)?;
        }
        self.partial = false;
        if runs && end == End::Delimiter { self.output.write_all(&self.script.delimiter) } else { Ok(()) }
    }

    fn write(&mut self, text: &[u8]) -> io::Result<()> {
        self.line += newlines(text);
        self.partial = true;
        self.output.write_all(text)
    }

    /// Writes only the line breaks of `text`.
    fn skip(&mut self, text: &[u8]) -> io::Result<()> {
        let count = newlines(text);
        self.line += count;
        self.output.write_all(&b"\n".repeat(count))
    }

    fn check(&self, end: End) -> io::Result<()> {
        if end == End::Input && self.unfinished {
            let message = format!("it is cut off at line {}, and lacks the last line \"-- Dump completed\"", self.line);
            return Err(io::Error::other(message));
        }
        Ok(())
    }
}

fn newlines(text: &[u8]) -> usize {
    text.iter().filter(|byte| **byte == b'\n').count()
}
