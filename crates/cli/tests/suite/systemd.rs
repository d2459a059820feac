//! Tests the systemd notifications of a joining member.

use crate::as_etcd::{called, words};
use crate::harness::{Running, TIMEOUT, directory, output, ports, wait_until};
use std::fs::{self, File};
use std::io::{Read, Write, copy};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::thread;
use std::time::Duration;

const EXTEND: &str = "EXTEND_TIMEOUT_USEC=";

/// A server, and a socket that stands in for systemd.
struct Unit {
    process: Running,
    socket: UnixDatagram,
}

impl Unit {
    fn start(dir: &Path, name: &str, flags: &str) -> Self {
        let mut command = called("trimaran", dir);
        // Use a relative path, because Unix socket paths have a short length limit.
        let folder = File::open(dir).unwrap();
        let folder_number = std::os::fd::AsRawFd::as_raw_fd(&folder);
        let socket =
            UnixDatagram::bind(format!("/proc/self/fd/{folder_number}/{name}.socket")).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        command.args(words(&format!("server --name {name} --data-dir {name} {flags}")));
        command.env("NOTIFY_SOCKET", format!("{name}.socket")).env("WATCHDOG_USEC", "400000");
        command.stderr(File::create(dir.join(format!("{name}.log"))).unwrap());
        Self { process: Running::start(command), socket }
    }

    fn next(&self) -> String {
        let mut buffer = [0; 256];
        let length = self.socket.recv(&mut buffer).unwrap();
        String::from_utf8_lossy(&buffer[..length]).into()
    }

    fn extensions_until_ready(&self) -> usize {
        let mut count = 0;
        wait_until("the unit is ready", || {
            let message = self.next();
            count += usize::from(message.contains(EXTEND));
            message.contains("READY=1")
        });
        count
    }

    /// Waits until the server is ready, and closes the socket. An unread socket would eventually
    /// block the server.
    fn detach(self) -> Running {
        assert_eq!(self.extensions_until_ready(), 0);
        self.process
    }

    /// Asserts that the server requests no timeout extension, using its watchdog messages to
    /// measure time.
    fn assert_no_extension(&self) {
        for _ in 0..15 {
            assert!(!self.next().contains(EXTEND));
        }
    }
}

/// Forwards each connection at no more than 2 MB/s.
fn slow_link(from: u16, to: u16) {
    let listener = TcpListener::bind(("127.0.0.1", from)).unwrap();
    thread::spawn(move || {
        for mut caller in listener.incoming().flatten() {
            let Ok(mut callee) = TcpStream::connect(("127.0.0.1", to)) else { continue };
            let [mut source, mut sink] = [&callee, &caller].map(|it| it.try_clone().unwrap());
            thread::spawn(move || {
                copy(&mut source, &mut sink).map(|_| sink.shutdown(Shutdown::Both))
            });
            thread::spawn(move || {
                let mut buffer = [0; 16 << 10];
                while let Ok(length @ 1..) = caller.read(&mut buffer)
                    && callee.write_all(&buffer[..length]).is_ok()
                {
                    thread::sleep(Duration::from_micros(length as u64 / 2));
                }
                callee.shutdown(Shutdown::Both)
            });
        }
    });
}

fn listen(client: u16, peer: u16) -> String {
    format!(
        "--listen-client-urls http://127.0.0.1:{client} --listen-peer-urls http://127.0.0.1:{peer}"
    )
}

/// Joins a member over a slow link, and asserts that it extends the start timeout.
fn assert_join_extends(dir: &Path, name: &str, member: u16) {
    let [client, peer, link] = ports();
    slow_link(link, peer);
    let join =
        format!("--join 127.0.0.1:{member} --initial-advertise-peer-urls http://127.0.0.1:{link}");
    let unit = Unit::start(dir, name, &format!("{} {join}", listen(client, peer)));
    assert!(unit.extensions_until_ready() >= 3, "{name}");
    unit.assert_no_extension();
}

/// Regression test: systemd killed a member whose initial copy took longer than `TimeoutStartSec`.
#[test]
#[ignore = "long"]
fn the_start_timeout_is_extended_only_while_a_log_or_checkpoint_is_being_copied() {
    let dir = directory("systemd-copy");
    let [client, peer, absent] = ports();
    let own = listen(client, peer);
    let members = format!("waiting=http://127.0.0.1:{peer},absent=http://127.0.0.1:{absent}");
    Unit::start(&dir, "waiting", &format!("{own} --initial-cluster {members}"))
        .assert_no_extension();

    let first = Unit::start(&dir, "first", &own).detach();
    let run = |line: &str| {
        let mut command = called("trimaran", &dir);
        command.stdin(File::open(dir.join("value")).unwrap());
        output(command, &words(&format!("--endpoints 127.0.0.1:{client} {line}"))).ok()
    };
    let mut value = vec![0; 1 << 19];
    for key in 0..16 {
        getrandom::fill(&mut value).unwrap();
        fs::write(dir.join("value"), &value).unwrap();
        run(&format!("put {key}"));
    }
    run("snapshot save backup");
    assert_join_extends(&dir, "by-log", client);
    drop(first);

    let url = format!("http://127.0.0.1:{peer}");
    run(&format!(
        "recover cluster --bump-revision=0 backup --name restored --data-dir restored --initial-cluster restored={url} --initial-advertise-peer-urls {url}"
    ));
    let _restored = Unit::start(&dir, "restored", &own).detach();
    assert_join_extends(&dir, "by-checkpoint", client);
}
