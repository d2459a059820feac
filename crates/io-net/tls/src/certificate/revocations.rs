//! Reads certificate revocation lists (CRLs).
//!
//! The library's own check consults only the first list of each issuer, so the entries of all lists are collected
//! here. Their signatures and dates are not checked: the operator has supplied the file, and an entry can only refuse.

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer};
use std::collections::{BTreeMap, BTreeSet};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

/// The tag of an ASN.1 SEQUENCE, with which DER begins.
const SEQUENCE: u8 = 0x30;

const UNREADABLE: &str = "it holds no complete revocation list in PEM or DER; `trimaran certs revoke` \
                          and `openssl ca -gencrl` write one";

const INDIRECT: &str = "a list in it revokes certificates of another issuer, which is not supported; \
                        use the list that each CA signs itself";

/// The serial numbers of revoked certificates, by the name of their issuer.
#[derive(Debug, Default)]
pub(crate) struct RevocationLists(BTreeMap<String, BTreeSet<Vec<u8>>>);

impl RevocationLists {
    /// Reads all lists of a file. One that cannot be read fails the whole file.
    pub(crate) fn read(text: &[u8]) -> Result<Self, &'static str> {
        let mut all = Self::default();
        if text.first() == Some(&SEQUENCE) {
            all.add(text)?;
        } else {
            let mut count = 0;
            for list in CertificateRevocationListDer::pem_slice_iter(text) {
                all.add(&list.map_err(|_| UNREADABLE)?)?;
                count += 1;
            }
            // The reader skips a list whose first line is damaged.
            if String::from_utf8_lossy(text).matches("X509 CRL-").count() != 2 * count {
                return Err(UNREADABLE);
            }
        }
        if all.0.is_empty() { Err(UNREADABLE) } else { Ok(all) }
    }

    fn add(&mut self, mut der: &[u8]) -> Result<(), &'static str> {
        while !der.is_empty() {
            let (rest, list) = CertificateRevocationList::from_der(der).map_err(|_| UNREADABLE)?;
            let serials = self.0.entry(list.issuer().to_string()).or_default();
            for entry in list.iter_revoked_certificates() {
                // The only critical extension of an entry names another issuer (RFC 5280, 5.3.3).
                if entry.iter_extensions().any(|extension| extension.critical) {
                    return Err(INDIRECT);
                }
                serials.insert(entry.serial().to_bytes_be());
            }
            der = rest;
        }
        Ok(())
    }

    /// Whether a list names this certificate. A malformed one may be named, and so counts as revoked.
    pub(crate) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        if self.0.is_empty() {
            return false;
        }
        let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return true };
        let serials = self.0.get(&parsed.issuer().to_string());
        serials.is_some_and(|serials| serials.contains(&parsed.serial.to_bytes_be()))
    }

    /// Whether a list could revoke a certificate that these CAs would accept.
    ///
    /// Its issuer must be one of the CAs, the issuer of one, or an intermediate CA under them. The only intermediates that are
    /// known in advance are those of this side's `own_chain`.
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

    /// Whether both are of the same issuers.
    pub(crate) fn has_issuers_of(&self, other: &Self) -> bool {
        self.0.keys().eq(other.0.keys())
    }

    /// The serial numbers of all issuers.
    pub(crate) fn serials(self) -> Vec<Vec<u8>> {
        self.0.into_values().flatten().collect()
    }
}

/// The subjects and issuers of the certificates.
fn names_in(certificates: &[CertificateDer<'_>]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for certificate in certificates {
        if let Ok((_, parsed)) = X509Certificate::from_der(certificate) {
            names.extend([parsed.subject().to_string(), parsed.issuer().to_string()]);
        }
    }
    names
}
