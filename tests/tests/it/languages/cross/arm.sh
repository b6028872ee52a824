#!/bin/sh
# Runs the ARM64 program "$0.arm64" under qemu; the tests start this script through symbolic links.
#
# The agent starts itself as its compiler, so the kernel must know the emulator. From Linux 6.7 on, a
# user namespace can have its own binfmt_misc table, which leaves the machine's table untouched.
set -eu
if [ "${1-}" != --in-namespace ]; then
    exec unshare --user --map-root-user --mount "$0" --in-namespace "$@"
fi
shift
if ! mount -t binfmt_misc none /proc/sys/fs/binfmt_misc; then
    echo "the ARM64 tests need Linux 6.7 or later, with user namespaces and binfmt_misc" >&2
    exit 1
fi
# Matches e_machine = EM_AARCH64 in the ELF header.
printf '%s' ":arm64:M:18:\\xb7\\x00::$CAIRN_QEMU:" > /proc/sys/fs/binfmt_misc/register
# The core of Graviton2 and Ampere Altra.
QEMU_CPU=neoverse-n1 exec "$0.arm64" "$@"
