#!/usr/bin/env bash
# A Kubernetes cluster with real kubelets on one Linux machine, without Docker and without pulling an image.
#
#   cluster.sh up [NODES]               start it (default 3)
#   cluster.sh exec COMMAND...          run a command where a laptop would be: it reaches the API server and the
#                                       nodes (10.200.0.11 and up), but no pod. KUBECONFIG is set
#   cluster.sh node N COMMAND...        run a command on node N
#   cluster.sh load-image FILE...       import OCI archives on every node
#   cluster.sh load-cairn BINARY IMAGE  import an image like that of packaging/Containerfile
#   cluster.sh load-program BINARY IMAGE  import an image that runs a program as user 1000
#   cluster.sh load-etcd NAME           load an image with etcd and etcdctl
#   cluster.sh down                     kill every process, and remove the cgroups and CLUSTER_DIR
#
# It needs root, cgroup v1, and the variables that `cargo xtask tools` prints. CLUSTER_DIR has the state and logs.
#
# The hub is a set of namespaces with the control plane, DNS and a bridge. Each node is another set inside it, with
# containerd, kubelet and kube-proxy. Nothing has a route out. Everything runs below one process 1, whose exit removes
# every process, mount and network device.
#
# The cluster has no NetworkPolicy enforcement, storage class, load balancer or cert-manager.
set -euo pipefail

