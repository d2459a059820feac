//! Splits a connection on which only the dialing side sends data. Any thread can write to the
//! sending half without blocking, while a task waits on the receiving half for the connection to
//! close.

use crate::connection::stream::Stream;
use crate::error::explained;
use parking_lot::Mutex;
use rustls::Connection;
use std::io::{self, IoSlice, Read, Write};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_rustls::TlsStream;

type SharedSession = Arc<Mutex<Connection>>;

/// The sending half.
#[derive(Debug)]
pub struct Sending {
    socket: OwnedWriteHalf,
    session: Option<SharedSession>,
}

/// The receiving half, which only detects that the connection has closed.
#[derive(Debug)]
pub struct Receiving {
    socket: OwnedReadHalf,
    session: Option<SharedSession>,
}

impl Stream {
    /// Splits the connection into halves. The remote side must not send any more data.
    #[must_use]
    pub fn one_way(self) -> (Receiving, Sending) {
        let (socket, session) = match self {
            Self::Plain(socket) => (socket, None),
            Self::Secure(stream, _) => match *stream {
                TlsStream::Client(stream) => {
                    let (socket, session) = stream.into_inner();
                    (socket, Some(Connection::Client(session)))
                }
                TlsStream::Server(stream) => {
                    let (socket, session) = stream.into_inner();
                    (socket, Some(Connection::Server(session)))
                }
            },
        };
        let session = session.map(|it| Arc::new(Mutex::new(it)));
        let (reading, writing) = socket.into_split();
        (
            Receiving { socket: reading, session: session.clone() },
            Sending { socket: writing, session },
        )
    }
}

impl Sending {
    /// Writes as much as possible without blocking. With TLS, some of the data may remain buffered
    /// until [`Self::try_flush`] is called.
    pub fn try_write_vectored(&self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        let Some(session) = &self.session else { return self.socket.try_write_vectored(parts) };
        let mut session = session.lock();
        self.send(&mut session)?;
        let taken = session.writer().write_vectored(parts)?;
        match self.send(&mut session) {
            Err(why) if why.kind() != io::ErrorKind::WouldBlock => Err(why),
            _ => Ok(taken),
        }
    }

    /// Writes buffered data to the socket. Fails with `WouldBlock` if some remains.
    pub fn try_flush(&self) -> io::Result<()> {
        self.session.as_ref().map_or(Ok(()), |session| self.send(&mut session.lock()))
    }

    /// Waits until the socket is writable.
    pub async fn writable(&self) -> io::Result<()> {
        self.socket.writable().await
    }

    /// Returns the underlying socket, for setting socket options.
    #[must_use]
    pub fn socket(&self) -> &TcpStream {
        self.socket.as_ref()
    }

    fn send(&self, session: &mut Connection) -> io::Result<()> {
        while session.wants_write() {
            session.write_tls(&mut NonBlocking(self.socket.as_ref()))?;
        }
        Ok(())
    }
}

impl Receiving {
    /// Waits until the connection closes, and returns the reason.
    pub async fn end(&mut self) -> io::Error {
        loop {
            match self.received().await {
                Ok(()) => {}
                Err(why) if why.kind() == io::ErrorKind::WouldBlock => {}
                Err(why) => return explained(why),
            }
        }
    }

    /// Processes incoming bytes, which with TLS may be a key update or `close_notify`.
    async fn received(&self) -> io::Result<()> {
        let unexpected_data = || {
            io::Error::new(io::ErrorKind::InvalidData, "the peer sent data on a one-way connection")
        };
        self.socket.readable().await?;
        let Some(session) = &self.session else {
            return match self.socket.try_read(&mut [0])? {
                0 => Err(io::ErrorKind::UnexpectedEof.into()),
                _ => Err(unexpected_data()),
            };
        };
        let mut session = session.lock();
        if session.read_tls(&mut NonBlocking(self.socket.as_ref()))? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let state = session.process_new_packets().map_err(io::Error::other)?;
        if state.plaintext_bytes_to_read() > 0 {
            return Err(unexpected_data());
        }
        if state.peer_has_closed() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }
}

/// An adapter that lets rustls read from and write to a socket without blocking.
struct NonBlocking<'a>(&'a TcpStream);

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for NonBlocking<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(bytes)
    }
}
