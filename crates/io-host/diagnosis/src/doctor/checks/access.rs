//! Checks access control, encryption and certificate expiry.

use crate::cluster_status::Gap;
use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::encryption::{Stage, left};
use crate::health::exposure::{AwaitedBootstrap, OpeningKind, Power};
use crate::health::revocations;
use crate::text::quote;
use proto::trimaranpb::EncryptionState;

/// Certificates that expire in fewer than this many days are reported.
const DAYS_LEFT_MIN: i64 = 14;

/// Reports members that still have unencrypted data, or data encrypted with an old key, in a
/// cluster that uses encryption.
pub(super) fn encryption(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;
    let is_wanted = status.encryption.values().any(|it| it.master_key != 0);
    let finding = |(id, state): (&u64, &EncryptionState)| {
        let name = status.name(*id);
        let left = left(state).map(|it| format!(": {it}")).unwrap_or_default();
        let watch = "monitor progress with `trimaran encryption status`; rewriting the files requires a \
             quorum and free disk space";
        let readable = "anyone with a copy of the disk can read the data";
        Some(match Stage::of(Some(state)) {
            Stage::Plain if is_wanted => Severity::Warning.finding(
                format!("{name} is not encrypted, but other members are"),
                readable,
                "restart the member with --encryption-key-file",
            ),
            Stage::Encrypting => Severity::Notice.finding(
                format!("{name} still has unencrypted data{left}"),
                readable,
                watch,
            ),
            Stage::Rotating => Severity::Notice.finding(
                format!("{name} still has files encrypted with an old data key{left}"),
                "the old key can still decrypt these files",
                watch,
            ),
            Stage::Plain | Stage::Unknown | Stage::Encrypted => return None,
        })
    };
    Some(status.encryption.iter().filter_map(finding).collect())
}

/// Reports members that have not loaded the same revocation lists as the others.
pub(super) fn revocations(cluster: &ClusterFacts) -> Found {
    let finding = |problem| {
        let impact = "a revoked certificate may still give access through this member";
        Severity::Critical.finding(problem, impact, revocations::HINT)
    };
    let status = cluster.health.cluster_status.as_ref()?;
    Some(revocations::mismatches(status).into_iter().map(finding).collect())
}

/// Reports members whose `--root-password-file` has not taken effect.
pub(super) fn root_password(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;
    let finding = |id: &u64| {
        Severity::Critical.finding(
            format!(
                "the --root-password-file of {} does not contain the root password",
                status.name(*id)
            ),
            "if the file was changed, the old password is still valid",
            "run `trimaran auth user passwd root` with the password from the file; or, if the file \
             is outdated, correct it and restart the member",
        )
    };
    let mismatched = status.exposures.iter().filter(|(_, it)| it.has_other_root_password);
    Some(mismatched.map(|(id, _)| finding(id)).collect())
}

/// Reports listeners that are exposed without authentication or TLS. Unauthenticated administration
/// over the network is critical unless the operator has explicitly opted in.
pub(super) fn open(cluster: &ClusterFacts) -> Found {
    let exposure = cluster.health.exposure();
    let mut found = Vec::new();
    for opening in exposure.openings() {
        let mut finding = notice(opening.kind, opening.to_string());
        let consent = match opening.kind {
            _ if opening.is_chosen => None,
            OpeningKind::PlainClients | OpeningKind::Clients(Power::Unknown) => None,
            OpeningKind::Peers => Some(
                "; if only members can reach the peer port, start them with --insecure or \
                 TRIMARAN_INSECURE=true",
            ),
            OpeningKind::Clients(_) => {
                Some("; if this is intended, start the members with --open or TRIMARAN_OPEN=true")
            }
        };
        if let Some(consent) = consent {
            finding.severity = Severity::Critical;
            finding.hint.push_str(consent);
        }
        found.push(finding);
    }
    (exposure.is_complete() || !found.is_empty()).then_some(found)
}

fn notice(kind: OpeningKind, problem: String) -> Finding {
    let finding = |impact, hint| Severity::Notice.finding(problem, impact, hint);
    match kind {
        OpeningKind::Clients(Power::Everything | Power::OwnerOnly) => finding(
            "authentication is disabled, and no client certificate is required",
            "run `trimaran auth user add root`, then `trimaran auth enable`",
        ),
        OpeningKind::Clients(Power::Bootstrap) => {
            finding("the first client to do so gets the management token", "consul acl bootstrap")
        }
        OpeningKind::Clients(Power::Operator) => finding(
            "requests without a token have operator:write or acl:write permission",
            "enable ACLs with the default policy deny, and do not grant either permission to \
             the anonymous token",
        ),
        OpeningKind::Clients(Power::Reconfig) => finding(
            "an attacker can add a server and receive a copy of all data",
            "disable skipACL and restrict the ACL on /zookeeper/config, or disable reconfigEnabled",
        ),
        OpeningKind::Clients(Power::Unknown) => finding(
            "either the Consul port applies the agent's default token to such requests, or no \
             member has reported the ACLs",
            "check that the default token has neither operator:write nor acl:write",
        ),
        OpeningKind::PlainClients => finding(
            "anyone on the network path can intercept the credentials and log in",
            "set --cert-file and --key-file, and use https:// in --listen-client-urls",
        ),
        OpeningKind::Peers => finding(
            "anyone who can reach the port can impersonate a member and gain full access",
            "set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and use https:// \
             in the peer URLs",
        ),
    }
}

