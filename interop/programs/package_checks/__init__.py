"""The parts of `packages.py`: the archive and deb, a minimal container runtime, Compose, and the StatefulSet."""
