"""Tests an operator under faults of the API."""
