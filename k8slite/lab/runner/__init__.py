"""Runs a scenario in a world, and writes its journal."""
