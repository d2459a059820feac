//! Checks access control, encryption and certificate expiry.

use crate::cluster_status::Gap;
use crate::doctor::facts::ClusterFacts;
use crate::doctor::finding::{Finding, Found, Severity};
use crate::encryption::{Stage, left};
use crate::health::exposure::{AwaitedBootstrap, OpeningKind, Power};
use proto::trimaranpb::EncryptionState;

/// A certificate that expires sooner triggers a finding.
const DAYS_LEFT_MIN: i64 = 14;

/// Members with plaintext in a cluster that is meant to be encrypted.
pub(super) fn encryption(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;
    let is_wanted = status.encryption.values().any(|it| it.master_key != 0);
    let finding = |(id, state): (&u64, &EncryptionState)| {
        let name = status.name(*id);
        let left = left(state).map(|it| format!(": {it}")).unwrap_or_default();
        let watch = "trimaran encryption status; it needs a quorum and disk space";
        let readable = "a copy of its disk shows data";
        Some(match Stage::of(Some(state)) {
            Stage::Plain if is_wanted => Severity::Warning.finding(
                format!("{name} is not encrypted, and other members are"),
                readable,
                "restart it with --encryption-key-file",
            ),
            Stage::Encrypting => Severity::Notice.finding(
                format!("{name} has plaintext left{left}"),
                readable,
                watch,
            ),
            Stage::Rotating => Severity::Notice.finding(
                format!("{name} has files under a former data key{left}"),
                "that key still opens them",
                watch,
            ),
            Stage::Plain | Stage::Unknown | Stage::Encrypted => return None,
        })
    };
    Some(status.encryption.iter().filter_map(finding).collect())
}

/// Listeners that are exposed without authentication or without TLS. Administration from the network is critical, unless
/// the operator has chosen it.
pub(super) fn open(cluster: &ClusterFacts) -> Found {
    let exposure = cluster.health.exposure();
    let mut found = Vec::new();
    for opening in exposure.openings() {
        let mut finding = notice(opening.kind, opening.to_string());
        let consent = match opening.kind {
            _ if opening.is_chosen => None,
            OpeningKind::PlainClients | OpeningKind::Clients(Power::Unknown) => None,
            OpeningKind::Peers => Some(
                "; if only members can reach it, start them with --insecure or TRIMARAN_INSECURE=true",
            ),
            OpeningKind::Clients(_) => {
                Some("; if this is intended, start the members with --open or TRIMARAN_OPEN=true")
            }
        };
        if let Some(consent) = consent {
            finding.severity = Severity::Critical;
            finding.remedy.push_str(consent);
        }
        found.push(finding);
    }
    (exposure.is_complete() || !found.is_empty()).then_some(found)
}

fn notice(kind: OpeningKind, problem: String) -> Finding {
    let finding = |impact, remedy| Severity::Notice.finding(problem, impact, remedy);
    match kind {
        OpeningKind::Clients(Power::Everything) => finding(
            "authentication is disabled, and no client certificate is required",
            "trimaran auth user add root, then: trimaran auth enable",
        ),
        OpeningKind::Clients(Power::Bootstrap) => {
            finding("the first caller gets the management token", "consul acl bootstrap")
        }
        OpeningKind::Clients(Power::Operator) => finding(
            "a caller without a token has operator:write or acl:write",
            "use ACLs with the default policy deny, and give the anonymous token neither right",
        ),
        OpeningKind::Clients(Power::Reconfig) => finding(
            "a server that it adds gets all data",
            "turn off skipACL and restrict the ACL of /zookeeper/config, or turn off reconfigEnabled",
        ),
        OpeningKind::Clients(Power::Unknown) => finding(
            "Consul's port gives it the agent's default token, or no member has reported the ACLs",
            "check that the default token has neither operator:write nor acl:write",
        ),
        OpeningKind::PlainClients => finding(
            "anyone on the network path can read them and log in",
            "--cert-file and --key-file, and https:// in --listen-client-urls",
        ),
        OpeningKind::Peers => finding(
            "anyone who can reach it can act as a node, with full access",
            "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and https:// in the peer URLs",
        ),
    }
}

