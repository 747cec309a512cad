"""A request, from its path, options and headers to the format of its response."""
