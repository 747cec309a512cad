"""Tests replicated databases."""
