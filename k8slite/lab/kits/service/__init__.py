"""Tests the availability of a Service."""
