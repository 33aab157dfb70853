//! The server side of MySQL's text protocol, as far as the stand-ins need it.

use std::io;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

/// Protocol 4.1 with transactions, multiple statements and results, and authentication plugins.
const CAPABILITIES: u32 = 0x000b_a20d;
const AUTOCOMMIT: u8 = 0x02;
const MORE_RESULTS: u8 = 0x08;
const COM_QUIT: u8 = 0x01;
const COM_QUERY: u8 = 0x03;
const OK: [u8; 7] = [0, 0, 0, AUTOCOMMIT, 0, 0, 0];

type Stream = BufReader<TcpStream>;

/// Greets the client and accepts whatever login it sends.
pub(super) async fn accept_login(stream: &mut Stream) -> io::Result<()> {
    let [first, second, third, fourth] = CAPABILITIES.to_le_bytes();
    let greeting = [
        b"\x0a8.0.33\0\x01\0\0\0scramble\0".as_slice(),
        &[first, second, 45, AUTOCOMMIT, 0, third, fourth, 21],
        &[0; 10],
        b"123456789012\0mysql_native_password\0",
    ];
    stream.write_all(&packet(0, &greeting.concat())).await?;
    read_packet(stream).await?;
    stream.write_all(&packet(2, &OK)).await
}

/// Returns the next statement, or `None` when the client quits. Any other command succeeds without an effect.
pub(super) async fn next_query(stream: &mut Stream) -> io::Result<Option<Vec<u8>>> {
    loop {
        match read_packet(stream).await?.split_first() {
            Some((&COM_QUERY, statement)) => return Ok(Some(statement.to_vec())),
            Some((&COM_QUIT, _)) | None => return Ok(None),
            Some(_) => stream.write_all(&packet(1, &OK)).await?,
        }
    }
}

async fn read_packet(stream: &mut Stream) -> io::Result<Vec<u8>> {
    let length = stream.read_u32_le().await? & 0x00ff_ffff;
    let mut payload = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    stream.read_exact(&mut payload).await?;
    Ok(payload)
}

fn packet(sequence: u8, payload: &[u8]) -> Vec<u8> {
    let [first, second, third, ..] = payload.len().to_le_bytes();
    [&[first, second, third, sequence], payload].concat()
}

fn length(number: usize) -> Vec<u8> {
    let [first, second, third, ..] = number.to_le_bytes();
    if number < 251 { vec![first] } else { vec![0xfd, first, second, third] }
}

fn text(value: &str) -> Vec<u8> {
    [&length(value.len()), value.as_bytes()].concat()
}

/// The packets of a response to a query.
#[derive(Debug, Default)]
pub(super) struct Response {
    bytes: Vec<u8>,
    sequence: u8,
}

impl Response {
    /// Adds the result of one statement. All columns are strings.
    pub(super) fn result(&mut self, columns: &[String], rows: &[Vec<Option<String>>], more: bool) {
        let status = if more { AUTOCOMMIT | MORE_RESULTS } else { AUTOCOMMIT };
        if columns.is_empty() {
            return self.push(&[0, 0, 0, status, 0, 0, 0]);
        }
        self.push(&length(columns.len()));
        for name in columns {
            let names = ["def", "", "", "", name, ""].map(text).concat();
            self.push(&[names.as_slice(), &[0x0c, 45, 0, 0, 1, 0, 0, 0xfd, 0, 0, 0, 0, 0]].concat());
        }
        self.push(&[0xfe, 0, 0, status, 0]);
        for row in rows {
            self.push(
                &row.iter().flat_map(|cell| cell.as_deref().map_or_else(|| vec![0xfb], text)).collect::<Vec<_>>(),
            );
        }
        self.push(&[0xfe, 0, 0, status, 0]);
    }

    pub(super) fn error(&mut self, code: u16, message: &str) {
        self.push(&[&[0xff], code.to_le_bytes().as_slice(), b"#HY000", message.as_bytes()].concat());
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.bytes
    }

    fn push(&mut self, payload: &[u8]) {
        self.sequence = self.sequence.wrapping_add(1);
        self.bytes.extend(packet(self.sequence, payload));
    }
}
