"""The checks run by `zookeeper.py`, with one module for each client, plus the servers they run against."""
