"""Starts and stops a cluster from outside, in a program without an event loop."""
