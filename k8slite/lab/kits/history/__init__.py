"""Tests what the clients of an application saw."""
