"""Gauges, health checks and status pages."""
