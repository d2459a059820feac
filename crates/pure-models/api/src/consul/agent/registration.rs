//! Parses the service and check definitions registered with an agent, from either a request or a
//! configuration file.

use crate::consul::call::tags_of;
use crate::consul::definition::{self, OUTPUT_BYTES_MAX, TARGET_BYTES_MAX};
use crate::consul::input::{Fields, Request, checked_name, millis, texts_of};
use crate::consul::reply::{Checked, Reply, bad};
use agent::{CheckDefinition, Probe, ProbeTarget, Registration, Runner, Thresholds};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use consul::{CHECKS_MAX, Check, Endpoint, Monitor};
use core::time::Duration;
use serde_json::Value as Json;

/// The minimum check interval. As in Consul, shorter intervals are raised to this value.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(30);
/// The minimum for `DeregisterCriticalServiceAfter`, which gives a new check time to produce its
/// first result.
const DEREGISTER_AFTER_MIN: Duration = Duration::from_secs(60);

/// The known fields. These include fields that are explicitly rejected, and response fields that
/// clients send back.
const SERVICE_FIELDS: &str = "ID Name Service Tags Address Port TaggedAddresses Meta Weights EnableTagOverride Check Checks \
    Token Kind Proxy Connect Namespace Partition SocketPath Locality Ports Datacenter ContentHash CreateIndex ModifyIndex";
const CHECK_FIELDS: &str = "ID CheckID Name Notes ServiceID Status Interval Timeout TTL HTTP Method Header Body \
    DisableRedirects TLSSkipVerify TLSServerName TCP TCPUseTLS GRPC GRPCUseTLS Args ScriptArgs AliasNode AliasService \
    DeregisterCriticalServiceAfter SuccessBeforePassing FailuresBeforeWarning FailuresBeforeCritical OutputMaxSize Token \
    Script Shell DockerContainerID H2PING H2PingUseTLS UDP OSService Namespace Partition";

/// The origin of a definition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Source {
    /// A caller on another host.
    Remote,
    /// A caller on the agent's host.
    Loopback,
    /// A configuration file on the agent's host.
    File {
        /// Whether script checks are allowed.
        allows_scripts: bool,
    },
}

/// A definition from a configuration file, along with its token secret, which may be empty.
#[derive(Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "described above")]
pub struct FileRegistration {
    pub registration: Registration,
    pub token: String,
}

impl Source {
    pub(super) const fn of(request: &Request) -> Self {
        if request.context.is_remote { Self::Remote } else { Self::Loopback }
    }

    /// Parses a service and its checks.
    ///
    /// # Errors
    /// Returns a description of the problem if the definition is invalid.
    pub fn service(self, json: &Json) -> Result<FileRegistration, String> {
        self.read(json, service)
    }

    /// Parses a check.
    ///
    /// # Errors
    /// Returns a description of the problem if the definition is invalid.
    pub fn check(self, json: &Json) -> Result<FileRegistration, String> {
        self.read(json, lone_check)
    }

    fn read(
        self,
        json: &Json,
        read: fn(&Fields, Self) -> Checked<Registration>,
    ) -> Result<FileRegistration, String> {
        let found = Fields::of(json, "the definition").and_then(|fields| {
            Ok(FileRegistration {
                registration: read(&fields, self)?,
                token: fields.text("Token")?,
            })
        });
        found.map_err(|reply| {
            String::from_utf8_lossy(&reply.body).replace("Request decode failed: ", "")
        })
    }
}

