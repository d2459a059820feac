"""The parts of `helm.py`: a single-node Kubernetes cluster, and the scenarios that run on it."""
