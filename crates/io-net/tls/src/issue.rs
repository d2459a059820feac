//! Issues certificates for clusters that do not have their own certificate authority, and for
//! tests.

use crate::certificate::blocks;
use crate::certificate::revocations::RevocationLists;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The allowance for clock skew, so that a new certificate is valid on a machine whose clock is
/// behind.
const CLOCK_SKEW: Duration = Duration::hours(1);

/// The validity period of a CRL, in days. It is long enough that the CRL does not expire before it
/// is replaced.
const CRL_DAYS: i64 = 3650;

const LIST_END: &str = "-----END X509 CRL-----";

/// A validity period, in days from now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Days {
    /// The first day of validity, where 0 is today.
    pub from: i64,
    /// The last day of validity.
    pub until: i64,
}

/// A PEM-encoded certificate and its private key.
#[derive(Clone, PartialEq, Eq)]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// The intended use of a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose<'a> {
    /// Server and client authentication for a node at these hosts.
    Node(&'a [String]),
    /// Client authentication only. The certificate has no hostnames, so peer ports reject it.
    Client,
}

/// The algorithm for all generated keys. Go programs are slow with larger curves: etcd 3.5.1
/// accepted 29 connections per second with P-384, compared to 116 with P-256.
const KEY_ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;

/// A certificate authority (CA).
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's subject, which appears as the issuer in the certificates that it signs.
    subject: String,
}

impl Authority {
    /// Creates a self-signed CA. Its key can sign any certificate, so it must be stored securely.
    pub fn create(name: &str, days: Days) -> Result<Issued, String> {
        let mut params = params(name, &[], days)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        self_signed(&params)
    }

    /// Loads an existing CA.
    pub fn load(issued: &Issued) -> Result<Self, String> {
        let key = KeyPair::from_pem(&issued.key).map_err(text)?;
        let first = blocks::certificates(issued.certificate.as_bytes())?.into_iter().next();
        let first = first.ok_or("the file does not contain a PEM certificate")?;
        let (_, parsed) = X509Certificate::from_der(&first).map_err(text)?;
        if *parsed.public_key().subject_public_key.data != *key.public_key_raw() {
            return Err("the first certificate in the file does not match the CA key".into());
        }
        let issuer = Issuer::from_ca_cert_pem(&issued.certificate, key).map_err(text)?;
        Ok(Self { issuer, subject: parsed.subject().to_string() })
    }

    /// Generates a new key and issues a certificate for it.
    pub fn issue(&self, name: &str, purpose: Purpose<'_>, days: Days) -> Result<Issued, String> {
        let client = ExtendedKeyUsagePurpose::ClientAuth;
        let (hosts, usages) = match purpose {
            Purpose::Node(hosts) => (hosts, vec![ExtendedKeyUsagePurpose::ServerAuth, client]),
            Purpose::Client => (&[][..], vec![client]),
        };
        let mut params = params(name, hosts, days)?;
        params.extended_key_usages = usages;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = KeyPair::generate_for(KEY_ALGORITHM).map_err(text)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(text)?;
        Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem() })
    }

    /// Creates an empty CRL, so that nodes can be configured with one before anything is revoked.
    pub fn empty_crl(&self) -> Result<String, String> {
        self.list(&[])
    }

    /// Revokes each of `certificates` that was issued by this CA, and returns the updated CRLs.
    /// `older` contains the existing CRLs, and any from other CAs are preserved. The CA never
    /// revokes its own certificate. All inputs and outputs are PEM-encoded.
    pub fn revoke(&self, certificates: &str, older: Option<&str>) -> Result<String, String> {
        let is_issued = |it: &ParsedCertificate| {
            it.issuer == self.subject && it.public_key != self.issuer.key().public_key_raw()
        };
        let issued = parse_certificates(certificates)?.into_iter().filter(is_issued);
        self.extend_list(issued.map(|it| it.serial).collect(), older)
    }

    /// Adds serial numbers to this CA's CRL, and returns it along with the other CRLs in `older`,
    /// PEM-encoded. Fails if `older` cannot be parsed.
    pub fn extend_list(
        &self,
        mut serials: Vec<Vec<u8>>,
        older: Option<&str>,
    ) -> Result<String, String> {
        let own = RevocationLists::read(self.empty_crl()?.as_bytes())?;
        let mut others = String::new();
        // Validate the whole file first, so that a partly unreadable file is never replaced.
        older.map(|it| RevocationLists::read(it.as_bytes())).transpose()?;
        for text in
            older.unwrap_or_default().split_inclusive(LIST_END).filter(|it| it.ends_with(LIST_END))
        {
            let list = RevocationLists::read(text.as_bytes())?;
            if list.has_issuers_of(&own) {
                serials.extend(list.serials());
            } else {
                others += text.trim_start();
                others.push('\n');
            }
        }
        serials.sort();
        serials.dedup();
        Ok(self.list(&serials)? + &others)
    }

    fn list(&self, serials: &[Vec<u8>]) -> Result<String, String> {
        let now = OffsetDateTime::now_utc();
        let revoked = |serial: &Vec<u8>| RevokedCertParams {
            serial_number: SerialNumber::from_slice(serial),
            revocation_time: now - CLOCK_SKEW,
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: now - CLOCK_SKEW,
            next_update: now + Duration::days(CRL_DAYS),
            crl_number: SerialNumber::from(u64::try_from(now.unix_timestamp()).unwrap_or_default()),
            issuing_distribution_point: None,
            revoked_certs: serials.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.issuer).and_then(|list| list.pem()).map_err(text)
    }
}

