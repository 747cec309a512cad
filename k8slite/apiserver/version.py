"""The version that the server reports, at /version and elsewhere."""
