"""The parts of `kubernetes.py`: machines, the control plane on them, a client, the checks and the measurement."""
