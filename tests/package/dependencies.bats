#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Uses the packages in a root directory that has only their declared dependencies, copied from this machine.

load ../lib/drmq

packages=$BATS_TEST_DIRNAME/../../build/deb

setup() {
        unshare --map-root-user true 2>/dev/null || skip 'there are no user namespaces'
        root=$BATS_TEST_TMPDIR/root
}

# closure DEPENDS: prints the installed packages that satisfy a Depends field, and those that they depend on.
closure() {
        dpkg-query -W -f '${db:Status-Status}\t${Package}\t${Provides}\t${Pre-Depends}, ${Depends}\n' | perl -e '
                sub names { map { /([a-z0-9][a-z0-9+.-]+)/ } split /[,|]/, $_[0] }
                while (<STDIN>) {
                        my ($status, $name, $provides, $depends) = split /\t/;
                        next if $status ne "installed";
                        ($provider{$name}, $depends{$name}) = ($name, $depends);
                        $provider{$_} //= $name for names($provides);
                }
                @todo = split /,/, $ARGV[0];
                while (defined($_ = shift @todo)) {
                        next if !/\S/ || /drmq/;
                        my ($name) = grep defined, @provider{names($_)} or die "Nothing that is installed satisfies $_\n";
                        next if $seen{$name}++;
                        print "$name\n";
                        push @todo, split /,/, $depends{$name};
                }' "$1"
}

# make_root OTHER_PACKAGES OUR_PACKAGE...
make_root() {
        local depends=$1 name

        mkdir -p "$root"/{usr/{bin,sbin,lib,lib64},tmp}
        for name in bin sbin lib lib64; do ln -s "usr/$name" "$root/$name"; done
        for name in "${@:2}"; do
                depends+=,$(dpkg-deb --field "$packages/$name"_*.deb Depends)
                dpkg-deb --fsys-tarfile "$packages/$name"_*.deb | tar -x -C "$root" --keep-directory-symlink
        done
        closure "$depends" >"$root/packages"
        xargs dpkg-query -L <"$root/packages" | grep -E '^/(bin|lib|lib64|usr/(bin|lib|lib64|include|share/pkgconfig))/' |
                tar -c --no-recursion --ignore-failed-read -T - 2>/dev/null | tar -x -C "$root" --keep-directory-symlink
        # The host's link to a library may lead to a later version that no package has.
        /sbin/ldconfig -n "$root"/usr/lib/*-linux-gnu
}

inside() {
        unshare --map-root-user --root="$root" --wd=/tmp "$@"
}

@test "every tool starts" {
        make_root '' drmq
        for tool in "$root"/usr/bin/drmq*; do
                inside "${tool#"$root"}" --version
        done
}

@test "the example program builds with a C compiler alone, dynamically and statically" {
        make_root 'gcc, libc6-dev, pkgconf' libdrmq0 libdrmq-dev
        cp "$BATS_TEST_DIRNAME/../../man/examples/producer.c" "$root/tmp"

        for mode in --shared --static; do
                flags=$(inside /usr/bin/pkgconf "$mode" --cflags --libs libdrmq)
                # shellcheck disable=SC2086 # a list of flags
                PATH=/usr/bin inside /usr/bin/gcc -o producer producer.c $flags
                run -2 inside ./producer
                [[ $output == usage:* ]]
                rm -f "$root"/usr/lib/*/libdrmq.so*
        done
}
