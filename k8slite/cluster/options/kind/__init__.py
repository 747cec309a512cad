"""Translates kind config files into `k8slite up` options (pure).

A setting is translated, or already holds here, or is refused by its name. A note says where the
effect is another one than in kind.
"""
