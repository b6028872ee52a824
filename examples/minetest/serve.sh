#!/bin/sh
# Runs the Minetest server of the world in $1. Use a supervisor that restarts it after every exit.
set -eu
cd "${1:?usage: serve.sh WORLD}"

# The lock tells the reload command that the process id is current.
exec 9>>server.pid
flock 9
echo $$ >server.pid
rm -f stopping
setpriv --pdeathsig KILL "${CAIRN_MINETEST:-/usr/lib/minetest/minetestserver}" \
    --config minetest.conf --world "$PWD" --gameid minetest --logfile '' &
server=$!

# The mod cannot tell SIGTERM from a Lua error, so this file asks it for an orderly exit.
trap 'touch stopping; kill "$server"; wait "$server"; exit $?' TERM INT
wait "$server"
