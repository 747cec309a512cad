"""What is served at non-resource URLs: discovery, OpenAPI, version and health."""
