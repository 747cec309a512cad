"""An informer's object cache with indexes (pure).

Each mutation returns the (old, new) pairs for the handlers. The objects are shared and must not be
modified; callers copy them first.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TypeVar

from k8slite.api.meta import Obj, key, labels, namespace, resource_version
from k8slite.api.selectors import NOTHING, LabelSelector
from k8slite.client.selector_index import LabelIndex, SelectorIndex

Change = tuple[Obj | None, Obj | None]
"""(None, new): added; (old, new): updated; (old, None): deleted."""
Index = Callable[[Obj], Sequence[str]]
"""Returns the index values of an object, such as the node name of a pod."""
Among = Callable[[Obj], bool]
SelectorOf = Callable[[Obj], LabelSelector]
"""Returns the selector that an object has, such as a Service's for its pods."""
T = TypeVar("T")
NO_VALUES: Sequence[str] = ()


def any_object(obj: Obj) -> bool:
    return True


class ObjectCache:
    """Objects of one kind, in order of insertion, so that simulations are deterministic."""

    def __init__(
        self,
        indexes: Mapping[str, Index] | None = None,
        on_error: Callable[[Obj, Exception], None] | None = None,
    ) -> None:
        """With `on_error`, an object for which an index function raises is left out of it."""
        self._on_error = on_error
        self._labels: dict[Among, LabelIndex[str]] = {}
        self._selectors: dict[SelectorOf, SelectorIndex[str]] = {}
        self._objects: dict[str, Obj] = {}
        self._index_functions = dict(indexes or {})
        self._indexes: dict[str, dict[str, dict[str, None]]] = {
            index: {} for index in self._index_functions
        }

    def __len__(self) -> int:
        return len(self._objects)

    def get(self, key: str) -> Obj | None:
        return self._objects.get(key)

    def list(self) -> list[Obj]:
        return [*self._objects.values()]

    def by_index(self, index: str, value: str) -> Sequence[Obj]:
        """Return the objects with that value; KeyError for an index that does not exist."""
        keys = self._indexes[index].get(value, ())
        return [self._objects[k] for k in keys]

    def select(
        self, space: str, selector: LabelSelector, among: Among = any_object
    ) -> Sequence[Obj]:
        """Return the objects of a namespace that match a selector and satisfy `among`."""
        if among not in self._labels:
            self._labels[among] = LabelIndex()
            for object_key, obj in self._objects.items():
                self._index_labels(among, object_key, obj)
        return [self._objects[k] for k in self._labels[among].select(space, selector)]

    def selecting(self, selector_of: SelectorOf, selected: Obj) -> Sequence[Obj]:
        """Return the objects in the namespace of `selected` whose selector matches it."""
        if selector_of not in self._selectors:
            self._selectors[selector_of] = SelectorIndex()
            for object_key, obj in self._objects.items():
                self._index_selector(selector_of, object_key, obj)
        keys = self._selectors[selector_of].selecting(namespace(selected), labels(selected))
        return [self._objects[k] for k in keys]

    def add_index(self, index: str, function: Index) -> None:
        """Index existing and future objects; adding the same index twice is no error."""
        if index in self._index_functions:
            return
        self._index_functions[index] = function
        self._indexes[index] = {}
        for object_key, obj in self._objects.items():
            for value in self._evaluate(function, obj, NO_VALUES):
                self._indexes[index].setdefault(value, {})[object_key] = None

    def apply(self, event_type: str, obj: Obj) -> Change | None:
        """Apply a watch event. None if nothing changes (a replay after a reconnect)."""
        object_key = key(obj)
        old = self._objects.get(object_key)
        if event_type == "DELETED":
            if old is None:
                return None
            self._remove(object_key, old)
            return old, None
        if old is not None and resource_version(old) == resource_version(obj):
            return None
        self._put(object_key, old, obj)
        return old, obj

    def replace(self, objects: Iterable[Obj]) -> Sequence[Change]:
        """Apply a new list: add, update and delete objects accordingly."""
        changes: list[Change] = []
        fresh = {key(obj): obj for obj in objects}
        for object_key, old in [*self._objects.items()]:
            if object_key not in fresh:
                self._remove(object_key, old)
                changes.append((old, None))
        for obj in fresh.values():
            change = self.apply("ADDED", obj)
            if change is not None:
                changes.append(change)
        assert len(self._objects) == len(fresh)
        return changes

    def _evaluate(self, function: Callable[[Obj], T], obj: Obj, default: T) -> T:
        try:
            return function(obj)
        except Exception as error:
            if self._on_error is None:
                raise
            self._on_error(obj, error)
            return default

    def _put(self, object_key: str, old: Obj | None, new: Obj) -> None:
        if old is not None:
            self._unindex(object_key, old)
        self._objects[object_key] = new
        for index, function in self._index_functions.items():
            for value in self._evaluate(function, new, NO_VALUES):
                self._indexes[index].setdefault(value, {})[object_key] = None
        for among in self._labels:
            self._index_labels(among, object_key, new)
        for selector_of in self._selectors:
            self._index_selector(selector_of, object_key, new)

    def _index_labels(self, among: Among, object_key: str, obj: Obj) -> None:
        if self._evaluate(among, obj, False):
            self._labels[among].put(object_key, namespace(obj), labels(obj))
        else:
            self._labels[among].remove(object_key)

    def _index_selector(self, selector_of: SelectorOf, object_key: str, obj: Obj) -> None:
        selector = self._evaluate(selector_of, obj, NOTHING)
        self._selectors[selector_of].put(object_key, namespace(obj), selector)

    def _remove(self, object_key: str, old: Obj) -> None:
        self._unindex(object_key, old)
        for by_label in self._labels.values():
            by_label.remove(object_key)
        for by_selector in self._selectors.values():
            by_selector.remove(object_key)
        del self._objects[object_key]

    def _unindex(self, object_key: str, old: Obj) -> None:
        for index, function in self._index_functions.items():
            values = self._indexes[index]
            for value in self._evaluate(function, old, NO_VALUES):
                keys = values.get(value, {})  # a pod may name the same claim twice
                keys.pop(object_key, None)
                if not keys:
                    values.pop(value, None)
