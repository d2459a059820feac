"""The checks run by `consul.py`, with one module for each client, plus the servers they run against."""
