//! A socket to a client or a server, with its buffers. An idle channel has no buffers.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
};

use crate::protocol::{FRAGMENT, HEADER, Malformed, header, put_header};

/// Size of one read from the socket.
const READ_SIZE: usize = 64 << 10;
/// Largest packet of a login, in bytes. The connection attributes alone can have 64 KiB.
const LOGIN_PACKET_MAX: usize = 80 << 10;
/// Idle time after which TCP checks that the peer still exists.
const KEEPALIVE: Duration = Duration::from_secs(60);

/// A plain or an encrypted socket.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

impl From<Malformed> for io::Error {
    fn from(error: Malformed) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Sets the options of a new socket. The proxy also works without them.
pub(crate) fn configure(socket: &TcpStream) {
    drop(socket.set_nodelay(true));
    drop(SockRef::from(socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE)));
}

/// One side of a connection.
pub(crate) struct Channel {
    stream: Box<dyn Stream>,
    input: Vec<u8>,
    /// Number of bytes at the start of `input` that have been used.
    used: usize,
    /// The bytes for the next [`Self::flush`].
    pub(crate) output: Vec<u8>,
    /// The sequence number of the next packet that [`Self::push`] adds.
    pub(crate) sequence: u8,
}

impl Channel {
    pub(crate) fn new(stream: impl Stream + 'static) -> Self {
        Self { stream: Box::new(stream), input: Vec::new(), used: 0, output: Vec::new(), sequence: 0 }
    }

    /// Continues with TLS. No input may be buffered, because it would be unprotected.
    pub(crate) async fn encrypt<S: Stream + 'static, F: Future<Output = io::Result<S>>>(
        &mut self,
        handshake: impl FnOnce(Box<dyn Stream>) -> F,
    ) -> io::Result<()> {
        if !self.unread().is_empty() {
            return Err(Malformed.into());
        }
        let plain = Self::new(std::mem::replace(&mut self.stream, Box::new(tokio::io::empty())));
        self.stream = Box::new(Box::pin(handshake(Box::new(ReadAhead(plain)))).await?);
        Ok(())
    }

    pub(crate) fn unread(&self) -> &[u8] {
        self.input.get(self.used..).unwrap_or_default()
    }

    pub(crate) fn unread_mut(&mut self) -> &mut [u8] {
        self.input.get_mut(self.used..).unwrap_or_default()
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.used += count;
        if self.used >= self.input.len() {
            (self.input, self.used) = (Vec::new(), 0);
        }
    }

    /// Waits for more input. The end of the stream is an error. Cancelling it loses nothing.
    pub(crate) async fn fill(&mut self) -> io::Result<()> {
        self.fill_at_most(usize::MAX).await
    }

    /// Waits for up to `limit` further bytes.
    pub(crate) fn fill_at_most(&mut self, limit: usize) -> impl Future<Output = io::Result<()>> {
        poll_fn(move |context| {
            self.poll_fill(context, limit)
                .map(|count| if count? == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) })
        })
    }

    /// Adds the bytes that have arrived to the input, and returns their number.
    fn poll_fill(&mut self, context: &mut Context<'_>, limit: usize) -> Poll<io::Result<usize>> {
        self.input.drain(..std::mem::take(&mut self.used));
        if self.input.capacity() - self.input.len() < READ_SIZE / 4 {
            self.input.reserve_exact(READ_SIZE);
        }
        let mut limited = (&mut self.stream).take(limit as u64);
        let read = pin!(limited.read_buf(&mut self.input)).poll(context);
        if self.input.is_empty() {
            self.input = Vec::new();
        }
        read
    }

    /// Waits for one whole packet of a login, and returns its payload.
    pub(crate) async fn receive(&mut self) -> io::Result<Vec<u8>> {
        loop {
            if let Some((length, sequence)) = header(self.unread()) {
                if length > LOGIN_PACKET_MAX {
                    self.sequence = sequence.wrapping_add(1);
                    self.skip(HEADER + length).await?;
                    return Err(io::Error::other(format!("a packet is larger than {} KiB", LOGIN_PACKET_MAX >> 10)));
                }
                if let Some(payload) = self.unread().get(HEADER..HEADER + length).map(<[u8]>::to_vec) {
                    self.consume(HEADER + length);
                    self.sequence = sequence.wrapping_add(1);
                    return Ok(payload);
                }
            }
            self.fill().await?;
        }
    }

    /// Discards input. Closing a socket with unread input would also discard the error that is sent before.
    async fn skip(&mut self, mut count: usize) -> io::Result<()> {
        loop {
            let available = count.min(self.unread().len());
            self.consume(available);
            count -= available;
            if count == 0 {
                return Ok(());
            }
            self.fill().await?;
        }
    }

    /// Adds a packet to the output.
    pub(crate) fn push(&mut self, payload: &[u8]) {
        let (whole, rest) = payload.split_at(payload.len() - payload.len() % FRAGMENT);
        for fragment in whole.chunks(FRAGMENT).chain([rest]) {
            put_header(&mut self.output, fragment.len(), self.sequence);
            self.output.extend_from_slice(fragment);
            self.sequence = self.sequence.wrapping_add(1);
        }
    }

    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        let output = std::mem::take(&mut self.output);
        self.stream.write_all(&output).await?;
        self.stream.flush().await
    }

    pub(crate) async fn send(&mut self, payload: &[u8]) -> io::Result<()> {
        self.push(payload);
        self.flush().await
    }

    /// Sends the output and closes the socket, as far as that is possible without waiting.
    pub(crate) async fn close(&mut self) {
        let output = std::mem::take(&mut self.output);
        poll_fn(|context| {
            let mut stream = Pin::new(&mut self.stream);
            drop((stream.as_mut().poll_write(context, &output), stream.poll_shutdown(context)));
            Poll::Ready(())
        })
        .await;
    }
}

/// The socket under TLS, which would otherwise make a system call for every 4 KiB.
struct ReadAhead(Channel);

impl AsyncRead for ReadAhead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        target: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.0.unread().is_empty() {
            ready!(self.0.poll_fill(context, usize::MAX))?;
        }
        let bytes = self.0.unread().get(..target.remaining()).unwrap_or(self.0.unread());
        let count = bytes.len();
        target.put_slice(bytes);
        self.0.consume(count);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.stream).poll_shutdown(context)
    }
}
