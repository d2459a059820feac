//! Tests the formatting of certificate subjects, which are stored in ZooKeeper ACLs.

#![allow(clippy::unwrap_used, reason = "in a test a panic is the message")]

use std::fs;
use std::path::Path;
use std::process::Command;
use tls::Certificate;
use x509_parser::asn1_rs::Oid;

const CN: &str = "2.5.4.3";
const UNKNOWN: &str = "1.2.3";
const EMAIL: &str = "1.2.840.113549.1.9.1";
const UID: &str = "0.9.2342.19200300.100.1.1";
const DC: &str = "0.9.2342.19200300.100.1.25";

const OCTETS: u8 = 4;
const UTF8: u8 = 12;
const NUMERIC: u8 = 18;
const PRINTABLE: u8 = 19;
const TELETEX: u8 = 20;
const IA5: u8 = 22;
const VISIBLE: u8 = 26;
const GENERAL: u8 = 27;
const UNIVERSAL: u8 = 28;
const BMP: u8 = 30;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;

const JAVA: &str = r#"class Subjects {
    public static void main(String[] files) throws Exception {
        for (var line : java.nio.file.Files.readAllLines(java.nio.file.Path.of(files[0]))) {
            var der = new java.math.BigInteger(line, 16).toByteArray();
            var name = new javax.security.auth.x500.X500Principal(der).getName();
            System.out.write((name + "\0").getBytes("UTF-8"));
        }
        System.out.flush();
    }
}"#;

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head, content].concat()
}

fn oid(id: &str) -> Vec<u8> {
    der(6, id.parse::<Oid<'_>>().unwrap().as_bytes())
}

fn attribute(id: &str, tag: u8, value: impl AsRef<[u8]>) -> Vec<u8> {
    der(SEQUENCE, &[oid(id), der(tag, value.as_ref())].concat())
}

fn name(parts: &[Vec<u8>]) -> Vec<u8> {
    der(SEQUENCE, &Vec::from_iter(parts.iter().flat_map(|it| der(SET, it))))
}

/// Builds an unsigned certificate by hand, because rcgen cannot repeat an attribute type or put
/// several attributes in one RDN.
fn certificate(name: &[u8]) -> Certificate {
    let sequence = |fields: &[&[u8]]| der(SEQUENCE, &fields.concat());
    let algorithm = sequence(&[&oid("1.3.101.112")]);
    let bits = der(3, &[0; 33]);
    let validity = sequence(&[&der(23, b"250101000000Z").repeat(2)]);
    let key = sequence(&[&algorithm, &bits]);
    let signed = sequence(&[&der(2, &[1]), &algorithm, name, &validity, name, &key]);
    Certificate::read(&sequence(&[&signed, &algorithm, &bits])).unwrap()
}

/// Regression test: after an import, a client with an email address or a `UID` in its subject got
/// NoAuth on its own znodes.
#[test]
#[ignore = "needs java"]
fn generated_subjects_are_formatted_as_in_java() {
    let mut all = Vec::new();
    let usual = (3..=46).map(|last| format!("2.5.4.{last}"));
    for id in [EMAIL, UID, DC].map(String::from).into_iter().chain(usual) {
        let tags = [OCTETS, UTF8, NUMERIC, PRINTABLE, TELETEX, IA5, VISIBLE, GENERAL];
        all.extend(tags.map(|tag| attribute(&id, tag, "12")));
        all.push(attribute(&id, UNIVERSAL, "\0\0\0a"));
        all.extend([0, 127, 128, 300].map(|length| attribute(&id, UTF8, "a".repeat(length))));
    }
    for character in ('\0'..='\u{a0}').chain(['é', '東', '🦀']) {
        let texts =
            ["_", "__a", "a_b", "a__", " _ "].map(|it| it.replace('_', &character.to_string()));
        all.extend(texts.map(|text| attribute(CN, UTF8, text)));
    }
    let mut names = Vec::from_iter(all.chunks(1).chain(all.chunks(3)).map(name));
    names.extend(all.chunks(3).map(|it| name(&[it.concat(), attribute(CN, UTF8, "a")])));

    let dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let line = |name: &Vec<u8>| String::from_iter(name.iter().map(|it| format!("{it:02x}"))) + "\n";
    fs::write(dir.join("subjects.hex"), String::from_iter(names.iter().map(line))).unwrap();
    fs::write(dir.join("Subjects.java"), JAVA).unwrap();
    let java = Command::new("java")
        .args(["Subjects.java", "subjects.hex"])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(java.status.success(), "{}", String::from_utf8_lossy(&java.stderr));
    let mut texts = str::from_utf8(&java.stdout).unwrap().split_terminator('\0');
    for name in &names {
        assert_eq!(certificate(name).subject, texts.next().unwrap());
    }
}

/// Older Java releases decode all of these string types as UTF-8.
#[test]
fn old_string_types_are_decoded_and_malformed_text_stays_distinct() {
    for (part, text) in [
        (attribute(CN, TELETEX, b"\xe9"), "CN=é"),
        (attribute(CN, BMP, b"\0\xe9"), "CN=é"),
        (attribute(CN, BMP, b"\xe9"), "CN=#1e01e9"),
        (attribute(CN, UTF8, b"\xe9"), "CN=#0c01e9"),
        (attribute(CN, PRINTABLE, b"\xe9"), "CN=#1301e9"),
        (attribute(CN, IA5, b"\xe9"), "CN=#1601e9"),
        (attribute(CN, GENERAL, b"\xe9"), "CN=#1b01e9"),
    ] {
        assert_eq!(certificate(&name(&[part])).subject, text);
    }
}

#[test]
fn the_release_0_1_format_is_kept_unless_it_collides_with_another_subject() {
    let read = |id, value| certificate(&name(&[attribute(id, UTF8, value)]));
    assert_eq!(read(EMAIL, "a@b").subject_v1.unwrap(), "Email=a@b");
    assert_eq!(read(UID, "7").subject_v1.unwrap(), "uid=7");
    assert_eq!(read("2.5.4.5", "7").subject_v1.unwrap(), "serialNumber=7");
    assert_eq!(read(CN, "#1, a").subject_v1.unwrap(), "CN=#1\\, a");
    assert_eq!(read(CN, "#1234").subject_v1.unwrap(), "CN=#1234");
    assert_eq!(read(UNKNOWN, "7").subject, "1.2.3=#0c0137");
    assert_eq!(read(UNKNOWN, "#0c0137").subject_v1, None);
}
