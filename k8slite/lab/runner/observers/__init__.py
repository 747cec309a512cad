"""Observers, which put what a cluster does into a journal, in both worlds."""

from k8slite.lab.runner.observers.looking import look
from k8slite.lab.runner.observers.observers import Observers, open_observers

__all__ = ["Observers", "look", "open_observers"]
