//! Resolves the options that all client commands share: endpoints, credentials and output format.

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

/// Lists the keyspaces as a leader confirms them.
pub(crate) const CURRENT_KEYSPACES: ListKeyspacesRequest =
    ListKeyspacesRequest { serializable: false, lock_lifetimes: false };

/// Lists them as the member knows them, which needs no quorum.
pub(crate) const KNOWN_KEYSPACES: ListKeyspacesRequest =
    ListKeyspacesRequest { serializable: true, lock_lifetimes: false };

/// How a client authenticates, apart from its certificate.
#[derive(Clone)]
enum Credentials {
    User { name: String, password: String },
    Token(String),
}

/// Which administration sockets a command may still choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SocketSearch {
    Never,
    /// Those of the nodes at its endpoints, if no login could replace them.
    IfOnlyWay,
    /// Also if a login could.
    AtEndpoints,
    /// Also that of the machine's only node, if its cluster is closed and nothing listens at the default endpoint.
    Anywhere,
}

/// `--max-request-bytes` and `--max-recv-bytes`. The errors are those of etcdctl.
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

/// A client and its output settings.
#[derive(Clone)]
pub(crate) struct ClientContext {
    pub(crate) client: Client,
    pub(crate) endpoints: Vec<String>,
    /// The keyspace, if one was named.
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
    /// flag > `TRIMARAN_…` > `ETCDCTL_…` > default.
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
        // An empty name is an error, so that an unset variable of a script does not select `default`.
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

    /// Lets [`Self::find_socket`] search, as far as the options leave that open.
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

    /// Goes through an administration socket from now on, if one applies. Otherwise it returns lines for an error, with the sockets that the operator may have meant.
    pub(crate) async fn find_socket(&mut self) -> Result<String, Failure> {
        let search = self.socket_search;
        if search == SocketSearch::Never || self.has_socket() || !admin_socket::may_search() {
            return Ok(String::new());
        }
        // A socket shows no certificate, so another account must not stand in for a server that has to.
        let has_tls = self.endpoints.iter().any(|it| self.url(it).starts_with("https://"));
        let trust = if has_tls { SocketTrust::OwnUser } else { SocketTrust::SystemAccounts };
        let mut nodes = admin_socket::search(&self.endpoints, trust, self.timeouts.dial).await;
        if nodes.iter().all(|it| it.endpoints.is_empty()) {
            // A proxy, a tunnel or a node without a socket may have the default endpoint.
            if search == SocketSearch::Anywhere
                && let [only] = Vec::from_iter(nodes.iter().filter(|it| it.is_trusted))[..]
                && only.description.as_ref().is_some_and(|it| it.is_closed)
                && !self.is_endpoint_taken().await
            {
                note!("using the only node of this machine: {}", only.url());
                let mut only = only.clone();
                only.endpoints = vec![only.url()];
                self.endpoints = vec![only.url()];
                return self.go_through(vec![only]).map(|()| String::new());
            }
            // A trusted node would have claimed a chosen endpoint of its own.
            nodes.retain(|it| search != SocketSearch::IfOnlyWay || !it.is_trusted);
            return Ok(nodes.iter().map(LocalNode::hint).collect());
        }
        // An open port is used as it is, so that `status` sees what clients see.
        nodes.retain(|node| {
            let saves_login = search != SocketSearch::IfOnlyWay
                && !node.endpoints.is_empty()
                && node.description.as_ref().is_some_and(|it| it.needs_credentials);
            saves_login || node.is_only_way()
        });
        if !nodes.is_empty() {
            self.go_through(nodes)?;
        }
        Ok(String::new())
    }

    async fn is_endpoint_taken(&self) -> bool {
        let endpoint = self.endpoints.first().map_or("", String::as_str);
        let dialled = timeout(self.timeouts.dial, tls::dial(None, endpoint)).await;
        !matches!(dialled, Ok(Err(why)) if why.kind() == std::io::ErrorKind::ConnectionRefused)
    }

    fn go_through(&mut self, nodes: Vec<LocalNode>) -> Result<(), Failure> {
        // The local ones come first: the removal of their member would cut off a response in a tunnel.
        let mut endpoints = self.endpoints.clone();
        endpoints.sort_by_key(|it| !nodes.iter().any(|node| node.endpoints.contains(it)));
        self.transport.detour = Some(Arc::new(SocketRoute(nodes)));
        let client = builder(&endpoints, self.timeouts, &self.transport, self.credentials.as_ref());
        self.client = self.keyspace.iter().fold(client, Builder::keyspace).build()?;
        Ok(())
    }

