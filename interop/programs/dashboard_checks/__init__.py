"""The parts of `dashboard.py`: browser and cluster helpers, checks, screenshots and measurements."""
