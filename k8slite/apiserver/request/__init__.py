"""Parses request paths, options and headers, and negotiates response formats."""
