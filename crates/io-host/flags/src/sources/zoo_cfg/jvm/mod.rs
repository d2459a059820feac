//! Stands in for ZooKeeper's start scripts and its JVM. This file collects the system properties, `script` reads the scripts
//! that set them, `link` the command lines, and `logging` translates the settings of the log.

pub(crate) mod link;
mod logging;
mod script;
#[cfg(test)]
mod tests;

use super::properties::{JAAS, Keys};
use super::table;
use crate::env::Environment;
use crate::program::Program;
use crate::sources::args::JvmArgs;
use script::{Shell, UNKNOWN, is_unread};
use std::path::Path;
use treatment::Notices;

/// The scripts in the directory of the configuration, in the order in which they are read.
const SCRIPTS: [&str; 3] = ["pulsar_env.sh", "zookeeper-env.sh", "java.env"];

/// The variables whose options each start script passes on. A later one takes precedence.
const OF_PULSAR: &str = "PULSAR_MEM PULSAR_GC OPTS PULSAR_EXTRA_OPTS";
const OF_KAFKA: &str = "KAFKA_HEAP_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_GC_LOG_OPTS KAFKA_JMX_OPTS \
    KAFKA_LOG4J_OPTS KAFKA_OPTS EXTRA_ARGS";
const OF_ZOOKEEPER: &str = "JAVA_OPTS SERVER_JVMFLAGS JVMFLAGS";

/// The properties that ZooKeeper reads without the prefix `zookeeper.`, and never from its file.
const UNPREFIXED: [&str; 3] = ["jute.maxbuffer", "readonlymode.enabled", JAAS];

/// Without one of these, anonymous clients get in.
const LOGIN_SWITCHES: [&str; 2] = ["sessionRequireClientSASLAuth", "enforce.auth.enabled"];

const WORDS: &str = "4lw.commands.whitelist";

/// The probes of ZooKeeper 3.4 need no list, and an image may lack its jar. This word tells less than `srvr`, which is always answered.
const WORDS_WITHOUT_LIST: &str = "ruok";

/// Those that 3.4 answers without a list, and that show only the mode and counters.
const WORDS_OF_3_4: &str = "isro,mntr,ruok,stat,wchs";

const REMEDY: &str =
    "write it in the configuration file, without -D and `zookeeper.`, or remove it";

/// How the node was started.
pub(crate) struct Launch<'a> {
    pub(crate) program: Program,
    pub(crate) args: &'a JvmArgs,
    pub(crate) environment: &'a dyn Environment,
}

impl Launch<'_> {
    /// Whether this is a command line for Java. Its script has put all options on it.
    fn is_java(&self) -> bool {
        self.args.jvm_option.iter().any(|it| link::is_main_class(it))
    }

    /// A link does not read the variables of another script: they may be meant for a broker on the same machine.
    fn variables(&self) -> String {
        let own = match self.program {
            _ if self.is_java() => String::new(),
            Program::ZkServer => OF_ZOOKEEPER.into(),
            Program::KafkaZooKeeper => OF_KAFKA.into(),
            _ => [OF_PULSAR, OF_KAFKA, OF_ZOOKEEPER].join(" "),
        };
        format!("JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS {own}")
    }

    /// The variables after the scripts beside `file` and in `ZOOCFGDIR`.
    fn shell(&self, file: &Path) -> Result<Shell, String> {
        let mut shell = Shell::new(self.environment);
        if self.is_java() {
            return Ok(shell);
        }
        let file = std::path::absolute(file).map_err(|why| why.to_string())?;
        let beside = file.parent().unwrap_or(&file);
        let inherited = self.environment.get("ZOOCFGDIR").map(Into::into);
        let conf_dir = self.args.zookeeper_conf_dir.clone().or(inherited).unwrap_or(beside.into());
        let bin_dir = self.args.zookeeper_bin_dir.clone().unwrap_or(conf_dir.join("../bin"));
        shell.inherit("ZOOCFGDIR", &conf_dir.to_string_lossy());
        shell.inherit("ZOOBINDIR", &bin_dir.to_string_lossy());
        shell.inherit("ZOOKEEPER_PREFIX", &bin_dir.join("..").to_string_lossy());
        for dir in [beside, &conf_dir] {
            shell.source(&dir.join("environment"))?;
            if dir.to_string_lossy().starts_with("/etc/zookeeper") {
                shell.source(Path::new("/etc/default/zookeeper"))?;
            }
            for name in SCRIPTS {
                shell.source(&dir.join(name))?;
            }
        }
        Ok(shell)
    }

    /// Adds the system properties to the `keys` of `file`. Returns notices of those that it has seen, but cannot use.
    pub(super) fn add_properties(&self, file: &Path, keys: &mut Keys) -> Result<Notices, String> {
        let mut shell = self.shell(file)?;
        let mut properties = implied_properties(&shell);
        // Operators edit this script too.
        if let Some(dir) = &self.args.zookeeper_bin_dir {
            shell.source(&dir.join("zkEnv.sh"))?;
        }
        shell.add_lost_properties(|option| {
            property(option).is_some_and(|(key, value)| table::is_binding(&key, &value))
        });
        let mut notices = Notices::default();
        if self.args.jvm_option.iter().any(|it| it == link::STANDALONE_CLASS)
            && keys.keys().filter(|it| it.starts_with("server.")).count() > 1
        {
            let why = "it runs alone, but the file lists an ensemble";
            notices.refuse("ZooKeeperServerMain", why, "remove the server.N lines");
        }
        let names = self.variables();
        // Debian's script empties `JAVA_OPTS`, which must not undo what a unit has set.
        for variables in [&shell.inherited, &shell.variables] {
            for value in names.split_whitespace().filter_map(|name| variables.get(name)) {
                properties.extend(parse(value));
            }
        }
        let defined = self.args.properties.iter().map(|it| format!("-D{it}"));
        let options = defined.chain(self.args.jvm_option.clone());
        let mut explicit: Keys = options.filter_map(|it| property(&it)).collect();
        explicit.extend(parse(shell.get("_JAVA_OPTIONS").unwrap_or_default()));
        properties.extend(explicit.clone());
        explicit.extend(keys.clone());
        for (key, value) in properties {
            if !value.contains(UNKNOWN) {
                if UNPREFIXED.contains(&key.as_str()) || !keys.contains_key(&key) {
                    keys.insert(key, value);
                }
            } else if !keys.contains_key(&key) {
                report_unfollowed(&key, &value, "a script", &mut notices);
            }
        }
        report_unread(&shell, &names, &mut notices, |key, value| {
            explicit.contains_key(key) || keys.get(key).is_some_and(|it| it == value)
        });
        // A script that was not found may have a list.
        let is_complete = shell.incomplete.is_empty();
        let is_old = self.args.zookeeper_bin_dir.as_deref().is_some_and(is_of_version_3_4);
        let words = if is_old && is_complete { WORDS_OF_3_4 } else { WORDS_WITHOUT_LIST };
        keys.entry(WORDS.into()).or_insert_with(|| words.into());
        Ok(notices)
    }
}

