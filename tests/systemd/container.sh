#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# container.sh COMMAND [ARGUMENT]... - boots systemd in a temporary container, runs COMMAND there as root, and exits with
# its status. The container's root is an overlay of this machine's root: it has the same packages, and all changes stay in
# memory. The source tree is mounted read-only at /src. The container has no network except its own loopback interface.
# $DRMQ_CONTAINER_ROOT names another directory to use instead of this machine's root.
#
# The script runs itself in three stages: main creates the cgroups, enter creates the namespaces, and boot runs in them.
set -euo pipefail

self=$(readlink -f "$0")
tree=${self%/tests/systemd/*}
path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

die() {
        echo "container.sh: $*" >&2
        exit 125
}

# Runs a command until it succeeds, for at most 30 seconds.
retry() {
        local deadline=$((SECONDS + 30 * ${DRMQ_TIME_FACTOR:-1}))

        until "$@"; do
                [ "$SECONDS" -lt "$deadline" ] || return 1
                read -r -t 0.1 _ <> <(:) || true
        done
}

# Prints the directories of this process's cgroups in the hierarchies that systemd uses.
own_cgroups() {
        local controllers cgroup mount

        while IFS=: read -r _ controllers cgroup; do
                case $controllers in
                '') mount=$(findmnt --first-only -n -o TARGET -t cgroup2 || true) ;;
                name=systemd) mount=/sys/fs/cgroup/systemd ;;
                *) continue ;;
                esac
                [ ! -d "$mount" ] || echo "$mount${cgroup%/}"
        done </proc/self/cgroup
}

# The kernel does not remove a cgroup that still has processes.
remove_cgroup() {
        [ ! -d "$1" ] || find "$1" -depth -type d -exec rmdir {} + 2>/dev/null
}

clean_up() {
        local cgroup

        trap '' HUP INT TERM
        if [ -n "$child" ]; then
                kill -KILL "$child"
                wait "$child" || true
        fi 2>/dev/null
        for cgroup in "${cgroups[@]}"; do
                retry remove_cgroup "$cgroup" || echo "container.sh: Cannot remove $cgroup" >&2
        done
}

main() {
        local name=drmq-test.$$.$RANDOM parent status=0

        [ $# -gt 0 ] || die "Usage: container.sh COMMAND [ARGUMENT]..."
        [ "$(id -u)" -eq 0 ] || die "Booting a container needs root."
        command -v systemd-nspawn >/dev/null || die "systemd-nspawn is missing. Install it with: make/deps.sh systemd"

        child=
        cgroups=()
        trap clean_up EXIT
        trap 'exit 143' HUP INT TERM

        # Containers that run at the same time would collide in a common cgroup. systemd-nspawn expects the same
        # name in each hierarchy.
        while read -r parent; do
                mkdir "$parent/$name"
                cgroups+=("$parent/$name")
        done < <(own_cgroups)

        # The container ends with this script, even if the script is killed.
        setpriv --pdeathsig KILL "$self" --enter $$ "$(printf '%s\n' "${cgroups[@]}")" "$@" <&0 &
        child=$!
        wait "$child" || status=$?
        child=
        exit "$status"
}

enter() { # PARENT CGROUPS COMMAND...
        local cgroup

        [ "$PPID" = "$1" ] || die "The parent process has ended."
        while read -r cgroup; do
                echo $$ >"$cgroup/cgroup.procs"
        done <<<"$2"

        # A killed systemd-nspawn leaves its container running. The end of a PID namespace around both kills everything.
        exec unshare --mount --propagation private --pid --fork --kill-child=KILL --mount-proc "$self" --boot "${@:3}"
}

# Makes the overlay look like a new machine that has never had DRMQ.
prepare_root() {
        local unit

        mount -t tmpfs -o mode=0755 tmpfs "$root/etc/systemd/system"
        : >"$root/etc/fstab"
        echo localhost >"$root/etc/hostname"
        echo '127.0.0.1 localhost' >"$root/etc/hosts"
        rm -f "$root/etc/machine-id"
        systemd-id128 new >"$root/etc/machine-id"
        rm -rf "${root:?}"/{var/log/journal,etc/drmq,var/lib/drmq*,var/lib/private/drmq*} \
                "${root:?}"/usr/local/{bin/drmq*,lib/libdrmq*,lib/systemd/system/drmq*}
        # Container images keep packages from starting services and from installing documentation.
        rm -f "$root/usr/sbin/policy-rc.d" "$root"/etc/dpkg/dpkg.cfg.d/{docker*,excludes}
        # Otherwise each run of dpkg spends seconds on indexing the machine's man pages.
        rm -f "$root/var/lib/man-db/auto-update"

        printf '[Unit]\nRequires=basic.target\nAfter=basic.target\n' >"$root/etc/systemd/system/drmq-test.target"
        for unit in systemd-{firstboot,random-seed,timesyncd,udevd}.service systemd-udevd-{control,kernel}.socket; do
                ln -s /dev/null "$root/etc/systemd/system/$unit"
        done
        touch "$root/etc/drmq-test-container"
}

# Sets $init to the container's systemd, once that accepts requests.
find_init() {
        init=$(pgrep -P "$nspawn" -x systemd) && [ -S "/proc/$init/root/run/systemd/private" ]
}

inside() {
        nsenter --target "$init" --mount --uts --ipc --net --pid --cgroup --root --wd -- env -i PATH="$path" DRMQ_TIME_FACTOR="${DRMQ_TIME_FACTOR:-1}" "$@"
}

boot() { # COMMAND...
        local state

        # This mount namespace is private, so the tmpfs also hides systemd-nspawn's state from the machine.
        mkdir -p /run/systemd
        mount -t tmpfs -o mode=0755 tmpfs /run/systemd
        mkdir /run/systemd/{upper,work,root}
        root=/run/systemd/root
        mount -t overlay -o "lowerdir=${DRMQ_CONTAINER_ROOT:-/},upperdir=/run/systemd/upper,workdir=/run/systemd/work" overlay "$root"
        prepare_root

        SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 systemd-nspawn --quiet --directory="$root" --machine=drmq-test --register=no \
                --keep-unit --link-journal=no --private-network --resolv-conf=off --timezone=off --console=pipe \
                --capability=CAP_IPC_LOCK,CAP_BPF --system-call-filter='bpf keyctl add_key' --bind-ro="$tree:/src" \
                ${DRMQ_STORES:+"--bind-ro=$DRMQ_STORES:/stores"} \
                --boot -- --unit=drmq-test.target </dev/null >/run/systemd/console 2>&1 &
        nspawn=$!
        retry find_init || die "systemd did not start: $(cat /run/systemd/console)"
        state=$(inside timeout 30 systemctl is-system-running --wait </dev/null) || [ "$state" = degraded ] ||
                die "systemd did not finish booting (state: $state): $(cat /run/systemd/console)"

        # systemd would expand variables in the arguments.
        inside systemd-run --quiet --pipe --wait --collect --unit=test-command --working-directory=/src \
                -p RuntimeMaxSec="${DRMQ_CONTAINER_TIMEOUT:-10min}" -p IgnoreSIGPIPE=no -E HOME=/root -E LANG=C.UTF-8 \
                -E SYSTEMD_PAGER= -E DRMQ_INSTALL="${DRMQ_INSTALL:-deb}" -E DRMQ_STORES="${DRMQ_STORES:+/stores}" \
                -E DRMQ_PYTHON="$(python3 -c 'import os, sys; print(os.path.realpath(sys.executable))')" \
                -E DRMQ_NODE="$(node -p process.execPath)" \
                -- env "${@//\$/\$\$}"
}

case ${1:-} in
--enter) enter "${@:2}" ;;
--boot) boot "${@:2}" ;;
*) main "$@" ;;
esac
