//! Tests the etcdctl-compatible commands other than put, get and del.
//!
//! Their output is compared with fixed strings, and with the output of the real etcdctl on the same
//! cluster. IDs are identical for both tools. Sizes, times and versions are masked.

use crate::harness::{Cluster, Output, Running, command, etcdctl, wait_until};
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs `program` against `endpoints` with the arguments `words`, and writes `input` to its stdin.
fn output(mut program: Command, endpoints: &str, words: &[&str], input: &str) -> Output {
    // Pass the endpoints as a flag, because etcdctl rejects --cluster if they come from the
    // environment.
    program.args(["--endpoints", endpoints]).args(words);
    program.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = program.spawn().expect("spawn process");
    let mut stdin = child.stdin.take().expect("piped stdin");
    // A command that does not read stdin may close the pipe. Ignore that error.
    let _ = stdin.write_all(input.as_bytes());
    drop(stdin);
    child.wait_with_output().expect("wait for child").into()
}

fn ours(endpoints: &str, words: &[&str], input: &str) -> Output {
    output(ctl(), endpoints, words, input)
}

#[test]
fn txn_runs_the_success_or_failure_branch_and_reports_bad_input() {
    let cluster = Cluster::up("parity-txn", 1);
    let at = cluster.endpoints().join(",");
    let input = "\
value(\"user1\") = \"bad\"

del user1

put user1 \"very bad\"
get user1

";
    let out = ours(&at, &["txn"], input).ok();
    assert_eq!(out, "FAILURE\n\nOK\n\nuser1\nvery bad\n");
    let input = "mod(\"user1\") > \"0\"\n\nget user1\nget none\n\n\n";
    assert_eq!(ours(&at, &["txn"], input).ok(), "SUCCESS\n\nuser1\nvery bad\n\n");
    let out = ours(&at, &["txn", "--interactive"], "\n\n\n").ok();
    let titles =
        "compares:\nsuccess requests (get, put, del):\nfailure requests (get, put, del):\n";
    assert_eq!(out, format!("{titles}SUCCESS\n"));
    let json = ours(&at, &["txn", "-w", "json"], "\nput k v\n\n\n").ok();
    assert!(json.contains("\"succeeded\":true,\"responses\":[{\"Response\":{"), "{json}");
    for (input, code, words) in [
        ("", 3, "Error: EOF\n"),
        ("nonsense\n\n\n\n", 3, "Error: malformed comparison: nonsense\n"),
        ("\nwatch k\n\n\n", 3, "Error: invalid txn request: watch k\n"),
        ("\nput k 1\nput k 2\n\n\n", 1, "Error: etcdserver: duplicate key given in txn request\n"),
    ] {
        let output = ours(&at, &["txn"], input);
        assert_eq!((output.code, output.err.as_str()), (Some(code), words), "{input:?}");
    }
}

#[test]
fn endpoint_status_and_health_report_each_member() {
    let cluster = Cluster::up("parity-endpoints", 3);
    let at = cluster.endpoints().join(",");
    let query = |words: &[&str]| ours(&at, words, "").ok();
    let leader = cluster.leader().endpoint;
    let statuses = query(&["endpoint", "status"]);
    let lines: Vec<&str> = statuses.lines().collect();
    assert_eq!(lines.len(), 3, "{statuses}");
    for (line, endpoint) in lines.iter().zip(cluster.endpoints()) {
        let words: Vec<&str> = line.split(", ").collect();
        assert_eq!((words.len(), words.first()), (16, Some(&endpoint.as_str())), "{line}");
        assert_eq!(words.get(8), Some(&if endpoint == leader { "true" } else { "false" }));
    }
    let table = query(&["endpoint", "status", "-w", "table"]);
    assert!(table.contains("│    ENDPOINT     │"), "{table}");
    assert!(table.contains("│ IS LEADER │ IS LEARNER │ RAFT TERM │ RAFT INDEX │"), "{table}");
    let health = query(&["endpoint", "health", "--cluster"]);
    let well = "is healthy: successfully committed proposal: took = ";
    assert!(health.lines().count() == 3 && health.lines().all(|line| line.contains(well)));
    let members = query(&["member", "list"]);
    assert!(
        members.lines().count() == 3 && members.contains(", started, n2, http://"),
        "{members}"
    );
    cluster.dev(&["kill", "n1"]).ok();
    let output = ours(&at, &["endpoint", "health"], "");
    assert_eq!((output.code, output.out.lines().count()), (Some(1), 2), "{output:?}");
    assert!(output.err.contains(" is unhealthy: failed to commit proposal: "), "{output:?}");
    assert!(output.err.ends_with("Error: unhealthy cluster\n"), "{output:?}");
    let output = ours(&at, &["endpoint", "status", "-w", "json"], "");
    assert_eq!(
        (output.code, output.out.matches("\"Endpoint\":").count()),
        (Some(1), 2),
        "{output:?}"
    );
    assert!(output.err.contains("Failed to get the status of endpoint "), "{output:?}");
}