pub(super) fn service(fields: &Fields, source: Source) -> Checked<Registration> {
    fields.reject_unknown(&Vec::from_iter(SERVICE_FIELDS.split(' ')), "the service")?;
    let mut service = definition::service(fields, "", true)?;
    if matches!(source, Source::File { .. }) {
        fields.object("Weights")?.reject_unknown(&["Passing", "Warning"], "the weights")?;
        fields.map("TaggedAddresses", |value, name| {
            Fields::of(value, name)?.reject_unknown(&["Address", "Port"], "a tagged address")
        })?;
    }
    for tag in tags_of(&service.address) {
        let endpoint = Endpoint { address: service.address.clone(), port: service.port };
        service.tagged_addresses.entry(tag.into()).or_insert(endpoint);
    }
    definition::validate_service(&service)?;
    let mut all = [Vec::from([fields.object("Check")?]), fields.objects("Checks")?].concat();
    all.retain(|it| !it.is_empty());
    if all.len() as u64 > CHECKS_MAX {
        return Err(bad(format!("A service can have at most {CHECKS_MAX} checks")));
    }
    let mut checks = Vec::new();
    for (fields, number) in all.iter().zip(1..) {
        let id = match fields.name(&["CheckID", "ID"])? {
            id if !id.is_empty() => id,
            _ if all.len() > 1 => format!("service:{}:{number}", service.id),
            _ => format!("service:{}", service.id),
        };
        let mut definition = check(fields, id, source)?;
        definition.check.service_id.clone_from(&service.id);
        if definition.check.name.is_empty() {
            definition.check.name = format!("Service '{}' check", service.name);
        }
        checks.push(definition);
    }
    Ok(Registration { service: Some(service), checks, replaces_checks: false })
}

pub(super) fn lone_check(fields: &Fields, source: Source) -> Checked<Registration> {
    let is_file = matches!(source, Source::File { .. });
    if !(fields.is_set("Name") || is_file && fields.is_set("ID")) {
        return Err(bad("Missing check name"));
    }
    let definition = check(fields, fields.name(&["ID", "CheckID", "Name"])?, source)?;
    Ok(Registration { checks: [definition].into(), ..Registration::default() })
}

fn check(fields: &Fields, id: String, source: Source) -> Checked<CheckDefinition> {
    fields.reject_unknown(&Vec::from_iter(CHECK_FIELDS.split(' ')), "the check")?;
    let is_script =
        ["Args", "ScriptArgs", "Script", "DockerContainerID"].iter().any(|it| fields.is_set(it));
    if is_script && source != (Source::File { allows_scripts: true }) {
        return Err(Reply::error(
            403,
            "Scripts are disabled on this agent. Script checks can only be defined in its \
             configuration files, with enable_local_script_checks set",
        ));
    }
    let not_supported = ["Script", "DockerContainerID", "H2PING", "UDP", "OSService"];
    fields.reject(&not_supported, "this check type")?;
    fields.reject(&["Namespace", "Partition"], "namespaces and partitions")?;
    // The API takes a number as nanoseconds, which nobody means in a file.
    let durations = ["TTL", "Interval", "Timeout", "DeregisterCriticalServiceAfter"];
    let without_unit = durations.iter().find(|it| fields.is_set(it) && fields.get(it).is_number());
    if let (Some(name), Source::File { .. }) = (without_unit, source) {
        return Err(bad(format!("{name} has no unit; write a duration such as \"30s\"")));
    }
    let runner = runner(fields, source)?;
    let after = Some(fields.duration("DeregisterCriticalServiceAfter")?).filter(|it| !it.is_zero());
    let check = definition::check(fields, String::new(), checked_name(&id)?)?;
    Ok(CheckDefinition {
        check: Check { monitor: monitor(&runner), ..check },
        runner,
        deregister_after_ms: after.map_or(0, |it| millis(it.max(DEREGISTER_AFTER_MIN))),
    })
}

fn runner(fields: &Fields, source: Source) -> Checked<Runner> {
    let ttl = fields.duration("TTL")?;
    let interval = fields.duration("Interval")?;
    let node = fields.name(&["AliasNode"])?;
    let service = fields.name(&["AliasService"])?;
    let is_alias = !node.is_empty() || !service.is_empty();
    Ok(match (target(fields)?, is_alias, ttl.is_zero(), interval.is_zero()) {
        (None, false, false, true) => Runner::Ttl(millis(ttl)),
        (None, true, true, _) => Runner::Alias { node, service },
        (Some(target), false, true, false) => Runner::Probe {
            probe: probe(fields, target, source)?.into(),
            interval_ms: millis(interval.max(INTERVAL_MIN)),
            thresholds: Thresholds {
                successes_before_passing: fields.number("SuccessBeforePassing")?,
                failures_before_warning: fields.number("FailuresBeforeWarning")?,
                failures_before_critical: fields.number("FailuresBeforeCritical")?,
            },
        },
        _ => {
            return Err(bad(
                "Invalid check: it must specify a TTL, an alias, or an Interval together with \
                 one of HTTP, TCP, GRPC or Args",
            ));
        }
    })
}