/// Whether the script in `bin_dir` would have found the jar of ZooKeeper 3.4.
fn is_of_version_3_4(bin_dir: &Path) -> bool {
    let listings = ["..", "../share/zookeeper"].map(|it| bin_dir.join(it).read_dir());
    let mut entries = listings.into_iter().flatten().flatten().flatten();
    entries.any(|it| it.file_name().to_string_lossy().starts_with("zookeeper-3.4."))
}

/// The properties that the start scripts make of single variables.
fn implied_properties(shell: &Shell) -> Keys {
    let mut keys = Keys::new();
    for (name, key) in [
        ("ZOO_LOG_DIR", "log.dir"),
        ("ZOO_LOG4J_PROP", "root.logger"),
        ("JMXPORT", "-Dcom.sun.management.jmxremote.port"),
        ("JMX_PORT", "-Dcom.sun.management.jmxremote.port"),
    ] {
        keys.extend(shell.get(name).map(|value| (key.into(), value.into())));
    }
    if shell.get("ZOO_DATADIR_AUTOCREATE_DISABLE").is_some() {
        keys.insert("datadir.autocreate".into(), "false".into());
    }
    keys
}

/// Reports the properties outside the variables `names`, unless they are settled elsewhere.
fn report_unread(
    shell: &Shell,
    names: &str,
    notices: &mut Notices,
    is_settled: impl Fn(&str, &str) -> bool,
) {
    let unsettled = |text: &str| {
        let mut keys = parse(text);
        // Outside the variables for Java's options, a computed word may be anything.
        keys.remove(table::UNREAD);
        keys.retain(|key, value| !is_settled(key, value));
        keys
    };
    for (path, words) in &shell.unfollowed {
        for (key, value) in unsettled(words) {
            report_unfollowed(&key, &value, &path.to_string_lossy(), notices);
        }
    }
    for path in &shell.incomplete {
        let why = "it includes a script that is absent, so properties may be missing";
        notices.warn(path.to_string_lossy(), why, "include it as `. /FULL/PATH`");
    }
    for path in &shell.with_computed_code {
        let why = "it runs computed code, as `eval` or `export $(…)` do, which is not read and may require a login";
        let remedy = "write the assignments out, or include them as `. /FULL/PATH`";
        notices.refuse(path.to_string_lossy(), why, remedy);
    }
    for (name, words) in &shell.variables {
        if name.starts_with("TRIMARAN_") && !shell.inherited.contains_key(name) {
            let why = "a script sets it, and scripts are read only for ZooKeeper's settings";
            notices.warn(name.clone(), why, "set it in the environment of the service");
        }
        if names.split_whitespace().any(|it| it == name) || name.starts_with("CLIENT_") {
            continue;
        }
        for (key, value) in unsettled(words) {
            let why = "this command does not take properties from that variable";
            if LOGIN_SWITCHES.contains(&key.as_str()) && value.eq_ignore_ascii_case("true") {
                notices.refuse(format!("{key} in {name}"), why, REMEDY);
            } else if table::is_binding(&key, &value) {
                notices.warn(format!("{key} in {name}"), why, REMEDY);
            }
        }
    }
}

fn report_unfollowed(key: &str, value: &str, place: &str, notices: &mut Notices) {
    let why =
        "it depends on a condition or a command, or is overwritten, and scripts are read, not run";
    if table::matches(table::OF_LOG, key) {
        notices.warn(format!("{key} in {place}"), why, REMEDY);
    } else if table::is_binding(key, value) {
        notices.refuse(format!("{key} in {place}"), why, REMEDY);
    } else {
        notices.add(key, table::treatment(key, value));
    }
}

/// Parses a line of options.
fn parse(options: &str) -> Keys {
    options.split_whitespace().filter_map(|it| property(it.trim_matches(['"', '\'']))).collect()
}

/// The key and the value of an option. The key keeps its dash unless it means the same as one in a `zoo.cfg`.
fn property(option: &str) -> Option<(String, String)> {
    if is_unread(option) {
        return Some((table::UNREAD.into(), "true".into()));
    }
    let (name, value) = option.split_once('=').unwrap_or((option, ""));
    let key = match name.strip_prefix("-Dzookeeper.") {
        // ZooKeeper reads these only from its file.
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