#[test]
fn put_with_table_output_is_rejected_before_it_writes() {
    let cluster = Cluster::up("parity-table", 1);
    let at = cluster.endpoints().join(",");
    let output = ours(&at, &["put", "k", "v", "-w", "table"], "");
    assert_eq!(
        (output.code, output.err.as_str()),
        (Some(4), "Error: table not supported as output format\n")
    );
    assert_eq!(ours(&at, &["get", "k"], "").ok(), "");
}

#[test]
fn a_watch_runs_a_command_for_every_change() {
    let cluster = Cluster::up("parity-watch-command", 1);
    let at = cluster.endpoints().join(",");
    ours(&at, &["put", "k", "a b"], "").ok();
    ours(&at, &["del", "k"], "").ok();
    // The script fails on the second change, which ends the watch.
    let script = "echo $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE; \
                  test $ETCD_WATCH_EVENT_TYPE = '\"PUT\"'";
    let output = ours(&at, &["watch", "k", "--rev", "2", "--", "sh", "-c", script], "");
    assert_eq!(output.code, Some(1));
    let lines: Vec<&str> = output.out.lines().collect();
    assert!(
        lines.contains(&"\"PUT\" \"k\" \"a b\"") && lines.contains(&"\"DELETE\" \"k\" \"\""),
        "{output:?}"
    );
    assert!(
        output.err.starts_with("command [\"sh\" \"-c\" ") && output.err.contains("(exit status 1)")
    );
}

#[test]
fn interactive_watch_reads_commands_from_stdin() {
    let cluster = Cluster::up("parity-watch-lines", 1);
    let at = cluster.endpoints().join(",");
    ours(&at, &["put", "k", "v"], "").ok();
    let mut program = ctl();
    program.env("ETCDCTL_ENDPOINTS", &at).args(["watch", "-i"]).stdin(Stdio::piped());
    let mut watch = Running::start(program);
    watch.tell("nonsense");
    watch.tell("watch \"k\" --rev=2");
    assert_eq!([watch.line(), watch.line(), watch.line()], ["PUT", "k", "v"]);
    watch.tell("progress");
    assert_eq!(watch.line(), "progress notify: 2");
    watch.tell("watch l --rev 1 -- echo changed");
    ours(&at, &["put", "l", "w"], "").ok();
    assert_eq!([watch.line(), watch.line(), watch.line()], ["PUT", "l", "w"]);
    assert_eq!(watch.line(), "changed");
    drop(watch.child.stdin.take());
    wait_until("the command exits", || watch.child.try_wait().is_ok_and(|ended| ended.is_some()));
    assert_eq!(watch.wait(), Some(3));
}

#[test]
fn check_perf_prints_a_verdict_and_deletes_its_keys() {
    let cluster = Cluster::up("parity-check", 1);
    let at = cluster.endpoints().join(",");
    let output = ours(&at, &["check", "perf", "--seconds", "1"], "");
    // The verdict depends on the machine's speed, so only check that it matches the exit code.
    assert_eq!(output.code == Some(0), output.out.ends_with("\nPASS\n"), "{output:?}");
    assert!(output.out.contains(": Throughput ") && output.out.contains(": Stddev "), "{output:?}");
    assert_eq!(
        ours(&at, &["get", "--prefix", "", "--keys-only"], "").ok(),
        "",
        "no keys should remain"
    );
}

