"""The parts of `dashboard.py`: a browser, clusters, the checks, the screenshots and the measurement."""
