//! Runs the commands that the binary prints, verbatim, on separate simulated machines.

use crate::harness::{Output, run, with_clean_env};
use std::path::Path;
use std::process::Command;

/// Shell functions for the scripts below. `start n1 'COMMAND'` runs a server in a machine's
/// terminal, and `serves n1` waits until it accepts writes.
const WORDS: &str = r#"
start() { terminal "$1" "cd /var/lib; { exec $2
} > /var/log/trimaran.log 2>&1 &"; }
serves() { terminal "$1" 'until trimaran put there yes > /dev/null 2>&1; do sleep 0.1; done'; }
stop() { terminal "$1" 'kill %1; wait'; }
"#;

/// Runs a script in an environment with the machines n1 to n4, and returns its output.
pub(crate) fn play(script: &str) -> String {
    let machines = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/machines.sh");
    let program = Path::new(env!("CARGO_BIN_EXE_trimaran"));
    let mut path = program.parent().expect("parent directory").as_os_str().to_owned();
    path.push(":");
    path.push(std::env::var_os("PATH").unwrap_or_default());
    // Every script is short, so use a timeout to stop one that hangs.
    let mut command = with_clean_env(Command::new("timeout"));
    command.args(["--kill-after=10", "300"]).arg(machines).args(["bash", "-ec"]);
    let output: Output = command
        .arg(format!("{WORDS}{script}"))
        .env("PATH", path)
        .output()
        .expect("run command")
        .into();
    assert_eq!(output.code, Some(0), "{script}\nprinted:\n{}{}", output.out, output.err);
    output.out
}

/// Returns the commands listed under "Examples:" in a help text.
fn examples(help: &str) -> Vec<String> {
    let (_, all) = help.split_once("Examples:\n").expect("examples in help");
    let command = |example: &str| Some(example.split_once('\n')?.1.trim().to_owned());
    all.split("\n\n").filter_map(command).collect()
}

/// Regression test: the examples made three members advertise `localhost:2379`, so a fourth machine
/// could not reach any of them.
#[test]
#[ignore = "needs network namespaces"]
fn server_help_examples_work_on_four_machines() {
    let help = run(&["server", "--help"]).ok();
    let examples = examples(&help);
    let [one, kept, _file, _keyspace_port, _consul, first, fourth, insecure] = examples.as_slice()
    else {
        panic!("{examples:?}")
    };
    let start_three = |example: &str| {
        let starts = [1, 2, 3].map(|number| {
            let own = format!("name n{number}");
            let address = format!("address 10.0.0.{number}");
            let line = example.replace("name n1", &own).replace("address 10.0.0.1", &address);
            format!("start n{number} '{line}'")
        });
        starts.join("; ")
    };
    let secure = start_three(first);
    let insecure = start_three(insecure);
    let output = play(&format!(
        "
start n1 '{one}'; serves n1; stop n1
start n1 '{kept}'; serves n1; stop n1
terminal n1 'ls /var/lib/trimaran/member/snap/db/node.id && rm -r /var/lib/trimaran'
{insecure}
serves n2; stop n1; stop n2; stop n3
cd $MACHINES; trimaran certs init; trimaran certs client root; echo secret > root.password
for number in 1 2 3 4; do
  trimaran certs node n$number 10.0.0.$number; cp -r certs root.password n$number/lib
done
{secure}
start n4 '{fourth}'
terminal n4 'export TRIMARAN_ENDPOINTS=10.0.0.4:2379 TRIMARAN_CERTS_DIR=certs'
serves n4
terminal n4 'trimaran get there; trimaran --dial-timeout 60s status --wait'
"
    ));
    assert!(output.contains("there\nyes\nhealthy: can tolerate 1 member failure\n"), "{output}");
    for number in 1..=4 {
        let row = output.lines().find(|line| line.starts_with(&format!("n{number} ")));
        assert!(row.is_some_and(|it| it.contains(&format!("10.0.0.{number}:2379"))), "{output}");
    }
}

/// Regression test: `status` queried all three members at the same address and attributed one
/// member's response to all of them. It reported that a failure could be tolerated while two
/// members were down.
#[test]
#[ignore = "needs network namespaces"]
fn status_detects_a_client_url_that_leads_to_another_member() {
    let output = play(
        r#"
all=n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,n3=http://10.0.0.3:2380
for number in 1 2 3; do
  start n$number "trimaran server --name n$number --listen-peer-urls http://10.0.0.$number:2380     --initial-cluster $all --insecure"
done
serves n1
terminal n1 'until [ $(trimaran ctl member list | grep -c localhost:2379) = 3 ]; do sleep 0.1; done'
terminal n1 'grep -o "this member advertises a loopback address" /var/log/trimaran.log'
stop n3
terminal n1 'trimaran status || true; trimaran ctl endpoint health --cluster 2>&1 || echo "and fails"'
"#,
    );
    assert!(output.contains("this member advertises a loopback address"), "{output}");
    assert!(!output.contains("healthy: can tolerate"), "{output}");
    for name in ["n2", "n3"] {
        let told = format!(
            "  {name} cannot be queried: from this machine, http://localhost:2379 points to another member\n"
        );
        assert!(output.contains(&told), "{output}");
    }
    assert!(!output.contains("is healthy") && output.ends_with("and fails\n"), "{output}");
}

/// Regression test: the command printed for the other members used the peer port, which does not
/// accept join requests.
#[test]
#[ignore = "needs network namespaces"]
fn commands_printed_by_unsafe_recover_rebuild_a_cluster() {
    let output = play(
        r#"
for machine in n1 n3; do
  start $machine 'trimaran server --data-dir old'; serves $machine; stop $machine
done
recover='trimaran recover quorum old --into new --name first'
terminal n1 "$recover --initial-advertise-peer-urls http://10.0.0.1:2380 > /var/log/printed 2>&1"
terminal n3 "$recover > /var/log/printed 2>&1"
lines() { on $1 sed -n 's/^  \(trimaran server .*\)/\1/p' /var/log/printed; }
usual() { echo "--insecure --listen-client-urls http://$1:2379,http://127.0.0.1:2379 --listen-peer-urls http://$1:2380"; }
start n1 "$(lines n1 | sed "s|FLAGS|$(usual 10.0.0.1)|")"; serves n1
start n2 "trimaran server --name second $(usual 10.0.0.2) --join 10.0.0.1:2379"
terminal n2 'until trimaran get there 2> /dev/null; do sleep 0.1; done'
start n3 "$(lines n3 | head -1)"; serves n3
start n3 "$(lines n3 | tail -1 | sed 's/NAME/second/')"
terminal n3 'until trimaran --endpoints 127.0.0.1:12379 get there 2> /dev/null; do sleep 0.1; done'
"#,
    );
    assert_eq!(output.matches("there\nyes\n").count(), 2, "{output}");
}
