"""The parts of `playground.py`."""
