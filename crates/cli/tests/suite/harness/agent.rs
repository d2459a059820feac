//! Runs an agent process with its own directory and ports.

use super::consul::{self, Response};
use super::http::Request;
use super::{Output, Running, TIMEOUT, command, directory, output, ports, send, text, wait_until};
use rustix::process::Signal;
use serde_json::Value;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// An agent, which may or may not be running. It keeps its ports across restarts.
pub(crate) struct Agent {
    home: PathBuf,
    /// The command-line flags. If a flag is repeated, the last value wins.
    flags: Vec<String>,
    pub(crate) http: u16,
    pub(crate) dns: u16,
    process: Option<Running>,
}

impl Agent {
    /// Creates an agent named `h1` that will join these servers. `name` is the name of its
    /// directory.
    pub(crate) fn new(name: &str, servers: &str) -> Self {
        let home = directory(&format!("{name}-agent"));
        fs::create_dir_all(home.join("conf")).expect("a new directory");
        let [http, dns] = ports();
        let flags = vec![
            "--name=h1".into(),
            format!("--join={servers}"),
            format!("--data-dir={}", text(&home.join("data"))),
            format!("--config-dir={}", text(&home.join("conf"))),
            format!("--listen-consul-urls=http://127.0.0.1:{http}"),
            format!("--listen-dns-urls=dns://127.0.0.1:{dns}"),
        ];
        Self { home, flags, http, dns, process: None }
    }

    /// Creates and starts an agent, and waits until the servers receive its heartbeats.
    pub(crate) fn up(name: &str, servers: &str) -> Self {
        let mut agent = Self::new(name, servers);
        agent.start();
        agent.wait_until_heard();
        agent
    }

    /// Adds flags for the next start.
    pub(crate) fn add_flags(&mut self, flags: &[impl AsRef<str>]) {
        self.flags.extend(flags.iter().map(|it| it.as_ref().to_owned()));
    }

    /// Returns a path in the agent's directory, which contains `conf`, `data` and `log`.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.join(name)
    }

    /// Writes a file in the agent's directory.
    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::write(self.path(name), content).expect("write file");
    }

    fn command(&self) -> Command {
        let mut program = command();
        program.arg("agent").args(&self.flags);
        program
    }

    /// Starts the agent and waits until it is listening.
    pub(crate) fn start(&mut self) {
        let mut program = self.command();
        program.stderr(fs::File::create(self.path("log")).expect("a log"));
        self.process.insert(Running::start(program)).until("is listening on");
    }

    /// Runs the agent, expecting it to refuse to start, and returns the error.
    pub(crate) fn rejection(&self) -> String {
        let Output { code, out, err } = output(self.command(), &[]);
        assert!(code.is_some_and(|it| it != 0) && out.is_empty(), "{code:?} {out} {err}");
        err
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send(self.process.as_ref().expect("process is running").pid(), signal);
    }

    /// Waits for the agent to exit and returns its exit code.
    pub(crate) fn wait(&mut self) -> Option<i32> {
        self.process.take().expect("process is running").wait()
    }

    /// Stops the agent with a signal and returns its exit code.
    pub(crate) fn stop(&mut self, signal: Signal) -> Option<i32> {
        self.signal(signal);
        self.wait()
    }

    /// Returns the agent's log output since its last start.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(crate) fn wait_until_logged(&self, part: &str) {
        wait_until(&format!("the agent logs {part:?}"), || self.log().contains(part));
    }

    pub(crate) fn is_heard(&self) -> bool {
        self.call("GET /health", "").status == 200
    }

    pub(crate) fn wait_until_heard(&self) {
        wait_until("the servers receive the agent's heartbeat", || self.is_heard());
    }

    /// Returns the address of the agent's HTTP listener.
    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.http)
    }

    /// Sends a request without retrying.
    pub(crate) fn call(&self, request: &str, body: &str) -> Response {
        self.call_with("", request, body)
    }

    /// Sends a request with these header lines, without retrying.
    pub(crate) fn call_with(&self, headers: &str, request: &str, body: &str) -> Response {
        let socket = Request { headers, body, ..Request::new(request) }.send(&self.address());
        socket.and_then(Response::read).expect("a response")
    }

    /// Sends a `PUT` to a path under `/v1/` and asserts that it succeeds. Returns the JSON body, if
    /// any.
    #[track_caller]
    pub(crate) fn put(&self, path: &str, body: &str) -> Value {
        let response = self.call(&format!("PUT /v1/{path}"), body);
        assert_eq!(response.status, 200, "{path}: {response:?}");
        serde_json::from_str(&response.body).unwrap_or_default()
    }

    /// Returns the JSON at a path under `/v1/`.
    pub(crate) fn get(&self, path: &str) -> Value {
        self.call(&format!("GET /v1/{path}"), "").json()
    }

    /// Returns the IDs of the agent's services.
    pub(crate) fn services(&self) -> Vec<String> {
        self.get("agent/services").as_object().expect("an object").keys().cloned().collect()
    }

    /// Returns the number of instances of a service that the agent's DNS server reports.
    pub(crate) fn count_instances(&self, service: &str) -> u16 {
        consul::count_instances(self.dns, service, TIMEOUT).expect("a response")
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}:\n{}", self.path("log").display(), self.log());
        }
    }
}
