"""Generators that developers run: of the schema of all kinds, and of parts of the manual."""
