"""Tag the wheel for its library's platform, and build that library if the sources have none."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

LIBRARY = {"win32": "cairn.dll", "darwin": "libcairn.dylib"}.get(sys.platform, "libcairn.so")
SUFFIXES = (".so", ".dylib", ".dll")


def build_library(workspace: Path) -> str:
    """Build the shared library in a checkout of Cairn, and return its path."""
    if not (workspace / "sdk/c/Cargo.toml").is_file() or shutil.which("cargo") is None:
        message = (
            "building cairn-game needs Cairn's whole repository, and `cargo` on PATH; "
            "install Rust, or install a wheel from `cargo xtask package games wheel`"
        )
        raise RuntimeError(message)
    command = ["cargo", "build", "--locked", "--release", "--package=cairn-c", "--lib"]
    command.append("--message-format=json-render-diagnostics")
    output = subprocess.run(command, cwd=workspace, check=True, stdout=subprocess.PIPE).stdout
    messages = (json.loads(line) for line in output.splitlines())
    built = (one for one in messages if "cdylib" in one.get("target", {}).get("kind", []))
    files: list[str] = [file for one in built for file in one.get("filenames", [])]
    return next(file for file in reversed(files) if file.endswith(SUFFIXES))


class Tag(BuildHookInterface):  # type: ignore[type-arg]
    """The wheel contains a platform-specific library but no Python extension module."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Use the platform that `cargo xtask package games` names, or else this machine's."""
        local = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["pure_python"] = False
        build_data["tag"] = "py3-none-" + os.environ.get("CAIRN_WHEEL_PLATFORM", local)
        package = Path(self.root, "src/cairn_game")
        if not any(file.suffix in SUFFIXES for file in package.iterdir()):
            library = build_library(Path(self.root, "../..").resolve())
            if version == "editable":
                shutil.copy(library, package / LIBRARY)
            else:
                build_data["force_include"][library] = f"cairn_game/{LIBRARY}"
