"""Seeded random CRDs, objects, policies and device selectors, sent to both API servers."""
