"""Resources that are computed for each request, and not stored."""
