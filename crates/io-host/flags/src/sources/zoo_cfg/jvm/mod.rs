//! Collects ZooKeeper system properties from the same places as a JVM: the command line and the
//! JVM's environment variables.
//!
//! ZooKeeper's startup scripts build the command line from shell files and environment variables.
//! Only a shell can evaluate those, so the scripts are left in place and invoke
//! `deploy/zookeeper/bin/java`. A node that bypasses the scripts could miss a setting that requires
//! authentication, so it refuses to start if it finds any of their input files or variables.

pub(crate) mod command_line;
mod logging;
#[cfg(test)]
mod tests;

use super::properties::{JAAS, Keys};
use super::table;
use crate::env::Environment;
use crate::sources::args::JvmArgs;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use treatment::Notices;

/// The hint that explains how to start a node through ZooKeeper's own scripts.
pub const USE_JAVA_WRAPPER: &str = "start the server with ZooKeeper's own startup script, and point the script at Trimaran's \
     `java` wrapper by setting JAVA_HOME=/usr/lib/trimaran, or JAVA=/usr/lib/trimaran/bin/java \
     in Debian's `environment` file (the release archive installs the wrapper under \
     /usr/local). The wrapper receives all options from the script. Set TRIMARAN_DOCTOR=true \
     for a dry run (see docs/migrate/zookeeper-config.md)";

/// The variables that the JVM reads before its command line. The command line overrides them.
const LEADING_VARIABLES: [&str; 2] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"];
/// The variable that the JVM reads after its command line. It overrides the command line.
const TRAILING_VARIABLE: &str = "_JAVA_OPTIONS";

/// The shell files that startup scripts source from the configuration directory.
const SHELL_FILES: [&str; 5] =
    ["java.env", "zookeeper-env.sh", "zkEnv.sh", "pulsar_env.sh", "environment"];

/// `zkServer.sh` turns this variable into `datadir.autocreate=false`.
const AUTOCREATE_VARIABLE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";

/// The properties that ZooKeeper reads without the prefix `zookeeper.`, and never from its file.
const UNPREFIXED: [&str; 3] = ["jute.maxbuffer", "readonlymode.enabled", JAAS];

/// The properties that require clients to authenticate. Anonymous clients are accepted unless one
/// of them is set.
const LOGIN_SWITCHES: [&str; 2] = ["sessionRequireClientSASLAuth", "enforce.auth.enabled"];

const NOT_PASSED: &str =
    "the startup script did not pass this property to Java, so it has no effect";
const MOVE_TO_FILE: &str = "move the setting to zoo.cfg, or remove it";

const WORDS: &str = "4lw.commands.whitelist";

/// The four-letter words that are enabled if no whitelist is configured.
///
/// Health probes written for ZooKeeper 3.4 use `ruok` without a whitelist, and that version cannot
/// be detected if the image does not include its JAR. `ruok` reveals less than `srvr`, which is
/// always enabled.
const WORDS_WITHOUT_LIST: &str = "ruok";

/// The four-letter words that are enabled by default when replacing ZooKeeper 3.4. That version
/// allows them without a whitelist, and they reveal only the server mode and counters.
const WORDS_OF_3_4: &str = "isro,mntr,ruok,stat,wchs";

/// The JVM arguments and environment that the node was started with.
pub(crate) struct Launch<'a> {
    pub(crate) args: &'a JvmArgs,
    pub(crate) environment: &'a dyn Environment,
}

