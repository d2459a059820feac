//! Checks the names of a server's environment variables.
//!
//! A misspelled or invented `TRIMARAN_` variable is often meant to protect the server, so it is an
//! error. Container images set many `ETCD_` variables of their own, so those are only reported, unless
//! they refer to the root password or the master key.

use crate::env::{Environment, FixedEnv, OTHER_COMMANDS_OPTIONS, variable};
use crate::program::Program;
use crate::sources::args::ServerArgs;
use crate::sources::table;
use clap::CommandFactory;
use treatment::{Notices, Treatment};

const OWN_PREFIX: &str = "TRIMARAN_";
const ETCD_PREFIX: &str = "ETCD_";

/// Returns notices for the variables that match no flag.
pub(crate) fn check(environment: &dyn Environment, program: Program) -> Notices {
    let command = ServerArgs::command();
    let flags = command.get_arguments().filter_map(clap::Arg::get_long);
    // `--init` must be given deliberately, so it has no variable.
    let flags = Vec::from_iter(flags.filter(|it| *it != "init"));
    let mut notices = Notices::default();
    for name in environment.names() {
        let Some(prefix) = [OWN_PREFIX, ETCD_PREFIX].into_iter().find(|it| name.starts_with(it))
        else {
            continue;
        };
        let as_flag = name.trim_start_matches(prefix).replace('_', "-").to_lowercase();
        let meant = table::nearest(&as_flag, &flags).map(|it| variable(prefix, it));
        let why = "this environment variable does not match any flag";
        let protects = table::is_about_a_secret(&as_flag);
        // As `etcd`, the server may be started by a script that uses the variable.
        let is_for_script = program == Program::Etcd && name == "ETCD_ROOT_PASSWORD";
        let is_strict = prefix == OWN_PREFIX || protects && !is_for_script;
        match (prefix, meant) {
            (_, Some(meant)) if meant == name => {}
            _ if !protects && environment.get(&name).is_none() => {}
            (OWN_PREFIX, _) if is_for_others(&name, environment) => {}
            (_, meant) if is_strict => {
                let as_file = Some(format!("{as_flag}-file")).filter(|it| flags.contains(&&**it));
                let hint = match (as_file, meant) {
                    (Some(flag), _) => {
                        format!("put the value in a file, and set {}", variable(prefix, &flag))
                    }
                    (None, Some(meant)) => format!("rename it to {meant}"),
                    (None, None) => "unset it, or see `trimaran server --help`".into(),
                };
                notices.reject(name, why, &hint);
            }
            (_, Some(meant)) => notices.warn(name, why, &format!("rename it to {meant}")),
            (_, None) if is_for_script => notices.warn(name, why, "use --root-password-file"),
            (_, None) => notices.add(name, Treatment::Ignored("etcd also ignores this variable")),
        }
    }
    notices
}

/// Like [`check`], but only for the variables that are about a secret. An agent has other options than
/// a server.
pub(crate) fn check_secrets(environment: &dyn Environment) -> Notices {
    let mut names = environment.names();
    names.retain(|it| it.starts_with(OWN_PREFIX) && table::is_about_a_secret(it));
    check(
        &FixedEnv(&Vec::from_iter(names.iter().map(|it| (it.as_str(), "set")))),
        Program::Trimaran,
    )
}

/// Returns true if another of our commands uses the variable, or if Kubernetes has derived it from
/// the name of a Service.
fn is_for_others(name: &str, environment: &dyn Environment) -> bool {
    let is_address = |name: &str| environment.get(name).is_some_and(|it| it.contains("://"));
    // A Service has a variable `NAME_PORT` with its first address, and others that start with
    // `NAME_PORT_` or `NAME_SERVICE_`.
    let mut services = ["_PORT", "_SERVICE_"]
        .into_iter()
        .flat_map(|it| name.match_indices(it))
        .filter_map(|(end, _)| name.get(..end));
    OTHER_COMMANDS_OPTIONS.split_whitespace().any(|it| variable(OWN_PREFIX, it) == name)
        || services.any(|it| {
            is_address(&format!("{it}_PORT"))
                || environment.get(&format!("{it}_SERVICE_HOST")).is_some()
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_variable_of_ours_is_rejected_with_a_hint() {
        for (name, hint) in [
            ("TRIMARAN_ROOT_PASSWORD", "set TRIMARAN_ROOT_PASSWORD_FILE"),
            ("ETCD_ROOT_PASSWORD", "set ETCD_ROOT_PASSWORD_FILE"),
            ("TRIMARAN_ENCRYPTION_KEYFILE", "rename it to TRIMARAN_ENCRYPTION_KEY_FILE"),
            ("TRIMARAN_data_dir", "rename it to TRIMARAN_DATA_DIR"),
            ("TRIMARAN_CLIENT_PORT", "unset it"),
            ("TRIMARAN_INIT", "unset it"),
        ] {
            let error = check(&FixedEnv(&[(name, "1")]), Program::Trimaran).check().unwrap_err();
            assert!(error.contains(name) && error.contains(hint), "{error}");
        }
    }

    #[test]
    fn variables_of_clients_and_of_kubernetes_services_are_accepted() {
        let variables = [
            ("TRIMARAN_DATA_DIR", "data"),
            ("TRIMARAN_ENDPOINTS", "n1:2379"),
            ("TRIMARAN_FENCE", "7"),
            ("TRIMARAN_PORT", "tcp://10.0.0.1:2379"),
            ("TRIMARAN_SERVICE_PORT_CLIENT", "2379"),
            ("TRIMARAN_EU_SERVICE_HOST", "10.0.0.2"),
            ("TRIMARAN_EU_PORT_2379_TCP_PROTO", "tcp"),
            ("ETCD_VERSION", "3"),
        ];
        assert_eq!(check(&FixedEnv(&variables), Program::Trimaran).check(), Ok(()));
    }
}
