//! Resolves options from environment variables: Trimaran's names first, then etcd's.

/// A source of environment variables, replaceable in tests.
pub trait Environment {
    /// The value of a variable. An empty value counts as unset.
    fn get(&self, name: &str) -> Option<String>;

    /// Whether a variable exists, but has no value that [`Self::get`] returns: it is empty, or is not UTF-8.
    fn is_blank(&self, _name: &str) -> bool {
        false
    }

    /// The names of all variables that are set.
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
        let set = std::env::vars_os().filter(|(_, value)| !value.is_empty());
        set.filter_map(|(name, _)| name.into_string().ok()).collect()
    }
}

/// An environment with only these names and values.
pub struct FixedEnv<'a>(pub &'a [(&'a str, &'a str)]);

impl Environment for FixedEnv<'_> {
    fn get(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| value.to_string())
    }

    fn names(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| name.to_string()).collect()
    }
}

/// The value of an option, by precedence: flag, `TRIMARAN_…`, etcd's variable.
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

/// The variable of a server's option that [is blank](Environment::is_blank).
pub fn blank_variable(option: &str, environment: &dyn Environment) -> Option<String> {
    let mut names = ["TRIMARAN_", "ETCD_"].into_iter().map(|prefix| variable(prefix, option));
    names.find(|it| environment.is_blank(it))
}

/// `ETCD_` and `initial-cluster` make `ETCD_INITIAL_CLUSTER`.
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
        let ask = |flag, made| resolve_option(flag, "data-dir", "ETCD_", made);
        assert_eq!(ask(Some("flag"), &both).as_deref(), Some("flag"));
        assert_eq!(ask(None, &both).as_deref(), Some("ours"));
        assert_eq!(ask(None, &theirs).as_deref(), Some("theirs"));
        assert_eq!(ask(None, &FixedEnv(&[])), None);
    }
}
