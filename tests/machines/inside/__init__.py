"""Tests that run as root in a guest, which they change. No suite collects them by their names."""
