"""The exception for a call that the library rejects."""

from __future__ import annotations

from ._native import Status, library


class RulesError(Exception):
    """A call failed. The current version stays in effect."""

    def __init__(self, status: Status, message: str) -> None:
        """Store the status with the message."""
        super().__init__(message)
        self.status = status


def check(status: int) -> None:
    """Raise the error of this thread's last call, if it failed."""
    if status:
        text: bytes = library.cairn_error()
        raise RulesError(Status(status), text.decode())
