"""Tests that one node at a time holds a virtual address, and that the address serves.

kit.py       lists the classes below for the engine
observer.py  records who holds each address, and whether it serves
checks.py    `address` in `expect`
causes.py    why an address did not serve, or had two holders
"""
