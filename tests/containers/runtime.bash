# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the image under runc. A bridge and a hosts file stand in for the engine's network and its DNS.

if [ -z "${DRMQ_CONTAINERS:-}" ]; then
        echo "This suite changes the network and the mounts, so it runs only by: make check-containers" >&2
        exit 1
fi

load ../lib/drmq

work=$BATS_FILE_TMPDIR
tools=$DRMQ_CONTAINERS/tools/bin

# Copies deploy/ to $work, and creates the network, in which the suite itself is 192.0.2.1.
runtime_setup() {
        cp -r "$BATS_TEST_DIRNAME/../../deploy" "$work/"
        rm -rf "$work"/deploy/*/secrets
        unset DRMQ_BROKERS {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
        mount -t tmpfs tmpfs /run
        # runc creates mount points in the image, which the next suite would take for empty secrets.
        mkdir /run/{upper,work}
        mount -t overlay -o "lowerdir=$DRMQ_CONTAINERS/bundle/rootfs,upperdir=/run/upper,workdir=/run/work" overlay "$DRMQ_CONTAINERS/bundle/rootfs"
        echo '127.0.0.1 localhost' >"$work/hosts"
        mount --bind "$work/hosts" /etc/hosts
        ip link set lo up
        ip link add name bridge0 type bridge
        ip address add 192.0.2.1/24 dev bridge0
        ip link set bridge0 up
}

runtime_teardown() {
        local name

        for name in $(runc list -q); do runc delete --force "$name"; done
}

# attach NAME NUMBER HOST... - gives the container a new network namespace with the address 192.0.2.NUMBER.
attach() {
        local hosts

        [ ! -e "/run/netns/$1" ] || ip netns delete "$1"
        ip netns add "$1"
        ip link add name "veth$2" type veth peer name eth0 netns "$1"
        ip link set "veth$2" master bridge0 up
        ip -n "$1" address add "192.0.2.$2/24" dev eth0
        ip -n "$1" link set eth0 up
        ip -n "$1" link set lo up
        # The file is mounted, so it must keep its inode.
        hosts=$(grep -v " # $1\$" "$work/hosts")
        printf '%s\n' "$hosts" "192.0.2.$2 ${*:3} # $1" >"$work/hosts"
}

# start_container NAME < SPECIFICATION - the JSON has "env" (an object), "args" (empty for the image's command) and "mounts"
# (as in runc's configuration). It may have a "user" and a limit of "memory". The root is read-only, without capabilities.
start_container() {
        mkdir -p "$work/$1"
        jq --arg name "$1" --arg work "$work" --arg root "$DRMQ_CONTAINERS/bundle/rootfs" --arg id "$$" \
                --slurpfile image "$DRMQ_CONTAINERS/image.json" --slurpfile bundle "$DRMQ_CONTAINERS/bundle/config.json" '
                . as $c | $image[0] as $image | $bundle[0]
                | .hostname = $name | .root = {path: $root, readonly: true}
                | .process += {terminal: false, capabilities: {}, noNewPrivileges: true, rlimits: []}
                | .process.args = $image.Entrypoint + (if $c.args | length > 0 then $c.args else $image.Cmd end)
                | .process.env = ([$image.Env[] | select(split("=")[0] | in($c.env) | not)]
                        + [$c.env | to_entries[] | "\(.key)=\(.value)"])
                | .mounts = [.mounts[] | select(.destination | test("^/(proc|dev|sys)"))] + $c.mounts
                        + [{destination: "/etc/hosts", source: "\($work)/hosts", options: ["bind", "ro"]}]
                | .process.user = ($c.user // .process.user)
                | if $c.memory then .linux.resources.memory = {limit: $c.memory} else . end
                | .linux.cgroupsPath = "drmq-test-\($id)-\($name)"
                | (.linux.namespaces[] | select(.type == "network")).path = "/run/netns/\($name)"' >"$work/$1/config.json"
        rm -f "$work/$1/status"
        (
                status=0
                runc run --bundle "$work/$1" "$1" || status=$?
                echo "$status" >"$work/$1/status"
        ) </dev/null >>"$work/$1.log" 2>&1 3>&- &
        disown
        wait_until has_started "$1"
}

has_started() { # NAME
        [ -s "$work/$1/status" ] || runc exec "$1" true
}

# Sends the image's stop signal. The container must exit with status 0.
stop_container() { # NAME
        runc kill "$1" "$(jq -r .StopSignal "$DRMQ_CONTAINERS/image.json")"
        wait_until test -s "$work/$1/status"
        [ "$(<"$work/$1/status")" -eq 0 ]
}

# exec_json NAME ARRAY - runs a command that is given as a JSON array.
exec_json() {
        local command

        mapfile -t command < <(jq -r '.[]' <<<"$2")
        runc exec "$1" "${command[@]}"
}

passes_health_check() { # NAME
        exec_json "$1" "$(jq '.Healthcheck.Test[1:]' "$DRMQ_CONTAINERS/image.json")"
}
