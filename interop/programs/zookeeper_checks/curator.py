"""Runs the Curator recipes in `Recipes.java`, and kills the leader while a lock is held."""

from pathlib import Path

from harness import step

from .servers import Ensemble
from .tools import java


def test(ensemble: Ensemble) -> None:
    with step("Curator: the recipes work, and a lock and a cache survive a failover"):
        ensemble.run_client("curator", java(ensemble.lab, "curator", Path(__file__).with_name("Recipes.java")))
