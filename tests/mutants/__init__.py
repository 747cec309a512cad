"""Mutation testing of the safety-critical code: `make mutants`. See docs/development/testing.md."""
