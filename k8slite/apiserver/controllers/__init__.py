"""The controllers that run inside every API server."""
