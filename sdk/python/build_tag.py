"""Set the wheel's platform tag: any Python 3, on the platform of the packaged library."""

from __future__ import annotations

import os
import sysconfig
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class Tag(BuildHookInterface):  # type: ignore[type-arg]
    """The wheel contains a platform-specific library but no Python extension module."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Use the platform that `cargo xtask package games` names, or else this machine's."""
        local = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["pure_python"] = False
        build_data["tag"] = "py3-none-" + os.environ.get("CAIRN_WHEEL_PLATFORM", local)
