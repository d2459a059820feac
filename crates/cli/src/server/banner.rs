//! Formats the startup banner of a node.

use config::ServerConfig;

/// The banner, for stdout.
pub(crate) fn of(config: &ServerConfig) -> String {
    let members = match config.initial_cluster.len() {
        _ if data_dir::has_node(&config.data_dir) => "restarts from its data".to_owned(),
        0 => "joins or founds a cluster".to_owned(),
        _ if config.policy.permission != startup::MayFound::Listed => "joins a cluster".to_owned(),
        1 => "one durable node".to_owned(),
        several => format!("one of {several} members"),
    };
    let endpoints: Vec<&str> =
        config.advertise_client_urls.iter().map(|url| url.trim_start_matches("http://")).collect();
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
    // Without the flag the protocol comes from the data directory, which is not open yet.
    let spoken = config.protocol.map_or_else(String::new, |kind| format!(" · {}", kind.name()));
    format!(
        "trimaran {}  node {:?}  {members}{spoken}\n  \
         Clients    {}\n  \
         {keyspaces}{zookeeper}{consul}Peers      {}\n  \
         {dashboard}Data       {}\n  \
         etcdctl    export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={}\n  \
         {secured}   Ctrl-C stops\n",
        env!("CARGO_PKG_VERSION"),
        config.name,
        config.advertise_client_urls.join(", "),
        config.initial_advertise_peer_urls.join(", "),
        config.data_dir.display(),
        endpoints.join(","),
    )
}

/// One line for each listener for ZooKeeper's clients.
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

/// One line for each listener for Consul's clients and for DNS.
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

/// A summary of the TLS settings.
fn secured(config: &ServerConfig) -> &'static str {
    let peers = config.listen_peer.iter().all(|listen| listen.secure);
    let zookeeper = &config.zookeeper;
    let clients = [&config.listen_client, &zookeeper.listen, &zookeeper.listen_linearizable];
    // Consul's clients on the same host commonly use no TLS.
    let consul = config.consul.listen.iter().filter(|it| !it.address.is_local());
    let clients = clients.into_iter().flatten().chain(consul).all(|it| it.secure);
    let asks = config.verifies_clients() && config.verifies_consul_clients();
    match (clients && peers, asks) {
        (false, _) if clients => "TLS for clients, none between nodes.",
        (true, true) => "TLS with client and peer certificates.",
        // Whether authentication is enabled is known only after contact with the cluster.
        (true, false) => {
            "TLS without client certificates. `trimaran auth status` shows whether clients must log in."
        }
        (false, _) => "No TLS: use only on a trusted network.",
    }
}
