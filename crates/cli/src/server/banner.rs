//! Formats a node's startup banner.

use config::ServerConfig;
use diagnosis::text::{escape, quote};

/// Formats the banner to print on stdout.
pub(crate) fn of(config: &ServerConfig) -> String {
    let members = match config.initial_cluster.len() {
        _ if data_dir::has_node(&config.data_dir) => "restarting from existing data".to_owned(),
        0 => "joining or bootstrapping a cluster".to_owned(),
        _ if config.policy.permission != startup::BootstrapMode::Listed => {
            "joining a cluster".to_owned()
        }
        1 => "single-member cluster".to_owned(),
        several => format!("one of {several} members"),
    };
    let endpoints: Vec<&str> =
        config.advertise_client_urls.iter().map(|url| url.trim_start_matches("http://")).collect();
    let endpoints = quote(&endpoints.join(","));
    let secured = secured(config);
    let keyspaces = config.advertise_keyspace_urls.iter();
    let keyspaces: String =
        keyspaces.map(|(name, url)| format!("Keyspace   {url} ({name})\n  ")).collect();
    let zookeeper = zookeeper(config);
    let consul = consul(config);
    let is_beside_grpc = config.dashboard.is_some() && config.listen_http.is_empty();
    let dashboard =
        config.advertise_client_urls.iter().find(|url| is_beside_grpc && url.starts_with("http"));
    let dashboard = dashboard.map_or_else(String::new, |url| format!("Dashboard  {url}/ui\n  "));
    // Without the flag, the protocol is read from the data directory, which is not open yet.
    let spoken = config.protocol.map_or_else(String::new, |kind| format!(" · {}", kind.name()));
    format!(
        "trimaran {}  member {:?}  {members}{spoken}\n  \
         Clients    {}\n  \
         {keyspaces}{zookeeper}{consul}Peers      {}\n  \
         {dashboard}Data       {}\n  \
         Status     trimaran status --endpoints {endpoints}\n  \
         etcdctl    export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}\n  \
         {secured}   Ctrl-C to stop\n",
        env!("CARGO_PKG_VERSION"),
        config.name,
        config.advertise_client_urls.join(", "),
        config.initial_advertise_peer_urls.join(", "),
        escape(&config.data_dir.to_string_lossy()),
    )
}

/// Formats one line per ZooKeeper listener.
fn zookeeper(config: &ServerConfig) -> String {
    let local = config.zookeeper.listen.iter().map(|it| (it, ""));
    let linearizable =
        config.zookeeper.listen_linearizable.iter().map(|it| (it, " (linearizable reads)"));
    let mut lines = String::new();
    for (listen, note) in local.chain(linearizable) {
        let scheme = if listen.secure { "tls" } else { "tcp" };
        lines.push_str(&format!("ZooKeeper  {scheme}://{}{note}\n  ", listen.address));
    }
    lines
}

/// Formats one line per Consul HTTP or DNS listener.
fn consul(config: &ServerConfig) -> String {
    let mut lines = String::new();
    for listen in &config.consul.listen {
        let scheme = match (listen.address.tcp().is_some(), listen.secure) {
            (true, false) => "http://",
            (true, true) => "https://",
            (false, _) => "",
        };
        lines.push_str(&format!("Consul     {scheme}{}\n  ", listen.address));
    }
    for address in &config.consul.listen_dns {
        lines.push_str(&format!("DNS        {address} (*.{})\n  ", config.consul.settings.domain));
    }
    lines
}

/// Summarizes the TLS settings.
fn secured(config: &ServerConfig) -> &'static str {
    let peers = config.listen_peer.iter().all(|listen| listen.secure);
    let zookeeper = &config.zookeeper;
    let clients = [&config.listen_client, &zookeeper.listen, &zookeeper.listen_linearizable];
    // Ignore local Consul listeners, since clients on the same host commonly connect without TLS.
    let consul = config.consul.listen.iter().filter(|it| !it.address.is_local());
    let clients = clients.into_iter().flatten().chain(consul).all(|it| it.secure);
    let requests = config.verifies_clients() && config.verifies_consul_clients();
    match (clients && peers, requests) {
        (false, _) if clients => "TLS for clients, but not between members.",
        (true, true) => "TLS with client and peer certificates.",
        // The node cannot tell whether authentication is enabled until it has contacted the
        // cluster.
        (true, false) => {
            "TLS without client certificates. Run `trimaran auth status` to see if \
             authentication is enabled."
        }
        (false, _) => "No TLS: use only on a trusted network.",
    }
}
