//! Issues certificates, for clusters without a certificate authority and for tests.

use crate::certificate::revocations::RevocationLists;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use time::{Duration, OffsetDateTime};
use x509_parser::prelude::{FromDer, X509Certificate};

/// The allowance for clock skew, so that a new certificate is valid on a machine whose clock is behind.
const CLOCK_SKEW: Duration = Duration::hours(1);

/// The validity of a CRL, long enough that it applies until it is replaced.
const CRL_DAYS: i64 = 3650;

const LIST_END: &str = "-----END X509 CRL-----";

/// A validity period, in days from now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Days {
    /// The first; 0 is today.
    pub from: i64,
    /// The last.
    pub until: i64,
}

/// A certificate and its key, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

/// What may be done with a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose<'a> {
    /// Server and client authentication for a node at these hosts.
    Node(&'a [String]),
    /// Client authentication. The certificate names no host, so peer ports reject it.
    Client,
}

/// The algorithm of all keys. Programs in Go are slow with larger curves: etcd 3.5.1 accepted 29 connections a second with
/// P-384, and 116 with this one.
const KEY_ALGORITHM: &rcgen::SignatureAlgorithm = &rcgen::PKCS_ECDSA_P256_SHA256;

/// A certificate authority (CA).
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its name, as the certificates that it has issued give it.
    subject: String,
}

impl Authority {
    /// Creates a self-signed CA. Its key signs all certificates, so store it safely.
    pub fn create(name: &str, days: Days) -> Result<Issued, String> {
        let mut params = params(name, &[], days)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        self_signed(&params)
    }

    /// Loads an existing CA.
    pub fn load(issued: &Issued) -> Result<Self, String> {
        let key = KeyPair::from_pem(&issued.key).map_err(text)?;
        let first = CertificateDer::from_pem_slice(issued.certificate.as_bytes()).map_err(text)?;
        let (_, parsed) = X509Certificate::from_der(&first).map_err(text)?;
        if *parsed.public_key().subject_public_key.data != *key.public_key_raw() {
            return Err("its first certificate is not that of the CA's key".into());
        }
        let issuer = Issuer::from_ca_cert_pem(&issued.certificate, key).map_err(text)?;
        Ok(Self { issuer, subject: parsed.subject().to_string() })
    }

    /// Signs a certificate with a new key.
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
    pub fn revoke_nothing(&self) -> Result<String, String> {
        self.list(&[])
    }

    /// Adds those of `certificates` that name this CA as their issuer to its list among the lists `older`, and keeps the lists
    /// of other CAs. All are PEM. It never revokes itself.
    pub fn revoke(&self, certificates: &str, older: Option<&str>) -> Result<String, String> {
        let is_issued = |it: &ParsedCertificate| {
            it.issuer == self.subject && it.public_key != self.issuer.key().public_key_raw()
        };
        let issued = parse_certificates(certificates)?.into_iter().filter(is_issued);
        self.extend_list(issued.map(|it| it.serial).collect(), older)
    }

    /// Returns the lists `older`, in PEM, with these serial numbers added to the one of this CA. Fails if they cannot be read.
    pub fn extend_list(
        &self,
        mut serials: Vec<Vec<u8>>,
        older: Option<&str>,
    ) -> Result<String, String> {
        let own = RevocationLists::read(self.revoke_nothing()?.as_bytes())?;
        let mut others = String::new();
        // A file that cannot be read as a whole is not replaced.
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

/// Whether the CRL `list` contains all of `certificates`. Both are PEM.
pub fn is_revoked(certificates: &str, list: &str) -> Result<bool, String> {
    let revoked = RevocationLists::read(list.as_bytes())?;
    Ok(parse_certificates(certificates)?.iter().all(|it| revoked.contains(&it.der)))
}

/// A certificate with the fields that a revocation needs.
struct ParsedCertificate {
    der: CertificateDer<'static>,
    issuer: String,
    serial: Vec<u8>,
    public_key: Vec<u8>,
}

/// Reads one or more certificates.
fn parse_certificates(certificates: &str) -> Result<Vec<ParsedCertificate>, String> {
    let read = |der: Result<CertificateDer<'static>, _>| {
        let der = der.map_err(|_| "a certificate is not valid PEM")?;
        let (_, parsed) =
            X509Certificate::from_der(&der).map_err(|_| "a certificate is malformed")?;
        let issuer = parsed.issuer().to_string();
        let serial = parsed.serial.to_bytes_be();
        let public_key = parsed.public_key().subject_public_key.data.to_vec();
        Ok(ParsedCertificate { der, issuer, serial, public_key })
    };
    let all = CertificateDer::pem_slice_iter(certificates.as_bytes()).map(read);
    let all = all.collect::<Result<Vec<_>, String>>()?;
    if all.is_empty() { Err("there is no certificate in PEM".into()) } else { Ok(all) }
}

fn text(why: impl ToString) -> String {
    why.to_string()
}
