//! Reads certificate revocation lists (CRLs).
//!
//! The revocation check in rustls consults only the first CRL from each issuer, so this module
//! merges the entries of all CRLs instead. CRL signatures and dates are not checked, because the
//! operator supplies the file and an entry can only deny access.

use super::blocks;
use rustls::pki_types::CertificateDer;
use std::collections::{BTreeMap, BTreeSet};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

/// The ASN.1 SEQUENCE tag, which is the first byte of a DER-encoded CRL.
const SEQUENCE: u8 = 0x30;

const UNREADABLE: &str = "the file does not contain a complete revocation list in PEM or DER format; create one with \
     `trimaran certs revoke` or `openssl ca -gencrl`";

const INDIRECT: &str = "the file contains an indirect CRL, which revokes certificates from another issuer and is \
     not supported; use a CRL signed by each issuing CA";

/// A summary of the revoked certificates, for comparison between nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Revoked {
    /// The number of certificates.
    pub count: u64,
    /// A hash of their issuers and serial numbers.
    pub digest: u64,
}

/// The serial numbers of revoked certificates, keyed by issuer name.
#[derive(Debug, Default)]
pub(crate) struct RevocationLists(BTreeMap<String, BTreeSet<Vec<u8>>>);

impl RevocationLists {
    /// Parses all CRLs in a file. Fails if any of them is malformed.
    pub(crate) fn read(text: &[u8]) -> Result<Self, String> {
        let mut all = Self::default();
        if text.first() == Some(&SEQUENCE) {
            all.add(text)?;
        } else {
            for block in blocks::read(text)?.iter().filter(|it| it.label == "X509 CRL") {
                all.add(&block.der)?;
            }
        }
        if all.0.is_empty() { Err(UNREADABLE.into()) } else { Ok(all) }
    }

    fn add(&mut self, mut der: &[u8]) -> Result<(), &'static str> {
        while !der.is_empty() {
            let (rest, list) = CertificateRevocationList::from_der(der).map_err(|_| UNREADABLE)?;
            let serials = self.0.entry(list.issuer().to_string()).or_default();
            for entry in list.iter_revoked_certificates() {
                // The only critical entry extension is the one that specifies a different issuer
                // (RFC 5280, 5.3.3).
                if entry.iter_extensions().any(|extension| extension.critical) {
                    return Err(INDIRECT);
                }
                serials.insert(entry.serial().to_bytes_be());
            }
            der = rest;
        }
        Ok(())
    }

    /// Returns true if a CRL lists this certificate. A malformed certificate cannot be checked, so
    /// it is treated as revoked.
    pub(crate) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return true };
        let serials = self.0.get(&parsed.issuer().to_string());
        serials.is_some_and(|serials| serials.contains(&parsed.serial.to_bytes_be()))
    }

    /// Summarizes the revoked certificates. The order, dates and encoding of the CRLs do not matter.
    pub(crate) fn summary(&self, hash: fn(&[u8]) -> u64) -> Revoked {
        let mut revoked = Revoked::default();
        for (issuer, serials) in &self.0 {
            for serial in serials {
                revoked.count += 1;
                revoked.digest ^= hash(&[issuer.as_bytes(), serial].concat());
            }
        }
        revoked
    }

    /// Returns true if any CRL could revoke a certificate that `authorities` would accept.
    ///
    /// The CRL's issuer must be one of the CAs, the issuer of one of them, or an intermediate CA
    /// under them. The only intermediates known in advance are the ones in this side's `own_chain`.
    pub(crate) fn applies_to(
        &self,
        authorities: &[CertificateDer<'_>],
        own_chain: &[CertificateDer<'_>],
    ) -> bool {
        let mut known = names_in(authorities);
        let own = names_in(own_chain);
        if !own.is_disjoint(&known) {
            known.extend(own);
        }
        self.0.keys().any(|issuer| known.contains(issuer))
    }

    /// Returns true if both sets of CRLs have the same issuers.
    pub(crate) fn has_issuers_of(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys())
    }

    /// Returns the revoked serial numbers from all issuers.
    pub(crate) fn serials(self) -> Vec<Vec<u8>> {
        self.0.into_values().flatten().collect()
    }
}

/// Returns the subject and issuer names of the certificates.
fn names_in(certificates: &[CertificateDer<'_>]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for certificate in certificates {
        if let Ok((_, parsed)) = X509Certificate::from_der(certificate) {
            names.extend([parsed.subject().to_string(), parsed.issuer().to_string()]);
        }
    }
    names
}
