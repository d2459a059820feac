"""The setups of `setups.py`. Their settings and steps are those of public projects; their text is our own."""
