"""The parts of `upgrade.py`: clusters, clients, workloads and history checkers."""
