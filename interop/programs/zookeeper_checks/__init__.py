"""The parts of `zookeeper.py`: one module for each client, and the servers that they run against."""
