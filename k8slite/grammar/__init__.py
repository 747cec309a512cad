"""Parses user-written files, with typed fields, JSON Schemas and errors with line numbers."""
