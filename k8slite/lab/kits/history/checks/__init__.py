"""The checkers of sets, registers, queues and locks, one in each file (pure)."""
