//! Tests which files are read, how they are merged, and the limits on their size and number.

use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;

use agent_config::limits::{FILE_BYTES_MAX, FILES_MAX, TOTAL_BYTES_MAX};
use agent_config::{Port, Sources};

use crate::harness::{Directory, assert_error, hcl};

#[test]
fn files_merge_in_lexical_order() {
    let first = r#"{"node_name": "a", "retry_join": ["a"], "node_meta": {"x": "a", "y": "a"},
        "ports": {"http": 1}, "service": {"name": "a"}}"#;
    let second = r#"node_name = "b" retry_join = ["b"] node_meta { y = "b" }
        ports { dns = 2 } service { name = "b" }"#;
    let files = [
        ("9.hcl", second),
        ("10.json", first),
        ("empty.json", ""),
        ("consul.env", "broken"),
        ("below.hcl/c.hcl", "broken"),
    ];
    let config = Directory::with(&files).load(&[]).unwrap();
    assert_eq!(config.node_name.as_deref(), Some("b"));
    assert_eq!(config.join, ["a", "b"]);
    assert_eq!(config.node_meta.values().collect::<Vec<_>>(), ["a", "b"]);
    assert_eq!(config.ports.http, Some(Port::Number(1)));
    assert_eq!(config.ports.dns, Some(Port::Number(2)));
    assert_eq!(config.services.iter().map(|it| &it.json["name"]).collect::<Vec<_>>(), ["a", "b"]);
    let ignored = Vec::from_iter(config.notices.ignored.into_values().flatten());
    assert!(matches!(ignored.as_slice(), [only] if only.ends_with("consul.env")));
}

#[test]
fn a_file_without_an_extension_needs_a_format() {
    let directory = Directory::with(&[("config", "server = true")]);
    let config = Sources::from_paths([directory.0.join("config")]).load().unwrap();
    assert_eq!((config.is_server, config.notices.warnings.len()), (None, 1));
    assert_eq!(hcl(r#" {"server": true}"#).unwrap().is_server, Some(true));
    assert_eq!(directory.load(&["-config-format=hcl"]).unwrap().is_server, Some(true));
}

#[test]
fn reload_rereads_files_and_reports_settings_that_need_a_restart() {
    let directory = Directory::with(&[("a.hcl", r#"node_name = "a""#)]);
    let sources = Sources::from_paths([&directory.0]);
    let old = sources.load().unwrap();
    let reloadable = r#"service { name = "a" } check { name = "a" } node_meta { a = "a" }
        acl_token = "t" ui = true"#;
    directory.write("b.hcl", reloadable);
    let new = sources.load().unwrap();
    assert_eq!((new.services.len(), new.checks.len()), (1, 1));
    assert!(old.needs_restart(&new).is_empty());
    directory.write("c.hcl", r#"node_name = "b" ports { dns = 53 } acl { enabled = true }"#);
    assert_eq!(old.needs_restart(&sources.load().unwrap()), ["node_name", "ports", "acl.enabled"]);
}

#[test]
fn unreadable_and_special_files_are_errors() {
    let directory = Directory::with(&[]);
    directory.write("e.hcl", b"\n\n\xff");
    assert_error(directory.load(&[]), "e.hcl:3: invalid UTF-8");
    let _socket = UnixListener::bind(directory.0.join("d.hcl")).unwrap();
    assert_error(directory.load(&[]), "d.hcl: not a regular file");
    symlink("/dev/zero", directory.0.join("c.hcl")).unwrap();
    assert_error(directory.load(&[]), "c.hcl: not a regular file");
    symlink("b.hcl", directory.0.join("b.hcl")).unwrap();
    assert_error(directory.load(&[]), "b.hcl: failed to read");
    symlink("missing", directory.0.join("a.hcl")).unwrap();
    assert_error(directory.load(&[]), "a.hcl: broken symlink");
    assert_error(directory.load(&["-config-file=/missing.hcl"]), "/missing.hcl: failed to read");
}

#[test]
fn the_size_and_the_number_of_files_are_bounded() {
    let directory = Directory::with(&[]);
    for number in 0..=TOTAL_BYTES_MAX / FILE_BYTES_MAX {
        directory.write(&format!("b{number}.hcl"), " ".repeat(FILE_BYTES_MAX));
    }
    assert_error(
        directory.load(&[]),
        "b8.hcl: the combined size of the configuration files exceeds",
    );
    directory.write("a.hcl", " ".repeat(FILE_BYTES_MAX + 1));
    assert_error(directory.load(&[]), "a.hcl: the file is larger than");
    for number in 0..FILES_MAX {
        directory.write(&number.to_string(), "");
    }
    assert!(directory.load(&[]).unwrap_err().ends_with("more than 4096 entries"));
}