/// Returns the description of a check to store in the catalog. It omits the probe target, which may
/// contain credentials.
fn monitor(runner: &Runner) -> Monitor {
    let of_kind = |kind: &str| Monitor { kind: kind.into(), ..Monitor::default() };
    let (probe, interval_ms) = match runner {
        Runner::Probe { probe, interval_ms, .. } => (probe, *interval_ms),
        Runner::Alias { .. } => return of_kind("alias"),
        Runner::Ttl(_) | Runner::Fixed => return of_kind("ttl"),
    };
    let kind = match probe.target {
        ProbeTarget::Http { .. } => "http",
        ProbeTarget::Tcp { .. } => "tcp",
        ProbeTarget::Grpc { .. } => "grpc",
        ProbeTarget::Script { .. } => "script",
    };
    Monitor { interval_ms, timeout_ms: probe.timeout_ms, ..of_kind(kind) }
}

fn target(fields: &Fields) -> Checked<Option<ProbeTarget>> {
    let parts = ["HTTP", "Header", "Body", "Args", "ScriptArgs"];
    if parts.iter().map(|name| fields.get(name).to_string().len()).sum::<usize>() > TARGET_BYTES_MAX
    {
        return Err(bad(format!(
            "The URL, headers, body and arguments of a check must not exceed {TARGET_BYTES_MAX} \
             bytes in total"
        )));
    }
    let args = [fields.texts("Args")?, fields.texts("ScriptArgs")?].concat();
    let [http, tcp, grpc] = ["HTTP", "TCP", "GRPC"].map(|name| fields.is_set(name));
    Ok(Some(match [http, tcp, grpc, !args.is_empty()] {
        [true, false, false, false] => ProbeTarget::Http {
            url: fields.text("HTTP")?,
            method: fields.name(&["Method"])?,
            headers: fields.map("Header", texts_of)?,
            body: fields.text("Body")?,
            follows_redirects: !fields.flag("DisableRedirects")?,
        },
        [false, true, false, false] => ProbeTarget::Tcp {
            address: fields.name(&["TCP"])?,
            uses_tls: fields.flag("TCPUseTLS")?,
        },
        [false, false, true, false] => ProbeTarget::Grpc {
            address: fields.name(&["GRPC"])?,
            uses_tls: fields.flag("GRPCUseTLS")?,
        },
        [false, false, false, true] => ProbeTarget::Script { args },
        [false, false, false, false] => return Ok(None),
        _ => {
            return Err(bad("Invalid check: only one of HTTP, TCP, GRPC or Args may be specified"));
        }
    }))
}

fn probe(fields: &Fields, target: ProbeTarget, source: Source) -> Checked<Probe> {
    let usual = if matches!(target, ProbeTarget::Script { .. }) { SCRIPT_TIMEOUT } else { TIMEOUT };
    let output_bytes = Some(fields.number("OutputMaxSize")?).filter(|it| *it > 0);
    Ok(Probe {
        target,
        timeout_ms: millis(
            Some(fields.duration("Timeout")?).filter(|it| !it.is_zero()).unwrap_or(usual),
        ),
        skips_verification: fields.flag("TLSSkipVerify")?,
        server_name: fields.name(&["TLSServerName"])?,
        output_bytes_max: output_bytes.unwrap_or(u64::MAX).min(OUTPUT_BYTES_MAX as u64),
        is_remote: source == Source::Remote,
    })
}
