//! Tries a start line for `doctor`: reads its flags and files, but opens no port and writes nothing.

use crate::failure::Failure;
use crate::help;
use config::ServerConfig;
use diagnosis::doctor::start_line::StartLineFacts;
use flags::env::ProcessEnv;
use flags::{AUTO_DIR, ServerArgs, Settings};
use std::ffi::OsString;
use tls::{Options, Refused, Security, Target};

/// `words` may begin with the program and its command. `client` has the certificates of a client to try.
pub(crate) fn collect_facts(
    words: &[OsString],
    client: Option<&Security>,
) -> Result<StartLineFacts, Failure> {
    let is_flag = |word: &OsString| word.as_encoded_bytes().starts_with(b"-");
    let mut before_flags = words.iter().take_while(|it| !is_flag(it));
    if before_flags.any(|it| it.as_encoded_bytes().contains(&b'=')) {
        return Err(Failure::arguments(
            "the start line sets a variable; put that before `trimaran`",
        ));
    }
    let words: Vec<OsString> = words.iter().skip_while(|it| !is_flag(it)).cloned().collect();
    let mut args = help::parse::<ServerArgs>(&flags::with_two_dashes(&words))?;
    let settings = Settings::new(&args, &ProcessEnv).map_err(Failure::arguments)?;
    let mut flags = settings.unused().refusals;
    if let Err(why) = flags::resolve(&settings) {
        // One line for each listener that is open, and an indented one for its remedy.
        let errors = why.split("\n--").enumerate();
        flags.extend(errors.map(|(at, it)| if at == 0 { it.into() } else { format!("--{it}") }));
    }
    // An open listener must not hide what is wrong with the certificates.
    args.set("insecure", Some("true".into()));
    let resolved = Settings::new(&args, &ProcessEnv).and_then(|it| flags::resolve(&it));
    Ok(match resolved {
        Ok(resolved) => StartLineFacts { flags, ..try_certificates(resolved.config, client) },
        Err(_) => StartLineFacts { flags, ..StartLineFacts::default() },
    })
}

fn try_certificates(mut config: ServerConfig, client: Option<&Security>) -> StartLineFacts {
    // The node will generate these itself.
    let generated = config.data_dir.join(AUTO_DIR);
    let is_generated = |it: &mut Options| {
        it.files
            .own
            .as_ref()
            .is_some_and(|own| !own.key.exists() && own.key.starts_with(&generated))
    };
    config.client_tls.take_if(is_generated);
    config.peer_tls.take_if(is_generated);
    let all = [&config.client_tls, &config.peer_tls, &config.peer_client_tls].into_iter().flatten();
    let errors = all.filter_map(|options| Security::new(options.clone()).err());
    let mut files: Vec<String> = errors.map(|why| why.to_string()).collect();
    files.dedup();
    if !files.is_empty() {
        return StartLineFacts { files: Some(files), ..StartLineFacts::default() };
    }
    let peers = Vec::from_iter(server::rehearse_peers(&config).err());
    let clients = try_client(&config, client);
    StartLineFacts { flags: Vec::new(), files: Some(files), peers: Some(peers), clients }
}

/// Why the client would not get through at each secure client URL. `None` if that needs a client and there is none.
fn try_client(config: &ServerConfig, client: Option<&Security>) -> Option<Vec<String>> {
    let Some(options) = &config.client_tls else { return Some(Vec::new()) };
    let client = client?;
    let server = Security::new(options.clone()).ok()?;
    let file = options.files.own.as_ref()?.certificate.display();
    let urls = config.advertise_client_urls.iter().map(|url| Target::new(url));
    let refusals = urls.filter(Target::is_secure).filter_map(|url| {
        Some(match tls::rehearse(client, &server, url.host()).err()? {
            Refused::Server(why) => format!("{file}: {why}"),
            Refused::Client(why) => format!("the client of --cert: {why}"),
        })
    });
    let mut refusals: Vec<String> = refusals.collect();
    refusals.dedup();
    Some(refusals)
}
