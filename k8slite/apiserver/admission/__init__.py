"""Admission: the built-in plugins, policies and webhooks, and their order."""
