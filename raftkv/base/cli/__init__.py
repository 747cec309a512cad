"""Shared command-line utilities: argument parsing, tables, progress bars and colour."""
