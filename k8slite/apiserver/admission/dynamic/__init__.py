"""Dynamic admission: policies in CEL, and webhooks.

Configurations are read from the watch cache for each request. Without any, this costs nothing.
"""
