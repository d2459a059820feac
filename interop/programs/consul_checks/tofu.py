"""Tests OpenTofu's Consul backend, which stores its state and lock in keys, while the leader is killed."""

import json
import random
import subprocess

from harness import check, run, step, wait_for

from .servers import Servers
from .tools import program

STATE = "tofu/state"
VALUE_BYTES_MAX = 512 * 1024


class Project:
    """A configuration with one resource that stores a string. Creating it blocks until the file `proceed` exists."""

    def __init__(self, servers: Servers) -> None:
        self.directory, self.tofu = servers.lab.directory / "tofu", program(servers.lab, "tofu")
        wait = "touch creating; until [ -e proceed ]; do sleep 0.2; done"
        resource = {"input": '${file("text")}', "provisioner": {"local-exec": {"command": wait}}}
        configuration = {
            "terraform": {"backend": {"consul": {"address": servers.address, "path": STATE}}},
            "resource": {"terraform_data": {"text": resource}},
        }
        self.directory.mkdir()
        (self.directory / "main.tf.json").write_text(json.dumps(configuration))
        (self.directory / "text").write_text("small")

    def command(self, words: str) -> list[str]:
        return [str(self.tofu), f"-chdir={self.directory}", *words.split()]

    def apply(self, text: str) -> None:
        (self.directory / "text").write_text(text)
        run(*self.command("apply -auto-approve -no-color"))

    def check_state(self, text: str) -> None:
        [resource] = json.loads(run(*self.command("state pull")))["resources"]
        check(resource["instances"][0]["attributes"]["output"]["value"] == text, "the state contains the wrong text")

    def check_locked(self) -> None:
        done = subprocess.run(self.command("plan -no-color"), capture_output=True, text=True, timeout=120)
        check(done.returncode and "Error acquiring the state lock" in done.stderr, f"the state is not locked: {done}")


def hold_lock(servers: Servers, project: Project) -> None:
    holder = lambda: servers.get(f"kv/{STATE}/.lock")[0]["Session"]
    run(*project.command("init -no-color"))
    apply = servers.lab.start("tofu", project.command("apply -auto-approve -no-color"))
    wait_for("the creation to begin", lambda: (project.directory / "creating").exists() or not apply.is_running())
    session = holder()
    with servers.leader_killed():
        project.check_locked()
        check(holder() == session, "OpenTofu lost and reacquired its lock")
        (project.directory / "proceed").touch()
        wait_for("the apply to end", lambda: not apply.is_running())
        check(apply.child.returncode == 0, f"the apply failed:\n{apply.output()}")
        project.check_state("small")


def split_state(servers: Servers, project: Project) -> None:
    chunks = lambda: [key for key in servers.get(f"kv/{STATE}?keys") if key.startswith(f"{STATE}/tfstate.")]
    # The state contains the text twice.
    text = random.Random(0).randbytes(VALUE_BYTES_MAX // 3).hex()
    project.apply(text)
    check(len(chunks()) == 2, f"the state is split into {chunks()}")
    with servers.leader_killed():
        project.check_state(text)
        project.apply("small again")
        project.check_state("small again")
        check(not chunks(), f"{chunks()} are left")


def test(servers: Servers) -> None:
    project = Project(servers)
    with step("leader killed during an apply: OpenTofu keeps its lock, rejects a second run and saves its state"):
        hold_lock(servers, project)
    with step("OpenTofu splits a state above 512 KiB, and reads and replaces it after the leader is killed"):
        split_state(servers, project)