impl Launch<'_> {
    /// Returns true if the node was started with a Java command line. In that case, a startup
    /// script has already added all of its options to the command line.
    fn is_java(&self) -> bool {
        self.args.jvm_option.iter().any(|it| command_line::is_main_class(it))
    }

    /// Adds the system properties to `keys`, which were read from `file`. Returns notices about any
    /// settings that the node would miss.
    pub(super) fn add_properties(&self, file: &Path, keys: &mut Keys) -> Notices {
        let properties = self.properties();
        for (key, value) in properties.clone() {
            if UNPREFIXED.contains(&key.as_str()) || !keys.contains_key(&key) {
                keys.insert(key, value);
            }
        }
        let mut notices = Notices::default();
        if self.args.jvm_option.iter().any(|it| it == command_line::STANDALONE_CLASS)
            && keys.keys().filter(|it| it.starts_with("server.")).count() > 1
        {
            let why =
                "this class runs a standalone server, but the configuration lists an ensemble";
            notices.reject("ZooKeeperServerMain", why, "remove the server.N lines");
        }
        if self.is_java() {
            self.reject_unused_shell_files(file, keys, &mut notices);
        } else {
            self.reject_shell_files(file, &mut notices);
        }
        self.report_script_variables(&mut notices, |key, value| {
            properties.contains_key(key) || keys.get(key).is_some_and(|it| it == value)
        });
        let is_3_4 = self.args.jvm_option.iter().any(|it| command_line::is_class_path_of_3_4(it));
        let words = if is_3_4 { WORDS_OF_3_4 } else { WORDS_WITHOUT_LIST };
        keys.entry(WORDS.into()).or_insert_with(|| words.into());
        notices
    }

    /// Returns the system properties that a JVM would see.
    fn properties(&self) -> Keys {
        let of_variable = |name: &str| parse(&self.environment.get(name).unwrap_or_default());
        let mut properties: Keys = LEADING_VARIABLES.into_iter().flat_map(of_variable).collect();
        let defined = self.args.properties.iter().map(|it| format!("-D{it}"));
        let options = defined.chain(self.args.jvm_option.clone());
        properties.extend(options.filter_map(|it| property(&it)));
        properties.extend(of_variable(TRAILING_VARIABLE));
        properties
    }

    /// Returns the shell files that a startup script might read for the configuration in `file`.
    fn shell_files(&self, file: &Path) -> BTreeSet<PathBuf> {
        // If the file is a symlink, a startup script may use the directory of either the link or
        // its target.
        let files = [std::path::absolute(file), file.canonicalize()].into_iter().flatten();
        let mut directories: Vec<PathBuf> =
            files.filter_map(|it| Some(it.parent()?.into())).collect();
        directories.extend(self.environment.get("ZOOCFGDIR").map(PathBuf::from));
        let mut candidates = BTreeSet::new();
        for directory in directories {
            if directory.to_string_lossy().starts_with("/etc/zookeeper") {
                candidates.insert(PathBuf::from("/etc/default/zookeeper"));
            }
            let directory = directory.canonicalize().unwrap_or(directory);
            candidates.extend(SHELL_FILES.map(|name| directory.join(name)));
        }
        // This file belongs to the operating system, and its variables are already in the environment.
        candidates.remove(Path::new("/etc/environment"));
        candidates.retain(|it| it.symlink_metadata().is_ok() && !it.is_dir());
        candidates
    }

    fn reject_shell_files(&self, file: &Path, notices: &mut Notices) {
        for path in self.shell_files(file) {
            let why = "this shell file may set ZooKeeper properties, such as required authentication, \
                 but Trimaran cannot evaluate shell files";
            let fix = format!(
                "{USE_JAVA_WRAPPER}. Alternatively, move the file's properties to zoo.cfg and \
                 delete the file"
            );
            notices.reject(path.to_string_lossy(), why, &fix);
        }
    }

    /// Rejects the properties in shell files that the script did not pass on to Java.
    ///
    /// Release 0.2 read all of these files, while Debian's script ignores `java.env` and
    /// `JAVA_OPTS`. An upgrade could therefore silently turn off authentication. A text search
    /// cannot tell whether the shell would have run the line, so an explicit setting takes precedence.
    fn reject_unused_shell_files(&self, file: &Path, keys: &Keys, notices: &mut Notices) {
        for path in self.shell_files(file).into_iter().filter(|it| it.is_file()) {
            let name = path.to_string_lossy();
            let words = match std::fs::read(&path) {
                Ok(bytes) => shell_words(&String::from_utf8_lossy(&bytes)),
                Err(error) => {
                    let why = format!("cannot check this file for security settings: {error}");
                    notices.reject(name, &why, "make it readable, or delete it");
                    continue;
                }
            };
            for (key, value) in shell_properties(&words) {
                let matters = if LOGIN_SWITCHES.contains(&key.as_str()) {
                    requires_login(&key, &value)
                } else {
                    table::is_binding(&key, &value)
                };
                if matters && !keys.contains_key(&key) {
                    notices.reject(format!("{key} in {name}"), NOT_PASSED, MOVE_TO_FILE);
                }
            }
            if words.iter().any(|it| it == "." || it == "source") {
                let why = "this file sources another one, which Trimaran cannot check";
                notices.warn(name, why, "move any ZooKeeper properties in that file to zoo.cfg");
            }
        }
    }

    /// Reports properties that are set only in environment variables that a startup script would
    /// read.
    fn report_script_variables(&self, notices: &mut Notices, is_set: impl Fn(&str, &str) -> bool) {
        for name in self.environment.names() {
            let Some(value) = self.environment.get(&name) else { continue };
            let mut properties = script_properties(&name, &value);
            properties.retain(|key, value| !is_set(key, value));
            for (key, value) in properties {
                let setting = format!("{key} in {name}");
                if !self.is_java() {
                    let why = "only ZooKeeper's startup scripts read this variable, so the server \
                         would run without the setting";
                    let fix = format!(
                        "{USE_JAVA_WRAPPER}. Alternatively, move the setting to zoo.cfg and \
                         unset the variable"
                    );
                    notices.reject(setting, why, &fix);
                    continue;
                }
                // ZooKeeper would also ignore this property, and the variable may be intended for
                // another application on this machine.
                if requires_login(&key, &value) {
                    notices.reject(setting, NOT_PASSED, MOVE_TO_FILE);
                } else if table::is_binding(&key, &value) {
                    notices.warn(setting, NOT_PASSED, MOVE_TO_FILE);
                }
            }
        }
    }
}

