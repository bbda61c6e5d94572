# SPDX-License-Identifier: Apache-2.0
#
# Builds and checks the files of a release.

.PHONY: deb dist check-package check-optimized
deb:
	$(quiet)tests/lib/deps.sh build deb
	$(quiet)debian/build.sh

# The tracked files as they are in the working tree. The same files always give the same tarball.
tarball := build/drmq-$(VERSION).tar.gz
dist:
	@mkdir -p build
	$(quiet)tests/lib/sources.sh --tracked > $(tarball).files
	$(quiet)tar --null --files-from=$(tarball).files --transform='s|^|drmq-$(VERSION)/|S' --owner=0 --group=0 --numeric-owner \
	  --mode=u+w,go=u,go-w --mtime="$$(sed -n '/^ -- /{s/.*>  //p;q}' debian/changelog)" -I 'gzip -9n' -cf $(tarball).new
	$(quiet)mv $(tarball).new $(tarball) && rm $(tarball).files && echo 'Wrote $(tarball).'

check-package: deb
	$(quiet)tests/lib/deps.sh check package
	$(call run_tests,$(sort $(wildcard tests/package/*.bats)))

check-optimized: deb
	$(quiet)tests/lib/deps.sh check package
	$(call run_tests,tests/package/packages.bats tests/package/optimized/daemon.bats)