/// What stays open although a keyspace has ACLs, and what is locked for lack of them.
pub(super) fn gaps(cluster: &ClusterFacts) -> Found {
    let status = cluster.health.cluster_status.as_ref()?;

    let finding = |gap: Gap| {
        let (severity, impact, remedy) = match gap {
            Gap::AnonymousToken { writes, .. } => (
                if writes { Severity::Warning } else { Severity::Notice },
                "every caller of Consul's API has them, also if the cluster requires users",
                "set the default policy to deny, and remove the token's policies: consul acl token update -id 00000000-0000-0000-0000-000000000002",
            ),
            Gap::PeerPort { .. } => (
                Severity::Notice,
                "anyone who can reach it can act as a node; on loopback that is every local user",
                "--peer-cert-file, --peer-key-file and --peer-trusted-ca-file, and https:// in the peer URLs",
            ),
        };
        severity.finding(gap.to_string(), impact, remedy)
    };
    let mut found = Vec::from_iter(status.gaps().into_iter().map(finding));
    if let Some(awaited) = AwaitedBootstrap::find(status) {
        let severity = if awaited.are_acls_lost { Severity::Critical } else { Severity::Notice };
        let impact = "Consul's API and DNS refuse all callers but users";
        found.push(severity.finding(awaited.problem().to_owned(), impact, awaited.remedy));
    }
    Some(found)
}

/// Users who can log in but have no permissions.
pub(super) fn without_roles(cluster: &ClusterFacts) -> Found {
    let idle = cluster.without_roles.as_ref()?;
    if idle.is_empty() {
        return Some(Vec::new());
    }
    let names = idle.join(", ");
    let many = if idle.len() == 1 { "has" } else { "have" };
    let problem = format!("{names} {many} no role and no permissions");
    let impact = "a grant may be missing, or the user may be obsolete";
    let remedy = "trimaran auth user grant-role NAME ROLE, or: trimaran auth user remove NAME";
    Some(vec![Severity::Notice.finding(problem, impact, remedy)])
}

/// Node and CA certificates that have expired or expire soon.
pub(super) fn certificates(cluster: &ClusterFacts) -> Found {
    cluster.with_metrics().next()?;
    let known =
        cluster.with_metrics().filter_map(|(node, it)| Some((node.name(), it.certificate?)));
    let ends = known.filter(|(_, days)| *days < DAYS_LEFT_MIN).map(|(name, days)| {
        let problem = format!("the certificate of {name} {}", end(days));
        let impact =
            "clients or other nodes refuse an expired certificate; trimaran_certificate_expiry_seconds shows which \
             one it is";
        let remedy = format!(
            "trimaran certs node {name} HOST --yes, and copy it there: no restart is needed"
        );
        urgency(days).finding(problem, impact, remedy)
    });
    // A trusted file may have CAs that nobody uses, so this is never critical.
    let trusted =
        cluster.with_metrics().filter_map(|(node, it)| Some((node.name(), it.authority?)));
    let trusted = trusted.filter(|(_, days)| *days < DAYS_LEFT_MIN).map(|(name, days)| {
        let problem = format!("a CA that {name} trusts {}", end(days));
        let impact = "the member then refuses all certificates that it has signed";
        let remedy = "replace that CA if it is in use, and remove it from the trusted file";
        Severity::Warning.finding(problem, impact, remedy)
    });
    let authority = cluster.authority.filter(|days| *days < DAYS_LEFT_MIN).map(|days| {
        let problem = format!("the certificate authority {}", end(days));
        let impact = "after that, clients and nodes refuse all certificates that it has signed";
        let remedy = "create a new CA, trust both until all certificates are replaced, and then remove the old one";
        urgency(days).finding(problem, impact, remedy)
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
    fn users_behind_a_plain_port_are_a_notice_and_a_silent_member_is_unknown() {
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
