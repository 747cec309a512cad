"""Images: references, registries, archives, layers and their store."""
