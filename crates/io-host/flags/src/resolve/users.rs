//! Resolves the authentication and audit flags.

use crate::duration;
use crate::sources::settings::Settings;
use config::{AuditConfig, ServerConfig, TokenKind};
use std::path::PathBuf;
use std::time::Duration;

/// The range of cost factors that bcrypt supports.
const COSTS: std::ops::RangeInclusive<u32> = 4..=31;

pub(crate) fn resolve(config: &mut ServerConfig, settings: &Settings<'_>) -> Result<(), String> {
    config.root_password = settings.of("root-password-file").map(PathBuf::from);
    config.access.is_open = settings.is_set("open")?;
    let seconds = settings.text("auth-token-ttl", "300");
    let ttl = seconds.parse().ok().filter(|seconds| *seconds > 0).map(Duration::from_secs);
    let ttl = ttl.ok_or(format!(
        "invalid value {seconds:?} for --auth-token-ttl; expected a positive number of \
             seconds"
    ))?;
    config.token_kind = token_kind(&settings.text("auth-token", "simple"), ttl)?;
    config.password_cost = settings.number("bcrypt-cost", COSTS)?.unwrap_or(config.password_cost);
    config.audit = audit(settings)?;
    Ok(())
}

fn token_kind(text: &str, simple_ttl: Duration) -> Result<TokenKind, String> {
    let mut parts = text.split(',');
    match parts.next() {
        Some("simple" | "") => return Ok(TokenKind::Simple(simple_ttl)),
        Some("jwt") => {}
        _ => {
            return Err(format!(
                "invalid value {text:?} for --auth-token; expected simple or jwt,…"
            ));
        }
    }
    let mut private_key = None;
    let mut public_key = None;
    let mut method = String::new();
    let mut ttl = Duration::from_secs(300);
    for part in parts {
        match part.split_once('=') {
            Some(("pub-key", file)) => public_key = Some(PathBuf::from(file)),
            Some(("priv-key", file)) => private_key = Some(PathBuf::from(file)),
            Some(("sign-method", name)) => name.clone_into(&mut method),
            Some(("ttl", time)) => {
                ttl = duration::parse(time).map_err(|why| format!("--auth-token: ttl: {why}"))?;
            }
            _ => {
                return Err(format!(
                    "invalid option {part:?} in --auth-token; expected pub-key, priv-key, \
                     sign-method or ttl"
                ));
            }
        }
    }
    if method.is_empty() {
        return Err("--auth-token jwt requires a sign-method, for example sign-method=RS256".into());
    }
    Ok(TokenKind::Jwt { method, private_key, public_key, ttl })
}

fn audit(settings: &Settings<'_>) -> Result<Option<AuditConfig>, String> {
    let also = settings.text("audit-also", "");
    let mut reads = false;
    let mut writes = false;
    for kind in also.split(',').filter(|kind| !kind.is_empty()) {
        match kind {
            "reads" => reads = true,
            "writes" => writes = true,
            _ => {
                return Err(format!(
                    "invalid value {kind:?} for --audit-also; expected reads or writes"
                ));
            }
        }
    }
    let Some(file) = settings.of("audit-log") else {
        let none = also.is_empty();
        return if none { Ok(None) } else { Err("--audit-also requires --audit-log".to_owned()) };
    };
    let file = (file != "-").then(|| PathBuf::from(file));
    let prefix = settings.text("audit-prefix", "").into_bytes();
    Ok(Some(AuditConfig { file, reads, writes, prefix }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_options_are_parsed_as_by_etcd() {
        let minute = Duration::from_secs(60);
        assert_eq!(token_kind("simple", minute), Ok(TokenKind::Simple(minute)));
        let jwt = token_kind("jwt,pub-key=a,priv-key=b,sign-method=RS512,ttl=10m", minute);
        let private_key = Some("b".into());
        let public_key = Some("a".into());
        let method = "RS512".into();
        let ttl = minute * 10;
        assert_eq!(jwt, Ok(TokenKind::Jwt { method, private_key, public_key, ttl }));
        for wrong in ["jwt", "jwt,x=y,sign-method=RS512", "oauth"] {
            assert!(token_kind(wrong, minute).is_err(), "{wrong}");
        }
    }
}
