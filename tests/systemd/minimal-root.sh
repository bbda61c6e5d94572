#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# minimal-root.sh DIRECTORY DEPENDENCIES - copies the essential packages of this machine, those of a Depends line, and all
# that they depend on, to a new root. This takes a fraction of the time of a bootstrap, and needs no network.
set -euo pipefail
root=$1

# shellcheck disable=SC2016 # fields of dpkg-query
mapfile -t packages < <(dpkg-query -W -f '${db:Status-Status};${Package};${Essential};${Provides};${Pre-Depends},${Depends}\n' | perl -e '
        sub names { map { /([\w.+-]+)/ } split /[,|]/, shift }
        my @wanted = split /,/, shift;
        while (<STDIN>) {
                my ($status, $name, $essential, $provides, $depends) = split /;/;
                next if $status ne "installed";
                $provider{$_} //= $name for names $provides;
                $provider{$name} = $name;
                $needs{$name} = $depends;
                push @wanted, $name if $essential eq "yes";
        }
        while (@wanted) {
                my ($name) = grep { $_ } map { $provider{$_} } names shift @wanted;
                next if !$name || $seen{$name}++;
                print "$name\n";
                push @wanted, split /,/, $needs{$name};
        }' "$2")

mkdir -p "$root"/{usr/{bin,sbin,lib,lib64},etc/systemd/system,var/lib/dpkg/updates,proc,sys,dev}
ln -s usr/{bin,sbin,lib,lib64} "$root"
{
        dpkg-query -L "${packages[@]}" | sed -E 's,^/(s?bin|lib|lib64)(/|$),/usr&,' | grep -E '^/' |
                grep -vE '^/(proc$|sys$|dev$|usr/share/(doc|man|locale|info)/)'
        # Maintainer scripts have made these.
        printf '%s\n' /etc/{nsswitch.conf,pam.d/common-*} /var/lib/dpkg/info/format
        for package in "${packages[@]}"; do printf '%s\n' /var/lib/dpkg/info/"$package"{,:*}.list; done
} | sort -u | perl -lne 'print substr $_, 1 if -e || -l' | tar -C / --no-recursion -cT - | tar -C "$root" -x
# The host's link to a library may lead to a later version that no package has.
/sbin/ldconfig -n "$root"/usr/lib/*-linux-gnu
dpkg-query -s "${packages[@]}" >"$root/var/lib/dpkg/status"
cp /usr/share/base-passwd/passwd.master "$root/etc/passwd"
cp /usr/share/base-passwd/group.master "$root/etc/group"
systemd-sysusers --root="$root"
