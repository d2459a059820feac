//! Sends log lines to the local syslog daemon, reconnecting if it starts late or restarts.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use tracing::Level;

pub(super) const SOCKET: &str =
    if cfg!(target_os = "macos") { "/var/run/syslog" } else { "/dev/log" };

/// The syslog tag. Syslog can only be enabled through Consul settings, and existing daemon rules
/// match on this name.
const TAG: &str = "consul";

/// A syslog connection. Each write sends one message, which must start with a [`header`].
pub(super) struct Syslog {
    path: PathBuf,
    connection: Option<File>,
}

/// Formats an RFC 3164 message header. The daemon adds the timestamp and host name.
pub(super) fn header(facility: u8, level: Level) -> String {
    // As in Consul, `info` maps to the notice severity, so that it survives rules that drop lower
    // severities.
    let severity = match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 5,
        Level::DEBUG => 6,
        Level::TRACE => 7,
    };
    format!("<{}>{TAG}[{}]: ", u16::from(facility) * 8 + severity, std::process::id())
}

impl Syslog {
    pub(super) fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), connection: None }
    }
}

/// Connects to the syslog socket. Most daemons use a datagram socket, but syslog-ng may use a
/// stream socket.
fn connect(path: &Path) -> io::Result<OwnedFd> {
    let socket = UnixDatagram::unbound()?;
    match socket.connect(path) {
        Ok(()) => Ok(socket.into()),
        Err(_) => Ok(UnixStream::connect(path)?.into()),
    }
}

impl Write for Syslog {
    fn write(&mut self, message: &[u8]) -> io::Result<usize> {
        if self.connection.as_mut().is_none_or(|it| it.write_all(message).is_err()) {
            self.connection.insert(connect(&self.path)?.into()).write_all(message)?;
        }
        Ok(message.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::UnixListener;

    #[test]
    fn reconnects_to_a_late_or_restarted_daemon() {
        let path = std::env::temp_dir().join(format!("trimaran-syslog-{}", std::process::id()));
        let mut syslog = Syslog::new(&path);
        assert!(syslog.write(b"lost").is_err());

        let daemon = UnixDatagram::bind(&path).unwrap();
        syslog.write_all(header(16, Level::WARN).as_bytes()).unwrap();
        let mut start = [0; 12];
        daemon.recv(&mut start).unwrap();
        assert_eq!(&start, b"<132>consul[");
        // A child process of another test may briefly keep the socket open, so shut it down too.
        // macOS rejects that for an unconnected socket.
        _ = daemon.shutdown(std::net::Shutdown::Both);
        drop(daemon);
        std::fs::remove_file(&path).unwrap();

        let daemon = UnixListener::bind(&path).unwrap();
        syslog.write_all(b"next\n").unwrap();
        drop(syslog);
        assert_eq!(io::read_to_string(daemon.accept().unwrap().0).unwrap(), "next\n");
        std::fs::remove_file(&path).unwrap();
    }
}
