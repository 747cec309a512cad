"""Test helpers for clusters on a real socket: objects, identities, operators and diagnostics."""
