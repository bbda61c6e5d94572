# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs before the commands of a page, inside the namespaces that follow.bash creates. Everything is installed below $DESTDIR.
set -eo pipefail
trap 'echo "Failed: $BASH_COMMAND" >&2' ERR
mount -t tmpfs none /run
ip link set lo up

libraries=$DESTDIR/usr/lib/$(cc -print-multiarch)
export PATH=$DESTDIR/usr/bin:$PATH LD_LIBRARY_PATH=$libraries
export PKG_CONFIG_PATH=$libraries/pkgconfig PKG_CONFIG_SYSROOT_DIR=$DESTDIR

sudo() { "$@"; }

# The page runs as root, which can use the node's socket without the group.
usermod() { :; }
newgrp() { :; }

# There is no network.
apt-get() { :; }

# `make check` would start this test again. Unless REAL_PACKAGES is set, `make deb` and `apt install` are replaced by
# `make install`, which shares its build with `make run`.
make() {
        if [ "$*" = check ] || { [ "$*" = deb ] && [ -z "$REAL_PACKAGES" ]; }; then
                command make -n "$@" >/dev/null
        else
                # The system's libraries are not below $DESTDIR, and such a path in the flags would defeat ccache.
                env -u PKG_CONFIG_SYSROOT_DIR make "$@"
        fi
}

apt() { # install PACKAGE...
        local package

        if [ -z "$REAL_PACKAGES" ]; then
                command make -s install PREFIX=/usr LIBDIR="${libraries#"$DESTDIR"}" UNITDIR=/lib/systemd/system
                return
        fi
        for package in "${@:2}"; do
                dpkg-deb --extract "$package" "$DESTDIR"
        done
}

# Checks that the unit was installed. To start a packaged node, runs the unit's command without systemd, with the
# setting that the package's postinst writes.
systemctl() { # VERB... UNIT
        local unit=${*: -1} type=service file command

        [[ $unit != *.* ]] || type=${unit##*.}
        file=lib/systemd/system/${unit%@*}@.$type
        [ ! -e "$DESTDIR/usr/local/$file" ] || return 0
        [ -e "$DESTDIR/$file" ]
        [[ $* =~ ^(start|enable\ --now)\ drmqd@ ]] || return 0

        read -ra command < <(sed -n "s/%i/${unit#*@}/g; s/^ExecStart=//p" "$DESTDIR/$file")
        mkdir -p /run/drmq
        "$DESTDIR${command[0]}" "${command[@]:1}" --data-dir "$TMPDIR/$unit" --set auth.initial_anonymous=none >&2 &
        until drmqctl status >/dev/null 2>&1; do
                kill -0 $!
        done
}
