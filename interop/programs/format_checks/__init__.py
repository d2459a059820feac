"""The comparisons run by `formats.py`, with one module for each format."""
