"""Metrics, health checks and status pages."""
