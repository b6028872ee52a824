"""Keeps handles safe across threads, signal handlers and ``fork``, until a worker exits."""

from __future__ import annotations

import functools
import multiprocessing.util
import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import NoReturn, Protocol, TypeVar
from weakref import WeakValueDictionary

from ._native import Handle, library

# Two threads that fork or exit may each hold a lock that the other needs, so waits are bounded.
_LOCK_TIMEOUT = 1.0
_Item = TypeVar("_Item")


class RulesHandle:
    """The native handle of rules or a pin, which threads use in turn.

    A signal handler runs between two native calls of its thread, which may be copying a result. So
    it may enter, but leaves freeing to the call that it interrupted.
    """

    def __init__(self, raw: Handle, *, is_pinned: bool) -> None:
        """Take ownership of a handle."""
        self.lock = threading.RLock()
        self.depth = 0
        """The number of running calls. Each but the first has interrupted another."""
        self._raw, self._is_pinned = raw, is_pinned
        self._unfreed = iter([raw])
        # Advancing it takes the handle and frees it in one step, which no handler can interrupt.
        self._ending: Iterator[None] | None = None
        _rules[id(self)] = self

    def call(self, work: Callable[[Handle], _Item]) -> _Item:
        """Pass the handle to ``work``, which copies its result. Once closed, the handle is null."""
        # Not a context manager, whose `__exit__` an exception from a handler could skip.
        with self.lock:
            depth = self.depth
            try:
                self.depth = depth + 1
                return work(Handle() if self._ending else self._raw)
            finally:
                self.depth = depth
                if self._ending and not depth:
                    next(self._ending, None)

    def close(self, *, orderly: bool, failed: bool) -> None:
        """Refuse further calls, and free the handle as soon as none is running."""
        ending = self.end(orderly=orderly, failed=failed)
        # Daemon threads stop during finalization, even if they hold the lock.
        if sys.is_finalizing():
            if not self.depth:
                next(ending, None)
            return
        with self.lock:
            if self.depth:
                # The handler may exit without unwinding the interrupted call.
                _wrap_exit()
            else:
                next(ending, None)

    def end(self, *, orderly: bool, failed: bool) -> Iterator[None]:
        """Refuse further calls, and return the step that frees. The first verdict counts."""
        if orderly:
            ending = map(library.cairn_close, self._unfreed)
        else:
            # A server may survive an error that ends one match.
            ending = map(library.cairn_release, self._unfreed, [failed and not self._is_pinned])
        self._ending = self._ending or ending
        return self._ending


class _Client(Protocol):
    def close(self) -> None: ...


_rules: WeakValueDictionary[int, RulesHandle] = WeakValueDictionary()
"""The rules and pins of this process, by ``id``."""
clients: WeakValueDictionary[int, _Client] = WeakValueDictionary()
"""Its publishers and consumers, by ``id``."""
_held: dict[int, list[threading.RLock]] = {}
"""The locks that each forking thread holds."""


def _snapshot(items: WeakValueDictionary[int, _Item]) -> list[_Item]:
    # Unlike iteration, `valuerefs` tolerates additions by other threads.
    return [item for reference in items.valuerefs() if (item := reference()) is not None]


def _before_fork() -> None:
    """Wait for running calls: in the child, one would keep its native handle locked."""
    held = _held.setdefault(threading.get_ident(), [])
    held.extend(one.lock for one in _snapshot(_rules) if one.lock.acquire(timeout=_LOCK_TIMEOUT))


def _after_fork_in_parent() -> None:
    for lock in _held.pop(threading.get_ident(), []):
        lock.release()


def _after_fork_in_child() -> None:
    held = _held.get(threading.get_ident(), [])
    _held.clear()
    for one in _snapshot(_rules):
        # A call of the forking thread continues in the child. Those of other threads do not.
        if one.depth and one.lock not in held:
            one.depth = 0
        one.lock = threading.RLock()
    _wrap_exit()


def _close_all(status: int) -> None:
    for client in _snapshot(clients):
        try:
            client.close()
        except Exception:
            traceback.print_exc()
    # Newest first: a pin reports through the rules that it came from.
    for one in reversed(_snapshot(_rules)):
        # Never released, so that other threads wait for the exit instead of failing.
        if one.lock.acquire(timeout=_LOCK_TIMEOUT):
            next(one.end(orderly=status == 0, failed=status != 0), None)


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
