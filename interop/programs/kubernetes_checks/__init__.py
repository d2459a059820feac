"""The parts of `kubernetes.py`: machines, the control plane, an API client, checks and measurements."""
