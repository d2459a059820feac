"""Runs the go-zookeeper test in `go`, and kills the leader while a lock is held."""

from pathlib import Path

from harness import run, step

from .servers import Ensemble


def test(ensemble: Ensemble) -> None:
    program = ensemble.lab.installed / "go-client"
    run("go", "build", "-buildvcs=false", "-o", program, ".", cwd=Path(__file__).with_name("go"))
    with step("go-zookeeper: operations work, and a lock and a watch survive a failover"):
        ensemble.run_client("go", [program])
