"""Tests that one node at a time holds a virtual address, and that the address serves."""
