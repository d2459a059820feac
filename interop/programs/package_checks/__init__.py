"""The parts of `packages.py`: the archive and the deb, stand-ins for containers, Compose, and the StatefulSet."""
