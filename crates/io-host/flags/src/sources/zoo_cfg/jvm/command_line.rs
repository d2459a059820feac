//! Translates the Java command line of a ZooKeeper server into `trimaran server` flags.

use std::ffi::OsString;

pub(super) const MAIN_CLASS: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
pub(super) const STANDALONE_CLASS: &str = "org.apache.zookeeper.server.ZooKeeperServerMain";

/// The Java options that take their value as a separate argument.
const WITH_VALUE: [&str; 6] =
    ["-cp", "-classpath", "--class-path", "--add-opens", "--add-exports", "--add-modules"];

/// The prefixes that identify Java options. No `trimaran server` flag starts with any of them.
const JAVA_ONLY: [&str; 10] = [
    "-X",
    "-server",
    "-javaagent:",
    "-agent",
    "-verbose:",
    "--add-",
    "--class-path=",
    "--enable-native-access",
    "--enable-preview",
    "--illegal-access",
];

pub(super) fn is_main_class(word: &str) -> bool {
    word == MAIN_CLASS || word == STANDALONE_CLASS
}

/// Returns true if a translated option is a classpath that includes the ZooKeeper 3.4 JAR.
pub(super) fn is_class_path_of_3_4(option: &str) -> bool {
    option
        .split_once('=')
        .is_some_and(|(name, value)| WITH_VALUE.contains(&name) && value.contains("zookeeper-3.4."))
}

/// Returns true if `words` is a Java command line that starts ZooKeeper, as opposed to a client
/// command that happens to mention the main class.
pub fn is_java_line(words: &[OsString]) -> bool {
    let is_java_word = |word: &str| {
        let mut starts = ["-D", "-ea", "-verbose"].iter().chain(&JAVA_ONLY).chain(&WITH_VALUE);
        is_main_class(word) || starts.any(|it| word.starts_with(it))
    };
    words.iter().any(|it| is_main_class(&it.to_string_lossy()))
        && words.first().is_some_and(|it| is_java_word(&it.to_string_lossy()))
}

/// Rewrites Java options and the ZooKeeper main class as flags, so that `trimaran server $JVMFLAGS`
/// works.
pub fn with_jvm_options(words: &[OsString]) -> Vec<OsString> {
    let mut is_before_class = words.iter().any(|it| is_main_class(&it.to_string_lossy()));
    let mut result = Vec::new();
    let mut words = words.iter();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy();
        let is_java_option = JAVA_ONLY.iter().any(|it| text.starts_with(it))
            || is_before_class && text.starts_with(['-', '@']) && !text.starts_with("--");
        if WITH_VALUE.contains(&&*text) {
            let value = words.next().map(|it| it.to_string_lossy()).unwrap_or_default();
            result.push(format!("--jvm-option={text}={value}").into());
        } else if is_main_class(&text) {
            is_before_class = false;
            result.extend([format!("--jvm-option={text}").into(), "--zookeeper-config".into()]);
        } else if is_java_option {
            result.push(format!("--jvm-option={text}").into());
        } else {
            result.push(word.clone());
        }
    }
    result
}
