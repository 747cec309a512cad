"""Which pod is tried next, and which changes make another try worthwhile."""
