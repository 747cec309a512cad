"""The base of the checkers of clients' histories, which kits and plugins extend (pure).

history.py        the base class, and helpers that find and format calls
circumstances.py  the faults and pods around a violation
"""
