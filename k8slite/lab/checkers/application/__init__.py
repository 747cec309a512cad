"""The checkers of the user's application that always apply."""
