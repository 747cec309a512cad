"""Shared utilities of the chaos lab, such as class registries and command execution."""
