//! A buffered connection that sends requests and receives the responses in order.

use super::call::{Call, Parser, Response, Transport};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use xtask::Result;

/// The minimum free buffer space for a read. This is enough for any datagram in the benchmarks.
const READ_BYTES: usize = 4096;
/// The maximum number of concurrent connection attempts. More would overflow the server's listen
/// backlog.
const OPENING_MAX: usize = 64;

enum Socket {
    Tcp(TcpStream),
    Udp(UdpSocket),
}

pub(super) struct Connection {
    socket: Socket,
    /// Encoded requests that have not been sent yet.
    output: Vec<u8>,
    /// The receive buffer. The range `parsed..filled` has been received but not yet parsed.
    input: Vec<u8>,
    parsed: usize,
    filled: usize,
}

impl Connection {
    /// Opens a connection using the transport that `call` requires.
    pub(super) async fn open(address: &str, call: &Call) -> Result<Self> {
        let socket = if matches!(call.transport, Transport::Udp) {
            let socket = UdpSocket::bind("0.0.0.0:0").await?;
            socket.connect(address).await?;
            Socket::Udp(socket)
        } else {
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            Socket::Tcp(socket)
        };
        let mut new = Self { socket, output: Vec::new(), input: Vec::new(), parsed: 0, filled: 0 };
        if let Transport::Session(request, parse) = call.transport {
            new.output = request();
            new.flush().await?;
            while new.parse_with(parse)?.is_none() {
                new.read().await?;
            }
        }
        Ok(new)
    }

    /// Opens `count` connections, spread evenly across the addresses.
    pub(super) async fn open_many(
        addresses: &[String],
        count: usize,
        call: &Call,
    ) -> Result<Vec<Self>> {
        let permits = Rc::new(Semaphore::new(OPENING_MAX));
        let mut tasks = JoinSet::new();
        for address in addresses.iter().cycle().take(count) {
            let permits = Rc::clone(&permits);
            let address = address.clone();
            let call = call.clone();
            tasks.spawn_local(async move {
                let _permit = permits.acquire().await?;
                let opened = Self::open(&address, &call).await;
                Ok(opened.map_err(|error| format!("failed to connect to {address}: {error}"))?)
            });
        }
        join(tasks).await
    }

    /// Buffers a request until the next [`Self::flush`].
    pub(super) fn push(&mut self, call: &Call, key: u64) {
        (call.encode)(key, &mut self.output);
    }

    pub(super) async fn flush(&mut self) -> Result {
        match &mut self.socket {
            _ if self.output.is_empty() => {}
            Socket::Tcp(socket) => socket.write_all(&self.output).await?,
            Socket::Udp(socket) => _ = socket.send(&self.output).await?,
        }
        self.output.clear();
        Ok(())
    }

    pub(super) async fn send(&mut self, call: &Call, key: u64) -> Result {
        self.push(call, key);
        self.flush().await
    }

    /// Sends one request and waits for its response.
    pub(super) async fn call(&mut self, call: &Call, key: u64) -> Result<Response> {
        self.send(call, key).await?;
        self.receive(call).await
    }

    pub(super) async fn receive(&mut self, call: &Call) -> Result<Response> {
        loop {
            if let Some(response) = self.received(call)? {
                return Ok(response);
            }
            self.read().await?;
        }
    }

    /// Returns the next response if it is already buffered, without reading from the socket.
    pub(super) fn received(&mut self, call: &Call) -> Result<Option<Response>> {
        match self.parse_with(call.parse)? {
            Some(Response { size, .. }) if size < call.size_min => {
                Err(format!("response size is {size}, expected at least {}", call.size_min).into())
            }
            response => Ok(response),
        }
    }

    fn parse_with(&mut self, parse: Parser) -> Result<Option<Response>> {
        if self.parsed == self.filled {
            return Ok(None);
        }
        let response = parse(self.input.get(self.parsed..self.filled).unwrap_or_default())?;
        self.parsed += response.map_or(0, |it| it.len);
        Ok(response)
    }

    async fn read(&mut self) -> Result {
        self.input.copy_within(self.parsed..self.filled, 0);
        (self.parsed, self.filled) = (0, self.filled - self.parsed);
        if self.input.len() < self.filled + READ_BYTES {
            self.input.resize(2 * self.filled + READ_BYTES, 0);
        }
        let mut capacity = ReadBuf::new(self.input.get_mut(self.filled..).unwrap_or_default());
        poll_fn(|cx| match &mut self.socket {
            Socket::Tcp(socket) => Pin::new(socket).poll_read(cx, &mut capacity),
            Socket::Udp(socket) => socket.poll_recv(cx, &mut capacity),
        })
        .await?;
        if capacity.filled().is_empty() {
            return Err("connection closed by the server".into());
        }
        self.filled += capacity.filled().len();
        Ok(())
    }
}

/// Waits for all tasks and returns their results, or the first error.
pub(super) async fn join<T: 'static>(mut tasks: JoinSet<Result<T>>) -> Result<Vec<T>> {
    let mut results = Vec::new();
    while let Some(result) = tasks.join_next().await {
        results.push(result??);
    }
    Ok(results)
}
