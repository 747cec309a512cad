"""Tests leader election."""
