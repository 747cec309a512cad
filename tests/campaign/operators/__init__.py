"""Operators with known mistakes, and the campaign that shows the explorer finding them."""
