//! Performs a dry run of a server command line for `doctor`. It runs the same checks as a real
//! startup, followed by in-memory TLS handshakes.

use super::agent::PreparedAgent;
use super::consul::PreparedConsul;
use super::{
    PreparedNode, agent, auto_tls, consul, parse, prepare, proxy, replaced_zookeeper_script,
};
use crate::failure::{Failure, FailureText};
use crate::help;
use config::ServerConfig;
use diagnosis::doctor::command_line::DryRunFacts;
use flags::env::ProcessEnv;
use flags::{Program, Settings};
use server::Listeners;
use std::ffi::OsString;
use tls::{Rejected, Security, Target};
use treatment::Notices;

const NOT_A_SERVER_COMMAND: &str = "this command line does not start a server\n  \
     try: start it with `trimaran server`, `trimaran agent`, `trimaran proxy`, `etcd`, `java` \
     or `consul agent`, and set any environment variables before `trimaran doctor`";

/// Dry-runs the command line `words`, which may omit the leading `trimaran` or `trimaran server`.
/// If `client` is set, its certificates are also tested against the server's.
pub(crate) fn collect_facts(
    words: &[OsString],
    client: Option<&Security>,
) -> Result<DryRunFacts, Failure> {
    let Some((path, rest)) = words.split_first() else {
        return Err(Failure::arguments(NOT_A_SERVER_COMMAND));
    };
    let first = path.to_string_lossy();
    let (program, words) = if first.starts_with('-') {
        return try_node(Program::Trimaran, words, client);
    } else if first.contains('=') {
        return Err(Failure::arguments(NOT_A_SERVER_COMMAND));
    } else if ["server", "agent", "proxy"].contains(&&*first) {
        (Program::Trimaran, words)
    } else {
        (Program::named(path), rest)
    };
    let command = words.first().and_then(|it| it.to_str()).unwrap_or_default();
    let flags = words.get(1..).unwrap_or_default();
    match (program, command) {
        (Program::Trimaran, "server") => try_node(program, flags, client),
        (Program::Trimaran, _) if flags::is_java_line(words) => try_node(program, words, client),
        (Program::ZooKeeperScript, _) => failed(replaced_zookeeper_script()),
        (Program::Etcd, _) => try_node(program, words, client),
        (Program::Trimaran, "proxy") => try_proxy(flags).or_else(failed),
        (Program::Trimaran, "agent") => {
            agent::prepare(crate::help::parse(flags)?).map(of_agent).or_else(failed)
        }
        (Program::Consul, "agent") => match consul::prepare(flags) {
            Ok(PreparedConsul::Agent(agent)) => Ok(of_agent(*agent)),
            Ok(PreparedConsul::Server { server, .. }) => Ok(of_node(&server.config, client)),
            Err(failure) => failed(failure),
        },
        _ => Err(Failure::arguments(NOT_A_SERVER_COMMAND)),
    }
}

fn passed(notices: Notices) -> DryRunFacts {
    DryRunFacts { notices: Some(notices), ..DryRunFacts::default() }
}

/// Records a startup failure. Usage errors and help text are passed through, so that they print as
/// in a real startup.
fn failed(failure: Failure) -> Result<DryRunFacts, Failure> {
    match failure.text {
        FailureText::Plain(failure) => Ok(DryRunFacts { failure, ..DryRunFacts::default() }),
        FailureText::Clap(_) | FailureText::Reported => Err(failure),
    }
}

fn try_proxy(words: &[OsString]) -> Result<DryRunFacts, Failure> {
    let proxy = proxy::prepare(&help::parse(words)?)?;
    let occupied = Vec::from_iter(proxy.is_occupied.then(|| proxy.address.to_string()));
    Ok(DryRunFacts { occupied, ..passed(Notices::default()) })
}

fn try_node(
    program: Program,
    words: &[OsString],
    client: Option<&Security>,
) -> Result<DryRunFacts, Failure> {
    match parse(words).and_then(|args| prepare(program, &args)) {
        Ok(PreparedNode { resolved, verdict: Ok(()), .. }) => Ok(of_node(&resolved.config, client)),
        Ok(PreparedNode { resolved, verdict: Err(failure), .. }) => {
            Ok(DryRunFacts { notices: Some(resolved.config.notices), ..failed(failure)? })
        }
        Err(failure) => {
            let mut facts = failed(failure)?;
            if let Some(config) = despite_rejections(program, words) {
                add_handshakes(&mut facts, &config, client);
            }
            Ok(facts)
        }
    }
}

fn of_agent(agent: PreparedAgent) -> DryRunFacts {
    let occupied = agent.occupied.iter().map(ToString::to_string).collect();
    DryRunFacts { occupied, ..passed(agent.options.config.notices) }
}

/// Collects the results for a node that would start successfully.
fn of_node(config: &ServerConfig, client: Option<&Security>) -> DryRunFacts {
    let mut facts = passed(config.notices.clone());
    facts.occupied.extend(Listeners::occupied(config).iter().flatten().map(ToString::to_string));
    if data_dir::holder(&config.data_dir).is_some() {
        facts.occupied.push(config.data_dir.display().to_string());
    }
    if config.policy.permission == startup::BootstrapMode::Uninitialized {
        facts.notices.get_or_insert_default().warn(
            config.data_dir.display().to_string(),
            "this directory has no data, so the member only starts if its cluster contacts it",
            "to create a new cluster, run the command once with --init",
        );
    }
    add_handshakes(&mut facts, config, client);
    facts
}

/// Resolves the configuration while ignoring unsupported flags and insecure listeners. Those errors
/// must not hide the need to reissue certificates, which takes longer to fix.
fn despite_rejections(program: Program, words: &[OsString]) -> Option<ServerConfig> {
    let mut args = parse(words).ok()?;
    args.set("insecure", Some("true".into()));
    let settings = Settings::for_program(program, &args, &ProcessEnv).ok()?;
    flags::resolve(&settings).ok().map(|it| it.config)
}

fn add_handshakes(facts: &mut DryRunFacts, config: &ServerConfig, client: Option<&Security>) {
    if let Ok(config) = auto_tls::without_pending(config) {
        facts.peers = Some(Vec::from_iter(server::rehearse_peers(&config).err()));
        facts.clients = try_client(&config, client);
    }
}

/// Returns the TLS handshake errors that the client would get at the secure client URLs. Returns
/// `None` if TLS is enabled but there is no client to test with.
fn try_client(config: &ServerConfig, client: Option<&Security>) -> Option<Vec<String>> {
    let Some(options) = &config.client_tls else { return Some(Vec::new()) };
    let client = client?;
    let server = Security::new(options.clone()).ok()?;
    let file = options.files.own.as_ref()?.certificate.display();
    let urls = config.advertise_client_urls.iter().map(|url| Target::new(url));
    let rejections = urls.filter(Target::is_secure).filter_map(|url| {
        Some(match tls::rehearse(client, &server, url.host()).err()? {
            Rejected::Server(why) => format!("{file}: {why}"),
            Rejected::Client(why) => format!("the --cert client certificate: {why}"),
        })
    });
    let mut rejections: Vec<String> = rejections.collect();
    rejections.dedup();
    Some(rejections)
}
