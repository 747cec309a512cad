"""A watch cache that tests fill directly."""

from collections import defaultdict
from types import SimpleNamespace


class Objects(dict):
    def get(self, namespace, name):
        return super().get((namespace, name))

    def having(self, field, value):
        section, name = field.split(".")
        return [each for each in self.values() if each.parsed()[section].get(name) == value]


class Cache:
    def __init__(self):
        self.cache = defaultdict(Objects).__getitem__

    def put(self, kind, namespace, name, **fields):
        obj = {"metadata": {"name": name, "namespace": namespace, "uid": "u2"}, **fields}
        entry = SimpleNamespace(namespace=namespace, name=name, parsed=lambda: obj)
        self.cache(kind)[namespace, name] = entry
        return obj
