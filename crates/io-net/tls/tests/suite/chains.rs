//! Tests generated certificate chains, presented by both a server and a client. All of them are
//! cheap to verify.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "in a test a panic is the message"
)]

use rcgen::{BasicConstraints, CertificateParams, CustomExtension, DnType, IsCa, Issuer};
use std::fs;
use std::path::{Path, PathBuf};
use tls::{Files, KeyPair, Options, Rejected, Role, Security, rehearse};

pub(crate) const HOST: &str = "node.example.org";

/// Builds a chain that consists of a root, its intermediate CAs and a leaf certificate for
/// [`HOST`].
pub(crate) fn chain(intermediates: usize) -> Vec<CertificateParams> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let mut all = vec![authority; 1 + intermediates];
    all.push(CertificateParams::new([HOST.to_owned()]).unwrap());
    for (level, params) in all.iter_mut().enumerate() {
        params.distinguished_name.push(DnType::CommonName, format!("level {level}"));
    }
    all
}

/// Writes the root to `ca.crt` and the rest of the chain to `own.crt`, and returns their directory.
pub(crate) fn issue(name: &str, chain: &[CertificateParams]) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&dir).unwrap();
    let mut key = rcgen::KeyPair::generate().unwrap();
    fs::write(dir.join("ca.crt"), chain[0].self_signed(&key).unwrap().pem()).unwrap();
    let mut shown = String::new();
    for pair in chain.windows(2) {
        let issuer = Issuer::from_params(&pair[0], key);
        key = rcgen::KeyPair::generate().unwrap();
        shown.insert_str(0, &pair[1].signed_by(&key, &issuer).unwrap().pem());
    }
    fs::write(dir.join("own.crt"), shown).unwrap();
    fs::write(dir.join("own.key"), key.serialize_pem()).unwrap();
    dir
}

/// Returns the result of verifying the chain as a server certificate and as a client certificate.
pub(crate) fn verdicts(dir: &Path) -> [Result<(), String>; 2] {
    let own = Some(KeyPair { certificate: dir.join("own.crt"), key: dir.join("own.key") });
    let files = Files { own, authorities: Some(dir.join("ca.crt")), ..Files::default() };
    let load = |role| {
        Security::new(Options { files: files.clone(), role, ..Options::default() })
            .map_err(|why| why.to_string())
    };
    [true, false].map(|verify| {
        let client = load(Role::Client { verify })?;
        let server = load(Role::Server { client_certificates: !verify })?;
        match rehearse(&client, &server, HOST) {
            Ok(_) => Ok(()),
            Err(Rejected::Server(why) | Rejected::Client(why)) => Err(why),
        }
    })
}

pub(crate) fn assert_rejected(dir: &Path, part: &str) {
    for why in verdicts(dir).map(Result::unwrap_err) {
        assert!(why.contains(part), "{why}");
    }
}

#[test]
fn more_than_four_intermediates_are_rejected_before_verification() {
    let longest = issue("chain-longest", &chain(4));
    assert_eq!(verdicts(&longest), [Ok(()), Ok(())]);
    let longer = issue("chain-longer", &chain(5));
    assert_rejected(&longer, "5 additional certificates");
    fs::copy(longest.join("ca.crt"), longer.join("ca.crt")).unwrap();
    assert_rejected(&longer, "5 additional certificates");
}

#[test]
fn a_chain_larger_than_32_kb_is_rejected() {
    let padded = |bytes| {
        let mut chain = chain(1);
        for params in &mut chain {
            params.custom_extensions =
                vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![0; bytes])];
        }
        issue("chain-large", &chain)
    };
    assert_eq!(verdicts(&padded(15_500)), [Ok(()), Ok(())]);
    assert_rejected(&padded(15_800), "4 and 32000");
}
