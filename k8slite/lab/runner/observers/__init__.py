"""Observers that record a real or simulated cluster's behaviour in a journal."""

from k8slite.lab.runner.observers.looking import look
from k8slite.lab.runner.observers.observers import Observers, open_observers

__all__ = ["Observers", "look", "open_observers"]