/// Reports unauthenticated access to keyspaces that have ACLs, and a Consul API that is locked
/// because its ACLs are missing.
pub(super) fn gaps(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;

    let finding = |gap: Gap| {
        let (severity, impact, hint) = match gap {
            Gap::AnonymousToken { writes, .. } => (
                if writes { Severity::Warning } else { Severity::Notice },
                "every Consul API client has this access, even if authentication is enabled",
                "set the default policy to deny, and remove the token's policies: consul acl token update -id 00000000-0000-0000-0000-000000000002",
            ),
            Gap::PeerPort { .. } => (
                Severity::Notice,
                "anyone who can reach the port can impersonate a member; on a loopback address, \
                 this includes every local user",
                "set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and use \
                 https:// in the peer URLs",
            ),
        };
        severity.finding(gap.to_string(), impact, hint)
    };
    let mut found = Vec::from_iter(status.gaps().into_iter().map(finding));
    if let Some(awaited) = AwaitedBootstrap::find(status) {
        let severity = if awaited.are_acls_lost { Severity::Critical } else { Severity::Notice };
        let impact =
            "the Consul API and DNS reject all requests except those from authenticated users";
        found.push(severity.finding(awaited.problem().to_owned(), impact, awaited.hint));
    }
    Some(found)
}

/// Reports users who can log in but have no permissions.
pub(super) fn without_roles(cluster: &ClusterFacts) -> Found {
    let idle = cluster.without_roles.as_ref()?;
    if idle.is_empty() {
        return Some(Vec::new());
    }
    let names = idle.join(", ");
    let many = if idle.len() == 1 { "has" } else { "have" };
    let problem = format!("{names} {many} no role and no permissions");
    let impact = "a role grant may be missing, or the user may no longer be needed";
    let hint = "run `trimaran auth user grant-role NAME ROLE` or `trimaran auth user remove NAME`";
    Some(vec![Severity::Notice.finding(problem, impact, hint)])
}

/// Reports member and CA certificates that have expired or are about to expire.
pub(super) fn certificates(cluster: &ClusterFacts) -> Found {
    cluster.with_metrics().next()?;
    let known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node.name(), it.certificate?)));
    let ends = known.filter(|(_, days)| *days < DAYS_LEFT_MIN).map(|(name, days)| {
        let problem = format!("the certificate of {name} {}", end(days));
        let impact = "clients and peers reject expired certificates; the \
             trimaran_certificate_expiry_seconds metric shows which certificate is affected";
        let hint = format!(
            "run `trimaran certs node {} HOST --yes` and copy the new certificate to the \
             member; no restart is needed",
            quote(&name)
        );
        urgency(days).finding(problem, impact, hint)
    });
    // The trusted CA file may include unused CAs, so this is never critical.
    let trusted =
        cluster.with_metrics().filter_map(|(node, it)| Some((node.name(), it.authority?)));
    let trusted = trusted.filter(|(_, days)| *days < DAYS_LEFT_MIN).map(|(name, days)| {
        let problem = format!("a CA trusted by {name} {}", end(days));
        let impact = "once a CA expires, the member rejects all certificates signed by it";
        let hint = "replace the CA if it is still in use, and remove it from the trusted CA file";
        Severity::Warning.finding(problem, impact, hint)
    });
    let authority = cluster.authority.filter(|days| *days < DAYS_LEFT_MIN).map(|days| {
        let problem = format!("the certificate authority {}", end(days));
        let impact = "once the CA expires, clients and members reject all certificates signed by it";
        let hint = "create a new CA, trust both CAs until all certificates have been replaced, then \
             remove the old CA";
        urgency(days).finding(problem, impact, hint)
    });
    Some(authority.into_iter().chain(ends).chain(trusted).collect())
}

fn end(days: i64) -> String {
    match days {
        ..=-1 => "has expired".to_owned(),
        1 => "expires in 1 day".to_owned(),
        _ => format!("expires in {days} days"),
    }
}

const fn urgency(days: i64) -> Severity {
    if days < 2 { Severity::Critical } else { Severity::Warning }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::facts::tests::{cluster, nodes};
    use proto::trimaranpb::{Exposure, ListenerReport};

    fn says(found: Found) -> String {
        found.into_iter().flatten().map(|finding| finding.problem).collect()
    }

    #[test]
    fn authentication_without_tls_is_a_notice_and_unreported_listeners_are_unknown() {
        let mut cluster = cluster(nodes(1));
        cluster.health.has_users = Some(true);
        assert_eq!(open(&cluster), None);
        let listener = ListenerReport { address: "10.0.0.1:2379".into(), ..Default::default() };
        let exposure = Exposure { listeners: vec![listener], ..Default::default() };
        cluster.health.cluster_status.as_mut().unwrap().exposures.insert(1, exposure);
        assert_eq!(open(&cluster).unwrap()[0].severity, Severity::Notice);
        assert!(says(open(&cluster)).contains("without TLS"));
    }

    #[test]
    fn users_without_roles_and_expiring_certificates_are_reported() {
        let mut cluster = cluster(nodes(2));
        assert_eq!((without_roles(&cluster), certificates(&cluster)), (None, Some(Vec::new())));
        cluster.without_roles = Some(vec!["ann".into(), "bob".into()]);
        assert!(says(without_roles(&cluster)).starts_with("ann, bob have no role"));
        for (metrics, days) in cluster.metrics.values_mut().zip([99, 3]) {
            metrics.certificate = Some(days);
        }
        assert!(says(certificates(&cluster)).contains("n2 expires in 3 days"));
        cluster.authority = Some(-1);
        let found = certificates(&cluster).unwrap();
        assert_eq!((found.len(), found[0].severity), (2, Severity::Critical));
        assert_eq!(found[0].problem, "the certificate authority has expired");
    }
}