/// Returns true if a property may require clients to authenticate. Its value can be an unexpanded
/// shell variable.
fn requires_login(key: &str, value: &str) -> bool {
    LOGIN_SWITCHES.contains(&key) && !value.eq_ignore_ascii_case("false")
}

/// Returns the words in a shell file, except for comments and the options of clients. If the quotes
/// cannot be parsed, returns every word, so that no setting is missed.
fn shell_words(text: &str) -> Vec<String> {
    // The lexer does not know that a semicolon ends a word.
    let text = text.replace(';', " ; ");
    let mut words =
        shlex::split(&text).unwrap_or_else(|| text.split_whitespace().map(Into::into).collect());
    words.retain(|it| !it.starts_with("CLIENT_JVMFLAGS="));
    words
}

/// Returns the ZooKeeper properties that the words of a shell file mention.
fn shell_properties(words: &[String]) -> impl Iterator<Item = (String, String)> {
    let options = words.iter().flat_map(|it| it.split_whitespace());
    let options = options.filter_map(|it| it.get(it.find("-D")?..));
    options.filter_map(property).filter(|(key, _)| !key.starts_with('-'))
}

/// Returns the ZooKeeper properties that a startup script could read from an environment variable.
/// Variable names differ between distributions, so properties are detected by looking at the value.
fn script_properties(name: &str, value: &str) -> Keys {
    if name == AUTOCREATE_VARIABLE {
        return [("datadir.autocreate".into(), "false".into())].into();
    }
    if name == "CLIENT_JVMFLAGS" {
        return Keys::new();
    }
    let mut properties = parse(value);
    // In any other variable, a word that starts with `@` is unlikely to be a Java options file.
    let holds_options = ["OPTS", "OPTIONS", "FLAGS", "ARGS"].iter().any(|it| name.ends_with(it));
    properties.retain(|key, _| {
        if key == table::OPTIONS_FILE { holds_options } else { !key.starts_with('-') }
    });
    properties
}

/// Parses the properties in a whitespace-separated list of Java options.
fn parse(options: &str) -> Keys {
    options.split_whitespace().filter_map(|it| property(it.trim_matches(['"', '\'']))).collect()
}

/// Parses a Java option into a key and a value. The key keeps its leading dash, unless the option
/// is equivalent to a `zoo.cfg` key.
fn property(option: &str) -> Option<(String, String)> {
    if option.starts_with('@') || option.starts_with("-XX:VMOptionsFile") {
        return Some((table::OPTIONS_FILE.into(), "true".into()));
    }
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let key = match name.strip_prefix("-Dzookeeper.") {
        // ZooKeeper reads these keys only from its configuration file.
        Some(key) if key.starts_with("server.") || key.starts_with("quorum.auth.") => name,
        Some("dynamicConfigFile") => name,
        Some(key) => key,
        None if name.starts_with("-D") => {
            name.strip_prefix("-D").filter(|it| UNPREFIXED.contains(it)).unwrap_or(name)
        }
        None if name.starts_with("-javaagent:") => return Some(("-javaagent".into(), name.into())),
        None => return None,
    };
    Some((key.into(), value.trim_matches(['"', '\'']).into()))
}