/// Creates a self-signed server certificate for these hosts.
pub fn for_hosts(name: &str, hosts: &[String], days: Days) -> Result<Issued, String> {
    let mut params = params(name, hosts, days)?;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    self_signed(&params)
}

fn self_signed(params: &CertificateParams) -> Result<Issued, String> {
    let key = KeyPair::generate_for(KEY_ALGORITHM).map_err(text)?;
    let certificate = params.self_signed(&key).map_err(text)?;
    Ok(Issued { certificate: certificate.pem(), key: key.serialize_pem() })
}

fn params(name: &str, hosts: &[String], days: Days) -> Result<CertificateParams, String> {
    let mut params = CertificateParams::new(hosts).map_err(text)?;
    let now = OffsetDateTime::now_utc();
    params.not_before = now + Duration::days(days.from) - CLOCK_SKEW;
    params.not_after = now + Duration::days(days.until) + CLOCK_SKEW;
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    Ok(params)
}

/// Returns true if the CRL `list` revokes all of `certificates`. Both are PEM-encoded.
pub fn is_revoked(certificates: &str, list: &str) -> Result<bool, String> {
    let revoked = RevocationLists::read(list.as_bytes())?;
    Ok(parse_certificates(certificates)?.iter().all(|it| revoked.contains(&it.der)))
}

/// The parts of a certificate that are needed to revoke it.
struct ParsedCertificate {
    der: CertificateDer<'static>,
    issuer: String,
    serial: Vec<u8>,
    public_key: Vec<u8>,
}

/// Parses one or more PEM-encoded certificates.
fn parse_certificates(certificates: &str) -> Result<Vec<ParsedCertificate>, String> {
    let read = |der: CertificateDer<'static>| {
        let (_, parsed) =
            X509Certificate::from_der(&der).map_err(|_| "a certificate is malformed")?;
        let issuer = parsed.issuer().to_string();
        let serial = parsed.serial.to_bytes_be();
        let public_key = parsed.public_key().subject_public_key.data.to_vec();
        Ok(ParsedCertificate { der, issuer, serial, public_key })
    };
    let all = blocks::certificates(certificates.as_bytes())?.into_iter().map(read);
    let all = all.collect::<Result<Vec<_>, String>>()?;
    if all.is_empty() { Err("no PEM certificate found".into()) } else { Ok(all) }
}

fn text(why: impl ToString) -> String {
    why.to_string()
}