/// The examples from the etcdctl documentation, plus related error cases.
///
/// `--cluster` is not used, because Debian's etcdctl (3.4) then sends a URL as the authority.
/// Output that differs in 3.7, such as tables and endpoint status, is tested in `compare`.
const EXAMPLES: &[(&[&str], &str)] = &[
    (
        &["txn"],
        "value(\"key1\") > \"1\"\nmod(\"key1\") > \"0\"\n\nput key1 \"over\"\n\nput key1 \"new\"\nput key2 \"some extra text\"\n\n",
    ),
    (
        &["txn"],
        "mod(\"key1\") > \"0\"\n\nput key1 \"overwrote-key1\"\n\nput key1 \"created-key1\"\nput key2 \"some extra text\"\n\n",
    ),
    (
        &["txn", "-i"],
        "ver(\"key1\") > \"0\"\n\nget key1\nget --prefix key --keys-only\ndel none\n\n\n",
    ),
    (&["txn", "-w", "json"], "c(\"key1\") < \"1\"\n\n\nget key1\ndel none\n\n"),
    (&["txn", "-w", "fields"], "val(\"key1\") != \"x\"\n\nget key1\n\n\n"),
    (&["txn"], "foo(\"k\") = \"1\"\n\n\n\n"),
    (&["txn"], "mod(\"k\") = \"x\"\n\n\n\n"),
    (&["txn"], "\nput\n\n\n"),
    (&["txn"], "\nget a --order up\n\n\n"),
    (&["txn"], "\n"),
    (&["txn", "word"], ""),
    (&["member", "list"], ""),
    (&["member", "list", "-w", "json"], ""),
    (&["put", "a", "b", "-w", "table"], ""),
    (&["watch", "--prefix", "a", "b"], ""),
    (&["compaction"], ""),
    (&["compaction", "x"], ""),
    (&["move-leader"], ""),
    (&["lease", "grant"], ""),
    (&["lease", "grant", "x"], ""),
    (&["lease", "revoke"], ""),
    (&["lease", "revoke", "zz"], ""),
    (&["lease", "timetolive"], ""),
    (&["lease", "keep-alive"], ""),
];

#[test]
#[ignore = "needs etcdctl"]
fn output_of_documented_examples_matches_etcdctl() {
    let cluster = Cluster::up("parity-examples", 1);
    let at = cluster.endpoints().join(",");
    for (words, input) in EXAMPLES {
        // Undo the writes of the previous transaction, so that both tools see the same data.
        ours(&at, &["put", "key1", "1"], "").ok();
        let theirs = output(etcdctl(), &at, words, input);
        ours(&at, &["put", "key1", "1"], "").ok();
        let ours = ours(&at, words, input);
        let numbers_vary = !words.contains(&"member");
        let mask = |text: &str| mask(text, numbers_vary);
        assert_eq!(
            (ours.code, mask(&ours.out)),
            (theirs.code, mask(&theirs.out)),
            "{words:?} {input:?}: {}",
            ours.err
        );
        let last = |text: &str| text.lines().last().map(str::to_owned);
        assert_eq!(last(&ours.err), last(&theirs.err), "{words:?} {input:?}");
    }
}

/// Masks times, and numbers that increase with every write.
fn mask(text: &str, numbers_vary: bool) -> String {
    let is_time =
        |word: &str| word.ends_with('s') && word.starts_with(|sign: char| sign.is_ascii_digit());
    let line = |line: &str| {
        let words = line.split(' ').map(|word| if is_time(word) { "TIME" } else { word });
        let line = words.collect::<Vec<_>>().join(" ");
        if numbers_vary { without_numbers(&line) } else { line }
    };
    let text = text.lines().map(line).collect::<Vec<_>>().join("\n");
    // etcdctl 3.4 used different names for the response variants. We use the names from 3.5.
    let cases = [("Put", "put"), ("Range", "range"), ("DeleteRange", "delete_range")];
    cases.iter().fold(text, |text, (old, new)| {
        text.replace(&format!("\"Response{old}\""), &format!("\"response_{new}\""))
    })
}

fn without_numbers(line: &str) -> String {
    let mut out = String::new();
    for sign in line.chars() {
        match sign {
            '0'..='9' if out.ends_with('#') => (),
            '0'..='9' => out.push('#'),
            other => out.push(other),
        }
    }
    out
}

fn ctl() -> std::process::Command {
    let mut program = command();
    program.arg("ctl");
    program
}
