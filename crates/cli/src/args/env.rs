//! Resolves options from environment variables: Trimaran's names first, then etcd's.

/// A source of environment variables, replaceable in tests.
pub(crate) trait Environment {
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
pub(crate) struct ProcessEnv;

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

/// An environment without variables.
pub(crate) struct NoEnv;

impl Environment for NoEnv {
    fn get(&self, _: &str) -> Option<String> {
        None
    }

    fn names(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The value of an option, by precedence: flag, `TRIMARAN_…`, etcd's variable.
pub(crate) fn resolve_option(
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
pub(crate) fn blank_variable(option: &str, environment: &dyn Environment) -> Option<String> {
    let mut names = ["TRIMARAN_", "ETCD_"].into_iter().map(|prefix| variable(prefix, option));
    names.find(|it| environment.is_blank(it))
}

/// `ETCD_` and `initial-cluster` make `ETCD_INITIAL_CLUSTER`.
pub(crate) fn variable(prefix: &str, option: &str) -> String {
    format!("{prefix}{}", option.replace('-', "_").to_uppercase())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// A fixed environment for tests.
    #[derive(Default)]
    pub(crate) struct FakeEnv(pub(crate) BTreeMap<String, String>);

    impl FakeEnv {
        pub(crate) fn of(pairs: &[(&str, &str)]) -> Self {
            Self(pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect())
        }
    }

    impl Environment for FakeEnv {
        fn get(&self, name: &str) -> Option<String> {
            self.0.get(name).cloned()
        }

        fn names(&self) -> Vec<String> {
            self.0.keys().cloned().collect()
        }
    }

    #[test]
    fn flag_overrides_trimaran_variable_which_overrides_etcd_variable() {
        let both = FakeEnv::of(&[("TRIMARAN_DATA_DIR", "ours"), ("ETCD_DATA_DIR", "theirs")]);
        let theirs = FakeEnv::of(&[("ETCD_DATA_DIR", "theirs")]);
        let ask = |flag, made| resolve_option(flag, "data-dir", "ETCD_", made);
        assert_eq!(ask(Some("flag"), &both).as_deref(), Some("flag"));
        assert_eq!(ask(None, &both).as_deref(), Some("ours"));
        assert_eq!(ask(None, &theirs).as_deref(), Some("theirs"));
        assert_eq!(ask(None, &FakeEnv::default()), None);
    }
}