SELF=$(readlink -f "$0")
export CLUSTER_DIR
CLUSTER_DIR=$(readlink -m "${CLUSTER_DIR:-${TMPDIR:-/tmp}/cairn-cluster}")
DIR=$CLUSTER_DIR
# Debian's packages, unpacked, and conda-forge's.
RUNTIME=${CAIRN_NODE_RUNTIME:?is not set: see \`cargo xtask tools\`}
TOOLS=$(dirname "${CAIRN_KUBELET:?is not set: see \`cargo xtask tools\`}")
export PATH=$DIR/bin:$RUNTIME/usr/bin:$RUNTIME/usr/sbin:$RUNTIME/bin:$PATH:/usr/sbin:/sbin

LAN=10.200.0     # the hub is .1, node N is .1N
PODS=10.244      # node N gives out $PODS.N.0/24
SERVICES=10.96.0

say() { echo "cluster: $* (${SECONDS}s)" >&2; }
die() { echo "cluster: $*" >&2; exit 1; }

# wait_for SECONDS WHAT COMMAND...
wait_for() {
  local end=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    running || die "the hub ended while waiting for $what: see $DIR/log"
    ((SECONDS < end)) || die "gave up waiting for $what: see $DIR/log"
    sleep 0.5
  done
}

# daemon LOG COMMAND...
daemon() { "${@:2}" >>"$DIR/log/$1.log" 2>&1 </dev/null & }

# ---- Programs ---------------------------------------------------------------------------------------------------

# Only these programs of conda-forge go on PATH: its directory also has others that would hide the system's.
link_tools() {
  local name
  mkdir "$DIR/bin"
  for name in kube{-apiserver,-controller-manager,-scheduler,-proxy,let,ctl} coredns etcd etcdctl; do
    ln -s "$TOOLS/$name" "$DIR/bin/$name"
  done
  # An unpacked package has no alternatives.
  for name in ip{,6}tables{,-save,-restore}; do ln -s "$RUNTIME/usr/sbin/xtables-nft-multi" "$DIR/bin/$name"; done
}

# ---- Images -----------------------------------------------------------------------------------------------------

# put_program ROOT PROGRAM NAME: as /usr/bin/NAME, with the loader and the libraries that it is linked with.
put_program() {
  local library
  install -D -m 755 "$2" "$1/usr/bin/$3"
  for library in $(ldd "$2" 2>/dev/null | sed -n 's|^[^/]*\(/[^ ]*\) (0x.*|\1|p'); do
    install -D -m 755 "$library" "$1$library"
  done
}

# blob LAYOUT TYPE: stores its input, and prints the fields that point to it.
blob() {
  local sum
  cat >"$1/new"
  sum=$(sha256sum "$1/new" | cut -d' ' -f1)
  printf '"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%s' "$2" "$sum" "$(stat -c %s "$1/new")"
  mv "$1/new" "$1/blobs/sha256/$sum"
}

# pack ROOT NAME CONFIG: prints an OCI archive of one layer. CONFIG is JSON: user, entry point and so on.
pack() {
  local out=$1.oci layer config manifest
  mkdir -p "$out/blobs/sha256"
  chmod -R a+rX "$1"
  layer=$(tar -C "$1" --numeric-owner -c . | blob "$out" layer.v1.tar)
  config=$(printf '{"architecture":"%s","os":"linux","config":%s,"rootfs":{"type":"layers","diff_ids":["%s"]}}' \
    "$(dpkg --print-architecture)" "$3" "$(grep -o 'sha256:[0-9a-f]*' <<<"$layer")" | blob "$out" config.v1+json)
  manifest=$(printf '{"schemaVersion":2,"config":{%s},"layers":[{%s}]}' "$config" "$layer" | blob "$out" manifest.v1+json)
  printf '{"schemaVersion":2,"manifests":[{%s,"annotations":{"io.containerd.image.name":"%s"}}]}' \
    "$manifest" "$2" >"$out/index.json"
  echo '{"imageLayoutVersion":"1.0.0"}' >"$out/oci-layout"
  tar -C "$out" -c oci-layout index.json blobs
}

# load_root ROOT NAME CONFIG: packs, loads and removes a directory.
load_root() {
  pack "$@" >"$1.tar"
  load_image "$1.tar"
  rm -rf "$1" "$1.oci" "$1.tar"
}

load_image() {
  local file n
  for file; do
    for n in $(nodes); do
      on_node "$n" ctr --namespace k8s.io images import - <"$file" >/dev/null
    done
  done
}

# The sandbox image of every pod, in place of `pause`. It also has a shell and wget.
load_busybox() {
  local root applet
  root=$(mktemp -d "$DIR/image.XXXX")
  put_program "$root" "$(command -v busybox)" busybox
  for applet in $(busybox --list); do [[ $applet == busybox ]] || ln -s busybox "$root/usr/bin/$applet"; done
  ln -s usr/bin "$root/bin"
  install -d -m 1777 "$root/tmp"
  load_root "$root" localhost/busybox:1 '{"User":"65535:65535","Env":["PATH=/usr/bin"],
    "Cmd":["sh","-c","trap exit TERM; sleep 2147483647 & wait"]}'
}

# Keep this like packaging/Containerfile. Where podman runs, load the real archive with load-image.
load_cairn() {
  local root
  root=$(mktemp -d "$DIR/image.XXXX")
  put_program "$root" "$1" cairn
  install -d -o 65532 -g 65532 "$root/var/lib/cairn"
  load_root "$root" "$2" '{"User":"65532:65532",
    "Env":["PATH=/usr/bin","CAIRN_STATE=/var/lib/cairn/state","CAIRN_TRUST=/etc/cairn/trust"],
    "Volumes":{"/var/lib/cairn":{}},"Entrypoint":["cairn"],"Cmd":["agent"]}'
}

load_program() {
  local root
  root=$(mktemp -d "$DIR/image.XXXX")
  put_program "$root" "$1" program
  load_root "$root" "$2" '{"User":"1000:1000","Entrypoint":["/usr/bin/program"]}'
}

load_etcd() {
  local root
  root=$(mktemp -d "$DIR/image.XXXX")
  put_program "$root" "$TOOLS/etcd" etcd
  put_program "$root" "$TOOLS/etcdctl" etcdctl
  load_root "$root" "$1" '{"Env":["PATH=/usr/bin"]}'
}

# ---- Cgroups ----------------------------------------------------------------------------------------------------

# Prints "CONTROLLERS DIRECTORY" for each v1 hierarchy, with the directory that this process is in.
own_cgroups() {
  local controllers path mount
  while IFS=: read -r _ controllers path; do
    mount=/sys/fs/cgroup/${controllers#name=}
    if [[ $controllers && -d $mount$path ]]; then echo "$controllers $mount${path%/}"; fi
  done </proc/self/cgroup
}

# enter_cgroups CHILD: moves this shell to CHILD of the cluster's cgroup, in every hierarchy.
enter_cgroups() {
  local controllers directory
  while read -r controllers directory; do
    mkdir -p "$directory/$1"
    echo $BASHPID >"$directory/$1/cgroup.procs"
  done <"$DIR/cgroups"
}

# The cluster's cgroups are below the caller's, whose limits thus count for it, too.
make_cgroups() {
  local controllers parent own
  while read -r controllers parent; do
    own=$parent/cluster-$$
    mkdir "$own"
    echo "$controllers $own" >>"$DIR/cgroups"
    if [[ -f $own/cpuset.cpus ]]; then
      cat "$parent/cpuset.cpus" >"$own/cpuset.cpus"
      cat "$parent/cpuset.mems" >"$own/cpuset.mems"
      echo 1 >"$own/cgroup.clone_children"
    fi
    # On a busy machine the hub and each node count as one process; by default all together would.
    if [[ -f $own/cpu.shares ]]; then echo $((1024 * ($1 + 1))) >"$own/cpu.shares"; fi
  done < <(own_cgroups)
}

remove_cgroups() {
  local controllers directory
  while read -r controllers directory; do
    [[ ! -d $directory ]] || find "$directory" -depth -type d -delete || return 1
  done <"$DIR/cgroups"
}

# ---- Inside the namespaces --------------------------------------------------------------------------------------

# Of the kernel's settings, only those of this network namespace stay writable, and its log is out of sight.
protect_machine() {
  local setting file
  mount --bind /proc/sys /proc/sys
  mount --bind /proc/sys/net /proc/sys/net
  mount -o remount,bind,ro /proc/sys
  mount -t sysfs -o ro sysfs /sys
  mount --bind /dev/null /dev/kmsg
  mount -t tmpfs -o mode=755 tmpfs /run
  # The kubelet sets these for the whole machine unless it reads what it wants. So it reads plain files.
  for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp /run/setting.XXXX)
    echo "${setting#*=}" >"$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
  done
}

# credentials USER GROUP FILE: a token for the API server, and a kubeconfig with it.
credentials() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,$1,$1,$2" >>"$DIR/tokens.csv"
  cat >"$3" <<YAML
apiVersion: v1
kind: Config
current-context: test
clusters: [{name: test, cluster: {server: "https://$LAN.1:6443", certificate-authority: "$DIR/ca.crt"}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
YAML
  chmod 600 "$3"
}

make_keys() {
  local n
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=kubernetes \
    -keyout "$DIR/ca.key" -out "$DIR/ca.crt" 2>/dev/null
  # As in other clusters, the server's certificate is not the authority's own: strict clients refuse that.
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -subj /CN=kube-apiserver \
    -CA "$DIR/ca.crt" -CAkey "$DIR/ca.key" -addext basicConstraints=critical,CA:FALSE \
    -addext "subjectAltName=IP:$LAN.1,IP:$SERVICES.1,DNS:kubernetes.default.svc" \
    -keyout "$DIR/server.key" -out "$DIR/server.crt" 2>/dev/null
  openssl genrsa -out "$DIR/accounts.key" 2048 2>/dev/null
  credentials admin system:masters "$DIR/kubeconfig"
  for n in $(nodes); do credentials "system:node:node$n" system:nodes "$DIR/node$n.kubeconfig"; done
}

# Nodes route to each other's pods. The hub does not: like a laptop, it reaches nodes and the API server only.
make_network() {
  local n other
  ip link set lo up
  ip link add lan type bridge
  ip address add "$LAN.1/24" dev lan
  ip link set lan up
  for n in $(nodes); do
    ip netns add "node$n"
    ip link add "node$n" master lan up type veth peer name eth0 netns "node$n"
    {
      echo "link set lo up"
      echo "link set eth0 up"
      echo "address add $LAN.1$n/24 dev eth0"
      echo "route add default via $LAN.1"
      for other in $(nodes); do ((other == n)) || echo "route add $PODS.$other.0/24 via $LAN.1$other"; done
    } | ip -netns "node$n" -batch -
  done
}

# Process 1 of the hub.
hub_main() {
  local n
  mount -t tmpfs -o mode=755 tmpfs /run
  make_network
  for n in $(nodes); do
    (
      enter_cgroups "node$n"
      echo $BASHPID >"$DIR/node$n.pid"
      exec nsenter --net="/run/netns/node$n" unshare --mount --uts --ipc --cgroup --pid --fork --mount-proc \
        "$SELF" node-main "$n"
    ) >>"$DIR/log/node$n.log" 2>&1 &
  done

  daemon etcd etcd --data-dir "$DIR/etcd" --listen-client-urls http://127.0.0.1:2379 \
    --advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380
  daemon apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$LAN.1" \
    --tls-cert-file "$DIR/server.crt" --tls-private-key-file "$DIR/server.key" --token-auth-file "$DIR/tokens.csv" \
    --authorization-mode Node,RBAC --service-cluster-ip-range "$SERVICES.0/24" --allow-privileged \
    --service-account-issuer https://kubernetes.default.svc --service-account-key-file "$DIR/accounts.key" \
    --service-account-signing-key-file "$DIR/accounts.key" --kubelet-preferred-address-types InternalIP \
    --feature-gates SizeBasedListCostEstimate=false # which wants a newer etcd
  until api_is_up; do sleep 1; done
  # The nodes and `up` wait for this file, because each start of kubectl is costly.
  touch "$DIR/api-ready"
  daemon controllers kube-controller-manager --kubeconfig "$DIR/kubeconfig" --leader-elect=false --secure-port 0 \
    --root-ca-file "$DIR/ca.crt" --service-account-private-key-file "$DIR/accounts.key" \
    --flex-volume-plugin-dir "$DIR/plugins"
  daemon scheduler kube-scheduler --kubeconfig "$DIR/kubeconfig" --leader-elect=false --secure-port 0
  printf '.:53 {\n errors\n kubernetes cluster.local {\n  kubeconfig %s test\n }\n}\n' "$DIR/kubeconfig" >"$DIR/Corefile"
  daemon dns coredns -conf "$DIR/Corefile"
  wait
}

api_is_up() { kubectl --kubeconfig "$DIR/kubeconfig" --request-timeout 5s get --raw /readyz >/dev/null 2>&1; }

# Process 1 of node $1.
node_main() {
  local n=$1 home=$DIR/node$1 controllers options
  hostname "node$n"
  protect_machine
  # Mounted from inside the cgroup namespace, each hierarchy begins at this node's own cgroup.
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  while read -r controllers _; do
    options=$controllers
    [[ $controllers != name=* ]] || options=none,$controllers
    mkdir "/sys/fs/cgroup/${controllers#name=}"
    mount -t cgroup -o "$options" cgroup "/sys/fs/cgroup/${controllers#name=}"
  done <"$DIR/cgroups"
  mkdir -p "$home"/{lib,log,cni}
  mount --bind "$home/lib" /var/lib
  mount --bind "$home/log" /var/log
  mount --make-rshared /

  echo 1 >/proc/sys/net/ipv4/ip_forward
  iptables -t nat -A POSTROUTING -s "$PODS.0.0/16" -d "$LAN.1" -j MASQUERADE
  cat >"$home/cni/pods.conflist" <<JSON
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "subnet": "$PODS.$n.0/24"}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
JSON
  cat >"$home/containerd.toml" <<TOML
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/busybox:1"
  # No pod gets a lower OOM score than the process that started the cluster.
  restrict_oom_score_adj = true
  disable_apparmor = true
  cni = { bin_dir = "$RUNTIME/usr/lib/cni", conf_dir = "$home/cni" }
TOML
  cat >"$home/kubelet.yaml" <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDomain: cluster.local
clusterDNS: [$LAN.1]
resolvConf: ""
volumePluginDir: /var/lib/kubelet/volume-plugins
# It goes on without the kernel's log.
featureGates: {KubeletInUserNamespace: true}
oomScoreAdj: $(cat /proc/self/oom_score_adj)
failSwapOn: false
# The disk is the machine's, and an image that was collected could not be pulled again.
evictionHard: {nodefs.available: 100Mi}
imageGCHighThresholdPercent: 100
YAML
  daemon "node$n-containerd" containerd --config "$home/containerd.toml"
  until [[ -e $DIR/images-loaded && -e $DIR/api-ready ]]; do sleep 0.5; done
  daemon "node$n-kubelet" kubelet --config "$home/kubelet.yaml" --kubeconfig "$DIR/node$n.kubeconfig" --node-ip "$LAN.1$n"
  daemon "node$n-proxy" kube-proxy --kubeconfig "$DIR/kubeconfig" --cluster-cidr "$PODS.0.0/16" \
    --conntrack-max-per-core 0 --oom-score-adj "$(cat /proc/self/oom_score_adj)"
  wait
}

# ---- From outside -----------------------------------------------------------------------------------------------

nodes() { seq "$(cat "$DIR/cluster-nodes")"; }
hub() { cat "$DIR/hub.pid"; }

# The process id may have been reused, so check that it is in the hub's cgroup.
running() {
  [[ -s $DIR/hub.pid ]] && grep -qsx "$(hub)" "$(head -n 1 "$DIR/cgroups" | cut -d' ' -f2-)/hub/cgroup.procs"
}

# The hub's network, and the caller's files.
become_beside() {
  export KUBECONFIG=$DIR/kubeconfig KUBECACHEDIR=$DIR/kube-cache no_proxy='*' NO_PROXY='*'
  exec nsenter --target "$(hub)" --net "$@"
}
beside() { (become_beside "$@"); }

on_node() {
  local pid
  pid=$(cat "$DIR/node$1.pid")
  nsenter --target "$(hub)" --mount --pid="/proc/$(hub)/ns/pid_for_children" \
    nsenter --target "$pid" --mount --net --uts --ipc --cgroup --pid="/proc/$pid/ns/pid_for_children" "${@:2}"
}

nodes_are_ready() {
  local n untainted_and_ready='jsonpath={.spec.taints}{.status.conditions[?(@.type=="Ready")].status}'
  for n in $(nodes); do
    [[ $(beside kubectl get node "node$n" --output "$untainted_and_ready") == True ]] || return 1
  done
  beside kubectl get serviceaccount/default configmap/kube-root-ca.crt
}

up() {
  local count=${1:-3} libraries=("$RUNTIME"/usr/lib/*-linux-gnu) n
  [[ $count == [1-9] ]] || die "the number of nodes must be from 1 to 9, found $count"
  ((EUID == 0)) || die "this machine cannot run the cluster: it needs root"
  [[ -d /sys/fs/cgroup/memory ]] || die "this machine cannot run the cluster: it needs cgroup v1"
  [[ ! -e $DIR ]] || die "$DIR exists: run \`down\`, or set CLUSTER_DIR"
  mkdir -p "$DIR/log"
  link_tools
  chmod 700 "$DIR"
  echo "$count" >"$DIR/cluster-nodes"
  make_cgroups "$count"
  make_keys
  (
    enter_cgroups hub
    echo $BASHPID >"$DIR/hub.pid"
    # Nothing of the caller's environment goes in, such as a proxy.
    exec setsid env -i PATH="$PATH" HOME="$DIR" CLUSTER_DIR="$DIR" CAIRN_NODE_RUNTIME="$RUNTIME" \
      CAIRN_KUBELET="$CAIRN_KUBELET" LD_LIBRARY_PATH="${libraries[0]}" XTABLES_LIBDIR="${libraries[0]}/xtables" \
      unshare --net --mount --uts --ipc --pid --fork --kill-child --mount-proc "$SELF" hub-main
  ) >>"$DIR/log/hub.log" 2>&1 </dev/null &
  until [[ -s $DIR/hub.pid ]] || ! kill -0 $! 2>/dev/null; do sleep 0.1; done

  for n in $(nodes); do
    wait_for 60 "node $n" test -s "$DIR/node$n/kubelet.yaml"
    wait_for 60 "containerd of node $n" on_node "$n" ctr version
  done
  load_busybox
  touch "$DIR/images-loaded"
  wait_for 180 "the API server" test -e "$DIR/api-ready"
  wait_for 180 "the nodes" nodes_are_ready
  say "$count nodes are ready"
}

down() {
  local try
  [[ -e $DIR/cluster-nodes ]] || return 0
  if running; then kill -KILL "$(hub)"; fi
  if [[ -e $DIR/cgroups ]]; then
    for try in $(seq 120); do
      if remove_cgroups 2>/dev/null; then break; fi
      ((try < 120)) || die "the cgroups in $DIR/cgroups still have processes"
      sleep 0.5
    done
  fi
  rm -rf --one-file-system "$DIR"
}

verb=${1:-}
shift || true
case $verb in exec | node | load-image | load-cairn | load-program | load-etcd) running || die "no cluster runs in $DIR" ;; esac
case $verb in
  up) up "$@" ;;
  down) down ;;
  exec) become_beside "$@" ;;
  node) on_node "$@" ;;
  load-image) load_image "$@" ;;
  load-cairn) load_cairn "$@" ;;
  load-program) load_program "$@" ;;
  load-etcd) load_etcd "$@" ;;
  # The script calls these itself, in new namespaces.
  hub-main | node-main) (($$ == 1)) || die "$verb is internal"; "${verb/-/_}" "$@" ;;
  *) sed -n '2,/^set /s/^# \?//p' "$SELF" >&2; exit 2 ;;
esac