    /// Whether it reaches the members through an administration socket.
    pub(crate) const fn has_socket(&self) -> bool {
        self.transport.detour.is_some()
    }

    /// The members, as a leader confirms them.
    pub(crate) async fn members(&self) -> Result<Vec<Member>, client::Error> {
        Ok(self.client.send(MemberListRequest { linearizable: true }).await?.members)
    }

    /// Sends a request whose response the command can do without, and so waits only for the dial timeout.
    pub(crate) async fn try_send<C: Call>(&self, to: &Client, request: C) -> Option<C::Response> {
        timeout(self.timeouts.dial, to.send(request)).await.ok()?.ok()
    }

    /// Opens a connection for plain HTTP. The caller must enforce a timeout.
    pub(crate) async fn dial(&self, endpoint: &str) -> std::io::Result<Stream> {
        self.transport.dial(&Target::new(&self.url(endpoint))).await
    }

    /// The value of the header `Host` for an endpoint.
    pub(crate) fn host(&self, endpoint: &str) -> String {
        let url = self.url(endpoint);
        let host = url.split('/').nth(2).filter(|_| !url.starts_with("unix"));
        host.unwrap_or("localhost").into()
    }

    /// The printer for non-tabular responses. Fails if the format is `table`.
    pub(crate) fn printer(&self) -> Result<Printer, Failure> {
        Ok(Printer { format: self.format.lines()?, hex: self.hex })
    }

    /// The client's TLS configuration.
    pub(crate) fn security(&self) -> Option<Arc<Security>> {
        self.transport.security.clone()
    }

    /// Whether it has a password or a token.
    pub(crate) const fn has_user(&self) -> bool {
        self.credentials.is_some()
    }

    /// An endpoint with its scheme.
    fn url(&self, endpoint: &str) -> String {
        let url = match endpoint.trim() {
            url if url.contains("://") => url.to_owned(),
            address if self.transport.secure => format!("https://{address}"),
            address => format!("http://{address}"),
        };
        url.replacen("://:", "://localhost:", 1)
    }

    /// A client like `client`, which spreads its calls by this policy.
    pub(crate) fn balanced(&self, policy: Policy) -> Result<Client, Failure> {
        let builder =
            builder(&self.endpoints, self.timeouts, &self.transport, self.credentials.as_ref());
        Ok(self.keyspace.iter().fold(builder, Builder::keyspace).policy(policy).build()?)
    }

    /// The same settings for this endpoint only.
    pub(crate) fn at(&self, endpoint: &str) -> Result<Self, Failure> {
        Ok(Self { client: self.of(endpoint)?, endpoints: vec![endpoint.into()], ..self.clone() })
    }

    /// A client that connects to this endpoint only.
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
            "--insecure-discovery=false is not supported: a certificate is checked against the host of its endpoint, not \
             against the domain\n  try: --endpoints with the https URLs of the members",
        )),
        // Scripts that join a list often leave a comma at its end.
        None => Ok(options.text("endpoints").trim_matches(',').split(',').map(endpoint).collect()),
    }
}

/// etcdctl takes the path of a socket without `//` too.
fn endpoint(text: &str) -> String {
    match text.trim().split_once(':') {
        Some((scheme @ ("unix" | "unixs"), path)) if !path.starts_with("//") => {
            format!("{scheme}://{path}")
        }
        _ => text.trim().to_owned(),
    }
}

/// Takes a token, `NAME:PASSWORD`, or a name and a separate password. Prompts for a missing password.
fn credentials(options: &ClientOptions) -> Result<Option<Credentials>, Failure> {
    if let Some(token) = options.given("auth-jwt-token") {
        return Ok(Some(Credentials::Token(token.to_owned())));
    }
    let Some(user) = options.given("user") else { return Ok(None) };
    let (name, password) = match (options.given("password"), user.split_once(':')) {
        (Some(password), _) => (user, password.to_owned()),
        (None, Some((name, password))) => (name, password.to_owned()),
        (None, None) => (user, password::ask("Password: ")?),
    };
    Ok(Some(Credentials::User { name: name.to_owned(), password }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use flags::env::FixedEnv;

    #[tokio::test]
    async fn secure_discovery_is_refused_by_name() {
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
