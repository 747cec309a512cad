"""Device plugins, and drivers for dynamic resource allocation."""
