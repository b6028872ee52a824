# shellcheck shell=sh
# Creates the tutorial's machines below the working directory, and defines `on MACHINE`, which runs standard input there.
# Runs as PID 1 of private namespaces, so its exit removes everything. The outer network is the laptop's.
set -eu
test $$ = 1
export MACHINES="$PWD"
trap 'test $? = 0 || tail -n 30 "$MACHINES"/*/log >&2' EXIT
ip link set lo up
ip link add switch type bridge
ip address add 10.77.0.9/24 dev switch
ip link set switch up

mkdir bin
touch bin/cairn
mount --bind "$BINARY" bin/cairn
# Starts the agent with the user and variables of the packaged unit. The package tests run the unit itself.
cat > bin/systemctl <<'END'
#!/bin/sh -eu
case $* in
    "restart cairn" | "disable --now cairn")
        if test -e /run/cairn.pid; then
            kill "$(cat /run/cairn.pid)"
            flock /var/lib/cairn/lock true
            rm /run/cairn.pid
            mv "$HOME/../log" "$HOME/../earlier-log"
        fi
        test "$1" = restart || exit 0 ;;
    "reload cairn") kill -HUP "$(cat /run/cairn.pid)"; exit ;;
    "enable cairn") exit ;;
    "enable --now cairn") test ! -e /run/cairn.pid || exit 0 ;;
    *) exit 1 ;;
esac
install -d -o cairn -g cairn /run/cairn
cd /
env -i $(sed -n 's/^Environment=\(CAIRN_\)/\1/p' /etc/cairn.service) \
    setpriv --reuid cairn --regid cairn --clear-groups /run/bin/cairn agent > "$HOME/../log" 2>&1 &
echo $! > /run/cairn.pid
until grep -qs '^ready' "$HOME/../log"; do kill -0 $!; sleep 0.05; done
END
cat > bin/scp <<'END'
#!/bin/sh -eu
for argument; do
    shift
    set -- "$@" "$(printf '%s\n' "$argument" | sed "s|^root@\([^:]*\):|$MACHINES/\1/home/|")"
done
cp "$@"
END
cat > bin/ssh <<'END'
#!/bin/sh -eu
exec nsenter --net --mount --uts --target "$(cat "$MACHINES/${1#root@}/pid")" sh -c "$2"
END
chmod +x bin/systemctl bin/scp bin/ssh

OTHERS="host-1 host-2 host-3 host-4 host-5 host-6 alice"
mkdir -p laptop/home/safe
for machine in laptop $OTHERS; do
    mkdir -p "$machine"/home "$machine"/etc/cairn/trust "$machine"/lib "$machine"/run/bin
    cp "$PACKAGING/cairn.toml" "$machine"/etc/cairn
    cp "$PACKAGING/cairn.service" "$machine"/etc
    printf 'root:x:0:0::/:\ncairn:x:990:991::/:\n' > "$machine"/etc/passwd
    printf 'root:x:0:\ncairn:x:991:\n' > "$machine"/etc/group
    echo 'hosts: files' > "$machine"/etc/nsswitch.conf
    (echo 10.77.0.9 etcd; for number in 1 2 3 4 5 6; do echo 10.77.0.$number host-$number; done) > "$machine"/etc/hosts
    chmod -R a+rX "$machine"
    touch "$machine"/variables
    mkfifo "$machine"/ready
    # shellcheck disable=SC2046,SC2016 # The flag is optional, and the inner shell expands its script.
    unshare --mount --uts $(test "$machine" = laptop || echo --net) sh -euc '
        hostname $0
        mount -n --bind $0/run /run
        mount -n --rbind bin /run/bin
        mount -n --bind $0/lib /var/lib
        mount -n --bind $0/etc /etc
        echo
        exec sleep infinity' "$machine" > "$machine"/ready &
    echo $! > "$machine"/pid
    read -r _ < "$machine"/ready
done
chmod a+rx bin
number=0
for machine in $OTHERS; do
    number=$((number + 1))
    pid=$(cat "$machine"/pid)
    ip link add port$number type veth peer name eth0 netns "$pid"
    ip link set port$number master switch up
    printf 'link set lo up\nlink set eth0 up\naddress add 10.77.0.%s/24 dev eth0\n' $number |
        nsenter --net --target "$pid" ip -batch -
done

on() {
    nsenter --net --mount --uts --target "$(cat "$1/pid")" \
        env -i HOME="$MACHINES/$1/home" PATH="/run/bin:$PATH" USER=root MACHINES="$MACHINES" \
        sh -ec "cd; set -a; . ../variables; set -x; $(cat)
            export -p > ../variables"
}
