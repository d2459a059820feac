//! Defines rules that describe for which values, and in which configurations, a setting is
//! unsupported.

use treatment::{Row, Treatment};

use super::draft::Draft;
use super::input::Input;
use crate::config::{Port, TlsEndpoint};

/// A group of settings that are ignored, accepted with a warning, or rejected for the same reason.
#[derive(Clone, Copy)]
pub(super) struct Rule {
    /// The whitespace-separated keys. A trailing `*` matches any suffix.
    keys: &'static str,
    pub(super) treatment: Treatment,
    pub(super) scope: Scope,
    harmless: Harmless,
}

/// The values that a rule does not apply to, because they match what Trimaran does anyway.
#[derive(Clone, Copy)]
enum Harmless {
    None,
    /// False, zero and empty values.
    Off,
    OneOf(&'static [&'static str]),
}

/// The configurations in which a rule applies.
#[derive(Clone, Copy)]
pub(super) struct Scope {
    text: &'static str,
    pub(super) holds: fn(&Draft) -> bool,
}

impl Scope {
    const ALL: Self = Self { text: "", holds: |_| true };
    pub(super) const HOST: Self = Self { text: "on a client", holds: |it| !it.runs_server() };
    pub(super) const SERVER: Self = Self { text: "on a server", holds: Draft::runs_server };
    pub(super) const EMBEDDED: Self =
        Self { text: "under `trimaran server`", holds: |it| it.is_embedded };
    pub(super) const DEV: Self =
        Self { text: "with `-dev`", holds: |it| it.is_dev && it.runs_server() };
    pub(super) const ACLS: Self = Self { text: "with `acl.enabled`", holds: Draft::has_acls };
    pub(super) const NO_ACLS: Self =
        Self { text: "without `acl.enabled`", holds: |it| !it.has_acls() };
    pub(super) const SERVER_WITH_ACLS_UNSET: Self = Self {
        text: "on a server that does not set `acl.enabled`",
        holds: |it| !it.is_embedded && it.runs_server() && it.acl.enabled.is_none(),
    };
    pub(super) const ACL_SERVER: Self = Self {
        text: "on a server that can have ACLs",
        holds: |it| it.is_embedded || it.runs_server() && it.has_acls(),
    };
    pub(super) const DNS: Self =
        Self { text: "with a DNS port", holds: |it| it.ports.dns != Some(Port::Disabled) };
    pub(super) const HTTPS_FILES: Self =
        Self { text: "with certificates", holds: |it| it.tls.https != TlsEndpoint::default() };
    pub(super) const NO_CERTIFICATE: Self = Self {
        text: "without `cert_file`",
        holds: |it| {
            matches!(it.ports.https, Some(Port::Number(_))) && it.tls.https.cert_file.is_none()
        },
    };
    pub(super) const VERIFIED: Self = Self {
        text: "with `verify_incoming`",
        holds: |it| it.tls_defaults.verify_incoming == Some(true),
    };
    pub(super) const NO_CA_FILE: Self = Self {
        text: "if certificates are verified without `ca_file`",
        holds: Draft::is_missing_ca_file,
    };
    pub(super) const SECONDARY: Self =
        Self { text: "if ACLs are in another datacenter", holds: Draft::has_remote_acls };
}

pub(super) const fn ignore(keys: &'static str, why: &'static str) -> Rule {
    Rule { keys, treatment: Treatment::Ignored(why), scope: Scope::ALL, harmless: Harmless::None }
}

pub(super) const fn warn(keys: &'static str, why: &'static str, hint: &'static str) -> Rule {
    Rule {
        keys,
        treatment: Treatment::Warned { why, hint },
        scope: Scope::ALL,
        harmless: Harmless::Off,
    }
}

pub(super) const fn reject(keys: &'static str, why: &'static str, hint: &'static str) -> Rule {
    Rule {
        keys,
        treatment: Treatment::Rejected { why, hint },
        scope: Scope::ALL,
        harmless: Harmless::Off,
    }
}

impl Rule {
    pub(super) const fn only(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Exempts these values from the rule, instead of the default of false, zero and empty values.
    pub(super) const fn unless(self, values: &'static [&'static str]) -> Self {
        Self { harmless: Harmless::OneOf(values), ..self }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.keys.split_whitespace()
    }

    /// Returns true if the rule matches this setting and value. The rule's scope is not checked.
    pub(super) fn concerns(&self, key: &str, input: &Input) -> bool {
        let matches =
            |own: &str| own.strip_suffix('*').map_or(own == key, |it| key.starts_with(it));
        if !self.keys().any(matches) {
            return false;
        }
        match self.harmless {
            Harmless::None => true,
            Harmless::Off => !input.is_off(),
            Harmless::OneOf(values) => !input.is_one_of(values),
        }
    }

    pub(super) fn row(&self) -> Row {
        let mut conditions = vec![self.scope.text.to_owned()];
        if let Harmless::OneOf(values) = self.harmless {
            conditions.push(format!("unless `{}`", values.join("` or `")));
        }
        conditions.retain(|it| !it.is_empty());
        Row::new(self.keys(), self.treatment).when(conditions.join(", "))
    }
}
