"""Selects the error to report when several tasks of a member fail together."""

from __future__ import annotations

from raftkv.base.nursery import only_error
from raftkv.errors import StorageFailed


def ended_by(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """The error that ended a member.

    A disk failure raises StorageFailed in several tasks; prefer one that has the system's error as
    its cause.
    """
    failures, others = group.split(StorageFailed)
    if failures is None or others is not None:
        return only_error(group)
    told = _leaves(failures)
    return next((error for error in told if error.__cause__ is not None), told[0])


def _leaves(error: BaseException) -> list[BaseException]:
    if not isinstance(error, BaseExceptionGroup):
        return [error]
    return [leaf for each in error.exceptions for leaf in _leaves(each)]
