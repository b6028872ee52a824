#!/bin/sh
# Runs the Minetest server of the world in $1. Use a supervisor that restarts it after every exit.
set -eu
cd "${1:?usage: serve.sh WORLD}"

# The server inherits the lock, which tells the reload command that the process id is current.
exec 9>>server.pid
flock 9
echo $$ >server.pid
exec "${CAIRN_MINETEST:-/usr/lib/minetest/minetestserver}" \
    --config minetest.conf --world "$PWD" --gameid minetest --logfile ''
