"""The checkers of the run itself: whether its other checks can be trusted."""
