"""Application checkers that run in every experiment."""
