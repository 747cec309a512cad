"""Handlers for non-resource URLs: discovery, OpenAPI, version and health."""
