//! Resolves options from environment variables. `TRIMARAN_*` variables take precedence over their
//! etcd equivalents.

/// The options, other than a server's, whose `TRIMARAN_*` variables our commands read or set. The
/// last three belong to the development tools.
pub const OTHER_COMMANDS_OPTIONS: &str = "auth-jwt-token cacert cert cluster command-timeout debug \
    dial-timeout doctor endpoints fence hex insecure-discovery insecure-skip-tls-verify \
    insecure-transport keepalive-time keepalive-timeout key keyspace lock-guard max-recv-bytes \
    password session-file socket user write-out etcd mutant program";

/// A source of environment variables. Tests can substitute their own.
pub trait Environment {
    /// Returns the value of a variable. An empty variable is treated as unset.
    fn get(&self, name: &str) -> Option<String>;

    /// Returns true if a variable is set but is empty or not valid UTF-8. [`Self::get`] returns
    /// `None` for such a variable.
    fn is_blank(&self, _name: &str) -> bool {
        false
    }

    /// Returns the names of all variables that are set, including the empty ones.
    fn names(&self) -> Vec<String>;
}

/// The environment of this process.
pub struct ProcessEnv;

impl Environment for ProcessEnv {
    fn get(&self, name: &str) -> Option<String> {
        std::env::var(name).ok().filter(|value| !value.is_empty())
    }

    fn is_blank(&self, name: &str) -> bool {
        std::env::var_os(name).is_some() && self.get(name).is_none()
    }

    fn names(&self) -> Vec<String> {
        std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).collect()
    }
}

/// An environment that consists of a fixed list of name-value pairs.
pub struct FixedEnv<'a>(pub &'a [(&'a str, &'a str)]);

impl Environment for FixedEnv<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.to_string())
    }

    fn names(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| name.to_string()).collect()
    }
}

/// Returns the value of an option. The flag takes precedence, followed by the `TRIMARAN_*` variable
/// and then the variable with the prefix `theirs`, such as `ETCD_`.
pub fn resolve_option(
    flag: Option<&str>,
    option: &str,
    theirs: &str,
    environment: &dyn Environment,
) -> Option<String> {
    flag.map(str::to_owned)
        .or_else(|| environment.get(&variable("TRIMARAN_", option)))
        .or_else(|| environment.get(&variable(theirs, option)))
}

/// Returns the name of the environment variable for a server option, if that variable [is
/// blank](Environment::is_blank).
pub fn blank_variable(option: &str, environment: &dyn Environment) -> Option<String> {
    let mut names = ["TRIMARAN_", "ETCD_"].into_iter().map(|prefix| variable(prefix, option));
    names.find(|it| environment.is_blank(it))
}

/// Returns the environment variable name for an option. For example, the prefix `ETCD_` and the
/// option `initial-cluster` yield `ETCD_INITIAL_CLUSTER`.
pub fn variable(prefix: &str, option: &str) -> String {
    format!("{prefix}{}", option.replace('-', "_").to_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_overrides_trimaran_variable_which_overrides_etcd_variable() {
        let both = FixedEnv(&[("TRIMARAN_DATA_DIR", "ours"), ("ETCD_DATA_DIR", "theirs")]);
        let theirs = FixedEnv(&[("ETCD_DATA_DIR", "theirs")]);
        let query = |flag, made| resolve_option(flag, "data-dir", "ETCD_", made);
        assert_eq!(query(Some("flag"), &both).as_deref(), Some("flag"));
        assert_eq!(query(None, &both).as_deref(), Some("ours"));
        assert_eq!(query(None, &theirs).as_deref(), Some("theirs"));
        assert_eq!(query(None, &FixedEnv(&[])), None);
    }
}
