//! Tests that names cannot control the terminal, forge lines or alter a suggested command.

use crate::harness::{Running, command, directory, ports, run, text, wait_until};
use crate::logs::serves;

const NAME: &str = "a b\u{1b}[31m\nforged\u{202e}';$(echo c)";
const ESCAPED: &str = r"a b\u001b[31m\nforged\u202e';$(echo c)";

/// Starts a single member called `name`. Returns it with its client address.
fn member(test: &str, name: &str) -> (Running, String) {
    let [client, peer] = ports().map(|port| format!("127.0.0.1:{port}"));
    let mut program = command();
    program.args(["server", "--name", name, "--data-dir", text(&directory(test))]);
    program.args(["--listen-client-urls", &format!("http://{client}")]);
    program.args(["--listen-peer-urls", &format!("http://{peer}")]);
    let server = Running::start(program);
    wait_until("the server accepts requests", || serves(&client));
    (server, client)
}

#[test]
fn control_characters_in_a_member_name_are_escaped_in_text_and_kept_in_json() {
    let server = member("text-escaped", NAME);
    let at = |words: &[&str]| run(&[&["--endpoints", server.1.as_str()][..], words].concat());
    let reports: [&[&str]; 5] =
        [&["status"], &["status", "-w", "table"], &["doctor"], &["events"], &["member", "list"]];
    for words in reports {
        let output = at(words).out;
        assert!(output.contains(ESCAPED), "{words:?}: {output:?}");
        assert!(!output.contains(['\u{1b}', '\u{202e}']), "{words:?}: {output:?}");
        assert!(!output.contains("\nforged"), "{words:?}: {output:?}");
    }
    let error = at(&["member", "activate", "unknown"]).err;
    assert!(error.contains(ESCAPED), "{error:?}");

    let status: serde_json::Value =
        serde_json::from_str(&at(&["status", "-w", "json"]).out).expect("valid JSON");
    assert_eq!(status["members"][0]["member"], NAME);
    at(&["put", "key", NAME]).ok();
    assert_eq!(at(&["get", "key"]).ok(), format!("key\n{NAME}\n"));
}

#[test]
fn a_suggested_command_passes_the_member_name_as_one_argument() {
    let name = "a b';$(echo c)";
    let server = member("text-quoted", name);
    let at = |words: &[&str]| run(&[&["--endpoints", server.1.as_str()][..], words].concat());
    let output = at(&["member", "maintenance", name, "--force"]).ok();
    let hint = output.split("run: trimaran ").nth(1).expect("a suggested command");
    assert_eq!(shlex::split(hint).expect("valid shell syntax"), ["member", "activate", name]);
}
