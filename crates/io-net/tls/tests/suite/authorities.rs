//! Tests which certificates a CA may sign, comparing the results with `openssl verify`.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "in a test a panic is the message"
)]

use crate::chains::{HOST, assert_rejected, chain, issue, verdicts};
use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, CodeSigning, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, GeneralSubtree, IsCa, NameConstraints,
    date_time_ymd,
};
use std::path::Path;
use std::process::Command;

type Change = fn(&mut CertificateParams);

const CHANGES: &[(&str, Change)] = &[
    ("nothing", |_| {}),
    ("expired", |it| it.not_after = date_time_ymd(2001, 1, 1)),
    ("not yet valid", |it| it.not_before = date_time_ymd(3001, 1, 1)),
    ("no basic constraints", |it| it.is_ca = IsCa::NoCa),
    ("CA:FALSE", |it| it.is_ca = IsCa::ExplicitNoCa),
    ("pathlen:0", |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))),
    ("pathlen:1", |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(1))),
    ("keyCertSign", |it| it.key_usages = vec![DigitalSignature, KeyCertSign]),
    ("digitalSignature", |it| it.key_usages = vec![DigitalSignature]),
    ("cRLSign", |it| it.key_usages = vec![CrlSign]),
    ("serverAuth", |it| it.extended_key_usages = vec![ServerAuth]),
    ("clientAuth", |it| it.extended_key_usages = vec![ClientAuth]),
    ("codeSigning", |it| it.extended_key_usages = vec![CodeSigning]),
    ("anyExtendedKeyUsage", |it| it.extended_key_usages = vec![Any]),
    ("permits the host", |it| constrain(it, "example.org", "example.com")),
    ("permits other hosts", |it| constrain(it, "example.net", "example.com")),
    ("excludes the host", |it| constrain(it, "example.org", HOST)),
    ("unknown critical extension", |it| {
        it.custom_extensions = vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0])];
        it.custom_extensions[0].set_criticality(true);
    }),
];

fn constrain(params: &mut CertificateParams, permitted: &str, excluded: &str) {
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![GeneralSubtree::DnsName(permitted.into())],
        excluded_subtrees: vec![GeneralSubtree::DnsName(excluded.into())],
    });
}

fn openssl_accepts(dir: &Path, purpose: &str) -> bool {
    let line = format!("verify -trusted ca.crt -untrusted own.crt -purpose {purpose} own.crt");
    Command::new("openssl")
        .args(line.split(' '))
        .current_dir(dir)
        .output()
        .unwrap()
        .status
        .success()
}

#[test]
#[ignore = "needs openssl"]
fn generated_chains_are_verified_like_openssl() {
    let mut differences = Vec::new();
    for intermediates in [0, 1, 2, 4] {
        let leaf = intermediates + 1;
        for level in 0..=leaf {
            for &(name, change) in CHANGES {
                let mut chain = chain(intermediates);
                change(&mut chain[level]);
                let dir = issue("chain-generated", &chain);
                // These exceptions are documented in the table in `docs/deploy/tls.md`.
                let expected = match name {
                    "anyExtendedKeyUsage" => [true; 2],
                    "cRLSign" if level == leaf => [true; 2],
                    "unknown critical extension" if level == 0 => [true; 2],
                    "pathlen:0" | "pathlen:1" if level == leaf => [false; 2],
                    _ => ["sslserver", "sslclient"].map(|it| openssl_accepts(&dir, it)),
                };
                let found = verdicts(&dir);
                if found.each_ref().map(Result::is_ok) != expected {
                    differences.push(format!("{name} at level {level} of {leaf}: {found:?}"));
                }
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

/// Regression test: webpki ignores key usages, and we used to check them only for the root.
#[test]
fn an_intermediate_ca_without_key_cert_sign_cannot_sign() {
    for level in [1, 2] {
        let mut chain = chain(2);
        chain[level].key_usages = vec![DigitalSignature, CrlSign];
        assert_rejected(&issue("chain-key-usage", &chain), "keyCertSign");
    }
}
