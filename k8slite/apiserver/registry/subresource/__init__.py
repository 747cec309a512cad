"""The handlers of subresources, such as scale, eviction, log and token."""
