"""Runs the Consul Go client test in `go`, and kills the leader while the client holds locks and watches."""

from pathlib import Path

from harness import check, run, step, wait_for

from .servers import Servers


def test(servers: Servers) -> None:
    lab = servers.lab
    program, killed = lab.installed / "go-client", lab.directory / "go.leader-killed"
    run("go", "build", "-buildvcs=false", "-o", program, ".", cwd=Path(__file__).with_name("go"))
    with step("Go client: a lock, a semaphore, a contended counter and seven watch plans survive a failover"):
        client = lab.start("go", [program, killed], {"CONSUL_HTTP_ADDR": servers.address})
        wait_for("the client to be ready", lambda: "kill the leader" in client.output() or not client.is_running())
        with servers.leader_killed():
            killed.touch()
            wait_for("the client to end", lambda: not client.is_running())
        check(client.child.returncode == 0, f"the client failed:\n{client.output()[-4000:]}")
