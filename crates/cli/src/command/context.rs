//! Resolves the options shared by all client commands: endpoints, credentials and output format.

use crate::args::options::ClientOptions;
use crate::args::{ClientArgs, transport};
use crate::failure::Failure;
use crate::os::admin_socket::{self, LocalNode, SocketRoute, SocketTrust};
use crate::os::password;
use crate::output::note;
use crate::print::{Format, Printer};
use client::own::ListKeyspacesRequest;
use client::wire::{Member, MemberListRequest};
use client::{Builder, Call, Client, Policy, Timeouts, Transport};
use flags::env::Environment;
use prost::Message;
use std::path::PathBuf;
use std::sync::Arc;
use tls::{Security, Stream, Target};
use tokio::time::timeout;

/// A linearizable request for the list of keyspaces.
pub(crate) const CURRENT_KEYSPACES: ListKeyspacesRequest =
    ListKeyspacesRequest { serializable: false, lock_lifetimes: false };

/// A request for the list of keyspaces from the member's local state. It may be stale, but does not
/// require a quorum.
pub(crate) const KNOWN_KEYSPACES: ListKeyspacesRequest =
    ListKeyspacesRequest { serializable: true, lock_lifetimes: false };

/// Client credentials other than a certificate.
#[derive(Clone)]
enum Credentials {
    User { name: String, password: String },
    Token(String),
}

/// Controls when a command may connect through a local node's administration socket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SocketSearch {
    Never,
    /// Use the sockets of the nodes at the endpoints, but only if the command could not succeed by
    /// logging in.
    IfOnlyWay,
    /// Use the sockets of the nodes at the endpoints, even if logging in would also work.
    AtEndpoints,
    /// Like `AtEndpoints`, but also fall back to the only node on this machine if its cluster is
    /// closed and nothing is listening on the default endpoint.
    Anywhere,
}

/// The limits set by `--max-request-bytes` and `--max-recv-bytes`. The error messages match
/// etcdctl's.
#[derive(Clone, Copy)]
pub(crate) struct SizeLimits {
    request: usize,
    response: usize,
}

impl SizeLimits {
    pub(crate) fn check_request(self, request: &impl Message) -> Result<(), Failure> {
        check_size("trying to send", request.encoded_len(), self.request)
    }

    pub(crate) fn check_response(self, response: &impl Message) -> Result<(), Failure> {
        check_size("grpc: received", response.encoded_len(), self.response)
    }
}

fn check_size(action: &str, bytes: usize, limit: usize) -> Result<(), Failure> {
    if bytes <= limit {
        return Ok(());
    }
    Err(Failure::error(format!(
        "rpc error: code = ResourceExhausted desc = {action} message larger than max ({bytes} vs. {limit})"
    )))
}

/// A configured client, together with the connection and output settings.
#[derive(Clone)]
pub(crate) struct ClientContext {
    pub(crate) client: Client,
    pub(crate) endpoints: Vec<String>,
    /// The keyspace selected by the user, if any.
    pub(crate) keyspace: Option<String>,
    pub(crate) timeouts: Timeouts,
    pub(crate) session_file: Option<PathBuf>,
    pub(crate) limits: SizeLimits,
    credentials: Option<Credentials>,
    pub(crate) transport: Transport,
    pub(crate) socket_search: SocketSearch,
    pub(crate) format: Format,
    pub(crate) hex: bool,
}

