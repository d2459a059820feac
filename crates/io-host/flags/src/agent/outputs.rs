//! Translates the Consul logging and DNS settings, which apply to both agents and servers.

use agent_config::{Config, DnsConfig};
use config::{DnsSettings, LogOutput, Rotation};
use std::time::Duration;

/// The default log file name. This and the following defaults match Consul.
const LOG_FILE_NAME: &str = "consul.log";
const LOG_AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
const FACILITY_LOCAL0: u8 = 16;

/// Returns the log outputs: standard error, plus any log file or syslog output in the
/// configuration.
pub fn log_outputs(config: &Config) -> Vec<LogOutput> {
    let log = &config.log;
    let mut outputs = vec![LogOutput::Stderr];
    if let Some(mut path) = log.file.clone() {
        if path.to_string_lossy().ends_with('/') || path.is_dir() {
            path.push(LOG_FILE_NAME);
        }
        let rotation = Rotation {
            bytes_max: log.rotate_bytes.and_then(|it| it.try_into().ok()),
            age_max: log.rotate_duration.filter(|it| !it.is_zero()).or(Some(LOG_AGE_MAX)),
            files_kept: log.rotate_max_files.map(|it| it.try_into().unwrap_or(0)),
            kept_for: None,
        };
        outputs.push(LogOutput::File { path, rotation: Some(rotation) });
    }
    if log.enable_syslog == Some(true) {
        outputs
            .push(LogOutput::Syslog { facility: log.syslog_facility.unwrap_or(FACILITY_LOCAL0) });
    }
    outputs
}

pub(super) fn dns_settings(config: &DnsConfig) -> DnsSettings {
    let usual = DnsSettings::default();
    DnsSettings {
        only_passing: config.only_passing.unwrap_or(usual.only_passing),
        addresses_max: config.a_record_limit.unwrap_or(usual.addresses_max),
        node_ttl: config.node_ttl.unwrap_or(usual.node_ttl),
        service_ttls: config.service_ttl.clone(),
        negative_ttl: config.soa_min_ttl.unwrap_or(usual.negative_ttl),
        soa_refresh: config.soa_refresh.unwrap_or(usual.soa_refresh),
        soa_retry: config.soa_retry.unwrap_or(usual.soa_retry),
        soa_expire: config.soa_expire.unwrap_or(usual.soa_expire),
    }
}
