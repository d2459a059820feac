"""The parts of `helm.py`: a single-node Kubernetes cluster, and its isolation from the host."""