impl ClientContext {
    /// Resolves the options in order of precedence: flag, `TRIMARAN_…` variable, `ETCDCTL_…`
    /// variable, default.
    pub(crate) fn resolve(
        args: &ClientArgs,
        environment: &dyn Environment,
    ) -> Result<Self, Failure> {
        let options = ClientOptions::resolve(args, environment);
        if options.switch("debug")? {
            options.listing().iter().for_each(|line| note!("{line}"));
        }
        let timeouts = timeouts(&options)?;
        let limits = SizeLimits {
            request: options.limit("max-request-bytes")?,
            response: options.limit("max-recv-bytes")?,
        };
        let hex = options.switch("hex")?;
        let format = Format::parse(Some(options.text("write-out")))?;
        let endpoints = endpoints(&options)?;
        let mut transport = transport::resolve(&options)?;
        let named = Vec::from_iter(endpoints.iter().filter_map(|it| LocalNode::named(it)));
        if !named.is_empty() {
            transport.detour = Some(Arc::new(SocketRoute(named)));
        }
        let credentials = credentials(&options)?;
        // An empty --keyspace is an error, so that an unset variable in a script does not silently
        // select `default`.
        let keyspace = args.keyspace.clone().or(options.given("keyspace").map(str::to_owned));
        let client = builder(&endpoints, timeouts, &transport, credentials.as_ref());
        let client = keyspace.iter().fold(client, Builder::keyspace).build()?;
        let session_file = options.given("session-file").map(PathBuf::from);
        Ok(Self {
            client,
            endpoints,
            keyspace,
            timeouts,
            session_file,
            limits,
            credentials,
            transport,
            socket_search: SocketSearch::Never,
            format,
            hex,
        })
    }

    /// Enables the socket search in [`Self::find_socket`], to the extent that the client options
    /// permit.
    pub(crate) fn allow_search(
        &mut self,
        args: &ClientArgs,
        environment: &dyn Environment,
        reads_once: bool,
    ) {
        let options = ClientOptions::resolve(args, environment);
        let has_chosen = args.has_endpoints(environment) || options.given("cert").is_some();
        self.socket_search = if self.has_user() {
            SocketSearch::Never
        } else if has_chosen {
            SocketSearch::IfOnlyWay
        } else if admin_socket::may_guess() && reads_once {
            SocketSearch::Anywhere
        } else {
            SocketSearch::AtEndpoints
        };
    }

    /// Switches to an administration socket if one applies. Otherwise, returns hints to append to
    /// an error message, listing the sockets that the operator may have intended.
    pub(crate) async fn find_socket(&mut self) -> Result<String, Failure> {
        let search = self.socket_search;
        if search == SocketSearch::Never || self.has_socket() || !admin_socket::may_search() {
            return Ok(String::new());
        }
        // A socket presents no certificate. If the endpoints use TLS, do not let another account
        // impersonate the server through a socket.
        let has_tls = self.endpoints.iter().any(|it| self.url(it).starts_with("https://"));
        let trust = if has_tls { SocketTrust::OwnUser } else { SocketTrust::SystemAccounts };
        let mut nodes = admin_socket::search(&self.endpoints, trust, self.timeouts.dial).await;
        if nodes.iter().all(|it| it.endpoints.is_empty()) {
            // The default endpoint may belong to a proxy, a tunnel, or a node that has no socket.
            if search == SocketSearch::Anywhere
                && let [only] = Vec::from_iter(nodes.iter().filter(|it| it.is_trusted))[..]
                && only.description.as_ref().is_some_and(|it| it.is_closed)
                && !self.is_endpoint_taken().await
            {
                note!("using the only member on this machine: {}", only.url());
                let mut only = only.clone();
                only.endpoints = vec![only.url()];
                self.endpoints = vec![only.url()];
                return self.route_through(vec![only]).map(|()| String::new());
            }
            // If the user chose the endpoints, do not suggest trusted nodes. They would have
            // matched if they served one of those endpoints.
            nodes.retain(|it| search != SocketSearch::IfOnlyWay || !it.is_trusted);
            return Ok(nodes.iter().map(LocalNode::hint).collect());
        }
        // Prefer the client port if it is open, so that `status` sees the same view as clients.
        nodes.retain(|node| {
            let saves_login = search != SocketSearch::IfOnlyWay
                && !node.endpoints.is_empty()
                && node.description.as_ref().is_some_and(|it| it.needs_credentials);
            saves_login || node.is_only_way()
        });
        if !nodes.is_empty() {
            self.route_through(nodes)?;
        }
        Ok(String::new())
    }

