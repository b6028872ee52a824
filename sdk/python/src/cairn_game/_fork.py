"""Keeps handles usable across ``fork``, and closes them when a forked worker exits."""

from __future__ import annotations

import functools
import multiprocessing.util
import os
import threading
import traceback
from typing import NoReturn, Protocol, TypeVar
from weakref import WeakValueDictionary

# A signal handler may fork or exit while its own thread holds a lock, so waits are bounded.
_LOCK_TIMEOUT = 1.0
_Item = TypeVar("_Item")


class _Rules(Protocol):
    _lock: threading.Lock

    def _free(self, *, orderly: bool, failed: bool) -> None: ...


class _Client(Protocol):
    def close(self) -> None: ...


rules: WeakValueDictionary[int, _Rules] = WeakValueDictionary()
"""The rules and pins of this process, by ``id``."""
clients: WeakValueDictionary[int, _Client] = WeakValueDictionary()
"""Its publishers and consumers, by ``id``."""
_held: dict[int, list[threading.Lock]] = {}
"""The locks that each forking thread holds."""


def _snapshot(items: WeakValueDictionary[int, _Item]) -> list[_Item]:
    # Unlike iteration, `valuerefs` tolerates additions by other threads.
    return [item for reference in items.valuerefs() if (item := reference()) is not None]


def _before_fork() -> None:
    """Wait for running calls: in the child, one would keep its native handle locked."""
    held = _held.setdefault(threading.get_ident(), [])
    held.extend(one._lock for one in _snapshot(rules) if one._lock.acquire(timeout=_LOCK_TIMEOUT))


def _after_fork_in_parent() -> None:
    for lock in _held.pop(threading.get_ident(), []):
        lock.release()


def _after_fork_in_child() -> None:
    _held.clear()
    for one in _snapshot(rules):
        one._lock = threading.Lock()
    _wrap_exit()


def _close_all(status: int) -> None:
    for client in _snapshot(clients):
        try:
            client.close()
        except Exception:
            traceback.print_exc()
    # Newest first: a pin reports through the rules that it came from.
    for one in reversed(_snapshot(rules)):
        # Never released, so that other threads wait for the exit instead of failing.
        if one._lock.acquire(timeout=_LOCK_TIMEOUT):
            one._free(orderly=status == 0, failed=status != 0)


@functools.cache
def _wrap_exit() -> None:
    """Close the handles in ``os._exit``, by which workers leave without running exit handlers.

    A ``multiprocessing`` finalizer would miss plain forks, run before the worker's threads have
    ended, and not know the exit status.
    """
    exit_now = os._exit

    @functools.wraps(exit_now)
    def close_and_exit(status: int) -> NoReturn:
        try:
            _close_all(status)
        finally:
            exit_now(status)

    os._exit = close_and_exit


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_before_fork,
        after_in_parent=_after_fork_in_parent,
        after_in_child=_after_fork_in_child,
    )
    # A worker may import this package after its fork: in its task, or while it is still starting.
    if multiprocessing.parent_process() is not None:
        _wrap_exit()
    multiprocessing.util.register_after_fork(_wrap_exit, lambda wrap: wrap())
