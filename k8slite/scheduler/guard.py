"""Wraps plugins, so that an exception or a result of the wrong type fails only one pod.

Most calls then raise PluginFailed, and the pod is retried with backoff. Calls that cannot be
retried or undone (PostBind, Unreserve, queueing hints) are only reported.
"""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

from k8slite.client.errors import REQUEST_ERRORS
from k8slite.client.item_errors import describe
from k8slite.scheduler.cache.pod_info import PodInfo
from k8slite.scheduler.extension_points import Plugin, wakes_of
from k8slite.scheduler.hints import QueueingHint
from k8slite.scheduler.results import BindFailed, PostFilterResult, Rejection


class PluginFailed(Exception):
    """A plugin raised `error`, or returned a result of the wrong type."""

    def __init__(self, plugin: str, point: str, error: Exception) -> None:
        super().__init__(f'running {point} plugin "{plugin}": {describe(error)}')
        self.plugin = plugin
        self.point = point
        self.error = error


Report = Callable[[PodInfo, PluginFailed], None]


class _Method(NamedTuple):
    """The extension point of a plugin's method, and the types that it may return."""

    point: str
    returns: tuple[type, ...] = (object,)


NONE: Final = type(None)
METHODS: Final = {
    "pre_enqueue": _Method("PreEnqueue"),
    "sort_key": _Method("QueueSort"),
    "pre_filter": _Method("PreFilter"),
    "filter": _Method("Filter", (NONE, Rejection)),
    "concerns": _Method("PreScore"),
    "pre_score": _Method("PreScore"),
    "score": _Method("Score", (int, float)),
    "score_all": _Method("Score", (list, tuple)),
    "normalize": _Method("NormalizeScore", (list, tuple)),
    "reserve": _Method("Reserve", (NONE, Rejection)),
    "permit": _Method("Permit"),
    "needs_pre_bind": _Method("PreBind"),
}
"""The synchronous methods whose failure fails the pod's attempt."""
ONLY_REPORTED: Final = {"unreserve": "Unreserve", "post_bind": "PostBind"}
BINDING: Final = {"pre_bind": "PreBind", "bind": "Bind"}


class GuardedPlugin:
    """A plugin with the same attributes as the one that it wraps."""

    def __init__(self, plugin: Plugin, report: Report) -> None:
        self.name = plugin.name
        self._plugin = plugin
        self._report = report
        wrappers: dict[str, Callable[[Any], Any]] = {
            **{name: partial(self._checked, method) for name, method in METHODS.items()},
            **{name: partial(self._reported, point) for name, point in ONLY_REPORTED.items()},
            **{name: partial(self._binding, point) for name, point in BINDING.items()},
            "sort_key": lambda call: partial(self._sort_key, call),
            "post_filter": lambda call: partial(self._post_filter, call),
        }
        # As real attributes, since `isinstance` of a protocol ignores `__getattr__`.
        for name, wrap in wrappers.items():
            if hasattr(plugin, name):
                setattr(self, name, wrap(getattr(plugin, name)))
        wakes = wakes_of(plugin)
        self.wakes = None if wakes is None else tuple(map(self._hint, wakes))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._plugin, name)

    def _checked(self, method: _Method, call: Callable[..., Any]) -> Callable[..., Any]:
        point, returns = method

        def checked(*args: Any) -> Any:
            try:
                result = call(*args)
                if not isinstance(result, returns):
                    raise _wrong_result(result, returns)
            except PluginFailed:  # another plugin's, which this one has called
                raise
            except Exception as error:
                raise PluginFailed(self.name, point, error) from error
            return result

        return checked

    def _reported(self, point: str, call: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a function whose first argument is a pod. It returns True after an error."""

        def reported(pod: PodInfo, *args: Any) -> Any:
            try:
                return call(pod, *args)
            except Exception as error:  # a plugin may raise anything
                self._report(pod, PluginFailed(self.name, point, error))
                return True

        return reported

    def _hint(self, wake: QueueingHint) -> QueueingHint:
        """Retry a pod whose hint fails, as kube-scheduler does."""
        if wake.hint is None:
            return wake
        return wake._replace(hint=self._reported("QueueingHint", wake.hint))

    def _binding(self, point: str, call: Callable[..., Awaitable[Any]]) -> Callable[..., Any]:
        async def binding(*args: Any) -> Any:
            try:
                return await call(*args)
            except (BindFailed, *REQUEST_ERRORS):
                raise
            except Exception as error:
                raise PluginFailed(self.name, point, error) from error

        return binding

    def _sort_key(self, call: Callable[[PodInfo], Any], pod: PodInfo) -> _SortKey:
        def failed(error: Exception) -> None:
            self._report(pod, PluginFailed(self.name, "QueueSort", error))

        return _SortKey(self._checked(METHODS["sort_key"], call)(pod), failed)

    async def _post_filter(self, call: Callable[..., Any], pod: PodInfo, *args: Any) -> Any:
        try:
            answer = call(pod, *args)
            result = await answer if inspect.isawaitable(answer) else answer
            if not isinstance(result, PostFilterResult):
                raise _wrong_result(result, (PostFilterResult,))
        except (PluginFailed, *REQUEST_ERRORS):
            raise
        except Exception as error:
            raise PluginFailed(self.name, "PostFilter", error) from error
        if result.work is None:
            return result
        return result._replace(work=partial(self._make_room, result.work, pod))

    async def _make_room(self, work: Callable[[], Awaitable[None]], pod: PodInfo) -> None:
        try:
            await work()
        except Exception as error:  # a plugin may raise anything
            self._report(pod, PluginFailed(self.name, "PostFilter", error))


class _SortKey:
    """A pod's key in the queue. Keys that cannot be compared, like None and "a", count as equal."""

    __slots__ = ("_failed", "_key")

    def __init__(self, key: Any, failed: Callable[[Exception], None]) -> None:
        self._key = key
        self._failed: Callable[[Exception], None] | None = failed

    def __eq__(self, other: object) -> bool:
        assert isinstance(other, _SortKey)
        return self._key == other._key or not (self < other or other < self)

    def __lt__(self, other: _SortKey) -> bool:
        try:
            return bool(self._key < other._key)
        except Exception as error:  # a plugin's key may raise anything
            if self._failed is not None:
                self._failed(error)
            self._failed = None  # the heap compares a key many times
            return False

    __hash__ = None  # type: ignore[assignment]  # equal keys need not be identical


def _wrong_result(result: object, returns: tuple[type, ...]) -> TypeError:
    wanted = " or ".join("None" if kind is NONE else kind.__name__ for kind in returns)
    return TypeError(f"it returned {result!r:.80}, but must return {wanted}")
