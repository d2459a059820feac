"""The setups run by `setups.py`. They use the settings and steps of public projects, but none of their code."""
