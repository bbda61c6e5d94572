# shellcheck shell=bash disable=SC2154 # lib/cluster sets it
# SPDX-License-Identifier: Apache-2.0
#
# lib/cluster.bash with a network that can be cut: each node in a network namespace of its own, joined by a bridge, with a
# cluster secret as nodes on several machines have it. Cuts are nft rules that drop packets, so nobody is told; both ways or
# one. The bridge and the clients are in a namespace too: nothing of the machine's own network is touched.
#
# Loaded after lib/cluster. net_begin once, before any node; net_end at the end, in any case. $BATS_FILE_TMPDIR is theirs.

# Whether this machine can; says why not.
net_is_there() {
        [ "$(id -u)" = 0 ] || {
                echo "it takes root"
                return 1
        }
        unshare -n nft list ruleset >/dev/null 2>&1 || {
                echo "there is no nft in network namespaces"
                return 1
        }
}

net_begin() {
        local tool

        export CLUSTER_NET=drmq-$$-${RANDOM}
        export CLUSTER_BIN=$BATS_FILE_TMPDIR/netbin
        ip netns add "$CLUSTER_NET"
        ip -n "$CLUSTER_NET" link add br0 type bridge
        ip -n "$CLUSTER_NET" addr add 10.77.0.254/24 dev br0
        ip -n "$CLUSTER_NET" link set br0 up
        ip -n "$CLUSTER_NET" link set lo up
        # Clients speak from there, whatever calls them.
        mkdir "$CLUSTER_BIN"
        for tool in drmqctl drmq-send drmq-recv; do
                printf '#!/bin/sh\nexec nsenter --net=/run/netns/%s %s "$@"\n' "$CLUSTER_NET" "$(command -v "$tool")" >"$CLUSTER_BIN/$tool"
                chmod +x "$CLUSTER_BIN/$tool"
        done
        export PATH=$CLUSTER_BIN:$PATH
        (umask 077 && head -c 32 /dev/urandom | base64 >"$BATS_FILE_TMPDIR/secret")
}

net_end() {
        local i

        for i in '' -1 -2 -3 -4 -5; do
                ip netns del "$CLUSTER_NET$i" 2>/dev/null || true
        done
}

# ---- lib/cluster.bash, on addresses of their own ----

cluster_address() { echo "10.77.0.$1:9092"; }
cluster_node_start() { # NODE [OPTION]...
        local node=$1 dir=$cluster/$1 options=()
        shift

        net_add "$node"
        [ "$#" -eq 0 ] || printf '%s\n' "$@" >"$dir/options"
        [ ! -e "$dir/options" ] || mapfile -t options <"$dir/options"
        XDG_RUNTIME_DIR=$dir nsenter --net="/run/netns/$CLUSTER_NET-$node" "${CLUSTER_DRMQD:-drmqd}" --node "$(cluster_name "$node")" \
                --node-id "$node" --data-dir "$(cluster_data "$node")" --listen "$(cluster_address "$node")" \
                --set "cluster.secret_file=$BATS_FILE_TMPDIR/secret" --set auth.anonymous=admin "${options[@]}" \
                >>"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        disown
}

# ---- The network ----

net_add() { # NODE
        local ns=$CLUSTER_NET-$1

        [ ! -e "/run/netns/$ns" ] || return 0
        ip netns add "$ns"
        ip link add "v$1" netns "$CLUSTER_NET" type veth peer name eth0 netns "$ns"
        ip -n "$CLUSTER_NET" link set "v$1" master br0 up
        ip -n "$ns" addr add "10.77.0.$1/24" dev eth0
        ip -n "$ns" link set eth0 up
        ip -n "$ns" link set lo up
        ip netns exec "$ns" nft 'add table inet cut; add chain inet cut input { type filter hook input priority 0; }'
}
# A thin line: so many bits a second in and out, as tc writes them.
thin() { # NODE RATE
        net "$1" tc qdisc add dev eth0 root tbf rate "$2" burst 32k latency 100ms
        ip netns exec "$CLUSTER_NET" tc qdisc add dev "v$1" root tbf rate "$2" burst 32k latency 100ms
}
thick() { # NODE
        net "$1" tc qdisc del dev eth0 root
        ip netns exec "$CLUSTER_NET" tc qdisc del dev "v$1" root
}
net() { # NODE COMMAND...
        local node=$1
        shift
        ip netns exec "$CLUSTER_NET-$node" "$@"
}

# cut FROM TO — what FROM sends does not arrive at TO any more.
cut_way() { net "$2" nft add rule inet cut input ip saddr "10.77.0.$1" drop; }
cut_pair() {
        cut_way "$1" "$2"
        cut_way "$2" "$1"
}
# A node hears no other, and is heard by none; clients still reach it.
isolate() { # NODE
        local i

        for i in $(cluster_nodes); do
                [ "$i" = "$1" ] || cut_pair "$1" "$i"
        done
}
heal() {
        local i

        for i in $(cluster_nodes); do
                net "$i" nft flush chain inet cut input
        done
}