    async fn is_endpoint_taken(&self) -> bool {
        let endpoint = self.endpoints.first().map_or("", String::as_str);
        let dialled = timeout(self.timeouts.dial, tls::dial(None, endpoint)).await;
        !matches!(dialled, Ok(Err(why)) if why.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    fn route_through(&mut self, nodes: Vec<LocalNode>) -> Result<(), Failure> {
        // Try local nodes first. A request that is tunneled to another member would lose its
        // response if the local member were removed.
        let mut endpoints = self.endpoints.clone();
        endpoints.sort_by_key(|it| !nodes.iter().any(|node| node.endpoints.contains(it)));
        self.transport.detour = Some(Arc::new(SocketRoute(nodes)));
        let client = builder(&endpoints, self.timeouts, &self.transport, self.credentials.as_ref());
        self.client = self.keyspace.iter().fold(client, Builder::keyspace).build()?;
        Ok(())
    }

    /// Returns true if the client connects through an administration socket.
    pub(crate) const fn has_socket(&self) -> bool {
        self.transport.detour.is_some()
    }

    /// Returns the members, using a linearizable read.
    pub(crate) async fn members(&self) -> Result<Vec<Member>, client::Error> {
        Ok(self.client.send(MemberListRequest { linearizable: true }).await?.members)
    }

    /// Sends a best-effort request. Returns `None` if it fails or takes longer than the dial
    /// timeout.
    pub(crate) async fn try_send<C: Call>(&self, to: &Client, request: C) -> Option<C::Response> {
        timeout(self.timeouts.dial, to.send(request)).await.ok()?.ok()
    }

    /// Opens a raw connection for HTTP requests. The caller must enforce a timeout.
    pub(crate) async fn dial(&self, endpoint: &str) -> std::io::Result<Stream> {
        self.transport.dial(&Target::new(&self.url(endpoint))).await
    }

    /// Returns the `Host` header value for an endpoint.
    pub(crate) fn host(&self, endpoint: &str) -> String {
        let url = self.url(endpoint);
        let host = url.split('/').nth(2).filter(|_| !url.starts_with("unix"));
        host.unwrap_or("localhost").into()
    }

    /// Returns the printer for non-tabular responses. Fails if the format is `table`.
    pub(crate) fn printer(&self) -> Result<Printer, Failure> {
        Ok(Printer { format: self.format.lines()?, hex: self.hex })
    }

    /// Returns the client's TLS configuration.
    pub(crate) fn security(&self) -> Option<Arc<Security>> {
        self.transport.security.clone()
    }

    /// Returns true if the client has a password or a token.
    pub(crate) const fn has_user(&self) -> bool {
        self.credentials.is_some()
    }

    /// Returns the endpoint as a URL, adding the scheme if it is missing.
    fn url(&self, endpoint: &str) -> String {
        let url = match endpoint.trim() {
            url if url.contains("://") => url.to_owned(),
            address if self.transport.secure => format!("https://{address}"),
            address => format!("http://{address}"),
        };
        url.replacen("://:", "://localhost:", 1)
    }

    /// Creates a client with the same settings as `client` that balances requests using `policy`.
    pub(crate) fn balanced(&self, policy: Policy) -> Result<Client, Failure> {
        let builder =
            builder(&self.endpoints, self.timeouts, &self.transport, self.credentials.as_ref());
        Ok(self.keyspace.iter().fold(builder, Builder::keyspace).policy(policy).build()?)
    }

    /// Returns a copy of this context that only connects to `endpoint`.
    pub(crate) fn at(&self, endpoint: &str) -> Result<Self, Failure> {
        Ok(Self { client: self.of(endpoint)?, endpoints: vec![endpoint.into()], ..self.clone() })
    }

    /// Creates a client that only connects to `endpoint`.
    pub(crate) fn of(&self, endpoint: &str) -> Result<Client, Failure> {
        let builder =
            builder(&[endpoint], self.timeouts, &self.transport, self.credentials.as_ref());
        Ok(builder.build()?.plain())
    }
}

fn builder(
    endpoints: &[impl AsRef<str>],
    timeouts: Timeouts,
    transport: &Transport,
    credentials: Option<&Credentials>,
) -> Builder {
    let builder = Client::builder(endpoints).transport(transport.clone());
    let builder = builder.timeout(timeouts.command).connect_timeout(timeouts.dial);
    match credentials {
        Some(Credentials::User { name, password }) => builder.user(name, password),
        Some(Credentials::Token(token)) => builder.token(token),
        None => builder,
    }
}

fn timeouts(options: &ClientOptions) -> Result<Timeouts, Failure> {
    options.duration("keepalive-time")?;
    options.duration("keepalive-timeout")?;
    let command = options.duration("command-timeout")?;
    let dial = options.duration("dial-timeout")?;
    Ok(Timeouts { dial: if dial.is_zero() { command } else { dial }, command })
}

fn endpoints(options: &ClientOptions) -> Result<Vec<String>, Failure> {
    let is_insecure = options.switch("insecure-discovery")?;
    match options.given("discovery-srv") {
        Some(domain) if is_insecure => {
            let suffix = options.given("discovery-srv-name");
            flags::client_urls(domain, suffix).map_err(Failure::error)
        }
        Some(_) => Err(Failure::feature(
            "--insecure-discovery=false is not supported, because certificates are verified \
             against each endpoint's host name, not the discovery domain\n  \
             try: list the members' https URLs in --endpoints",
        )),
        // Tolerate a trailing comma, which scripts often leave when they build the list.
        None => Ok(options.text("endpoints").trim_matches(',').split(',').map(endpoint).collect()),
    }
}

/// Normalizes an endpoint. Like etcdctl, accepts Unix socket paths without the `//`.
fn endpoint(text: &str) -> String {
    match text.trim().split_once(':') {
        Some((scheme @ ("unix" | "unixs"), path)) if !path.starts_with("//") => {
            format!("{scheme}://{path}")
        }
        _ => text.trim().to_owned(),
    }
}

/// Resolves the credentials: a token, `NAME:PASSWORD`, or a name with a separate password. Prompts
/// for the password if it is missing.
fn credentials(options: &ClientOptions) -> Result<Option<Credentials>, Failure> {
    if let Some(token) = options.given("auth-jwt-token") {
        return Ok(Some(Credentials::Token(token.to_owned())));
    }
    let Some(user) = options.given("user") else { return Ok(None) };
    let (name, password) = match (options.given("password"), user.split_once(':')) {
        (Some(password), _) => (user, password.to_owned()),
        (None, Some((name, password))) => (name, password.to_owned()),
        (None, None) => (user, password::prompt("Password: ")?),
    };
    Ok(Some(Credentials::User { name: name.to_owned(), password }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flags::env::FixedEnv;

    #[tokio::test]
    async fn secure_discovery_error_names_the_flag() {
        let made = FixedEnv(&[("ETCDCTL_DISCOVERY_SRV", "x"), ("ETCDCTL_INSECURE_DISCOVERY", "0")]);
        let failure = ClientContext::resolve(&ClientArgs::default(), &made).err();
        let words = failure.map(|failure| failure.words()).unwrap_or_default();
        assert!(words.contains("--insecure-discovery=false is not supported"), "{words}");
    }

    #[tokio::test]
    async fn endpoints_may_come_from_etcdctls_variable() {
        let made = FixedEnv(&[("ETCDCTL_ENDPOINTS", "ftp://a:1")]);
        let failure = ClientContext::resolve(&ClientArgs::default(), &made).err();
        let words = failure.map(|failure| failure.words()).unwrap_or_default();
        assert!(words.contains("ftp://a:1"), "{words}");
    }
}
