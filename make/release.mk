# SPDX-License-Identifier: Apache-2.0
#
# Builds and checks the files of a release.

.PHONY: deb dist check-package check-optimized
deb:
	$(quiet)make/deps.sh build deb
	$(quiet)debian/build.sh

# The tracked files as they are in the working tree. The same files always give the same tarball.
tarball := build/drmq-$(VERSION).tar.gz
dist:
	@mkdir -p build
	$(quiet)make/sources.sh --tracked > $(tarball).files
	$(quiet)tar --null --files-from=$(tarball).files --transform='s|^|drmq-$(VERSION)/|S' --owner=0 --group=0 --numeric-owner \
	  --mode=u+w,go=u,go-w --mtime="$$(sed -n '/^ -- /{s/.*>  //p;q}' debian/changelog)" -I 'gzip -9n' -cf $(tarball).new
	$(quiet)mv $(tarball).new $(tarball) && rm $(tarball).files && echo 'Wrote $(tarball).'

native_arch := $(if $(filter aarch64,$(shell uname -m)),arm64,amd64)
check-package: deb deps-clients $(if $(call will_run,tests/package/portable.bats),build/glibc/$(native_arch)/lib64)
	$(quiet)make/deps.sh check package portable
	$(quiet)$(MAKE) --no-print-directory product dashboard-files
	$(call run_tests,$(sort $(wildcard tests/package/*.bats)))

check-optimized: deb
	$(quiet)make/deps.sh check package
	$(call run_tests,tests/package/packages.bats tests/package/optimized/daemon.bats)

# ---- Builds for users without a compiler ----

ARCHS ?= amd64 arm64
triplet_amd64 := x86_64-linux-gnu
triplet_arm64 := aarch64-linux-gnu

# The oldest glibc that these builds support. Only their tests use it.
build/glibc/%/lib64:
	$(call say,FETCH)tests/package/fetch-glibc.sh $* $(@D)

# The other processor's programs are built with clang in build/cross/ARCH, against the libraries in its sysroot.
sysroot = $(abspath build/cross/$(1)/sysroot)
build/cross/%/sysroot/complete: make/deps.sh packaging/sysroot.sh | portable-common
	$(quiet)make/deps.sh cross
	$(call say,UNPACK)packaging/sysroot.sh $* $(@D)
cross_cc = $(CLANG) --target=$(triplet_$(1)) --sysroot=$(sysroot)
cross_make = PKG_CONFIG_SYSROOT_DIR='$(sysroot)' PKG_CONFIG_PATH= \
  PKG_CONFIG_LIBDIR='$(sysroot)/usr/lib/$(triplet_$(1))/pkgconfig:$(sysroot)/usr/share/pkgconfig' \
  $(MAKE) --no-print-directory -s $(all_cores) B=build/cross/$(1) CC='$(cross_cc)'
all_cores = $(if $(filter -j%,$(MAKEFLAGS)),,-j$$(nproc))

.PHONY: portable portable-common portable-$(native_arch) release-files check-ports
portable: $(ARCHS:%=portable-%)
	$(quiet)packaging/wrap.py $(VERSION) build/portable $(ARCHS)

portable-common:
	$(quiet)make/deps.sh build portable
	$(quiet)$(MAKE) --no-print-directory -s DASHBOARD=debian dashboard-files $(B)/man/drmq-protocol.7

portable-$(native_arch): portable-common
	$(quiet)$(MAKE) --no-print-directory -s $(all_cores) $(installed_tools)
	$(quiet)packaging/archive.sh $(VERSION) build/portable $(native_arch) / $(B) $(installed_tools)

portable-%: portable-common build/cross/%/sysroot/complete
	+$(quiet)$(call cross_make,$*) $(tools:%=build/cross/$*/bin/%)
	$(quiet)CC='$(call cross_cc,$*)' packaging/archive.sh $(VERSION) build/portable $* $(call sysroot,$*) $(B) $(tools:%=build/cross/$*/bin/%)

release-files:
	$(quiet)make/release-allowed.sh '$(UNCHECKED)'
	$(quiet)$(MAKE) --no-print-directory dist deb clients
	$(quiet)rm -rf build/portable build/release-files && mkdir build/release-files
	$(quiet)$(MAKE) --no-print-directory portable
	$(quiet)cp $(tarball) build/deb/*.deb build/clients/drmq-$(VERSION)[-.]* build/portable/drmq*-$(VERSION)[-.]* build/release-files
	$(quiet)cd build/release-files && sums=$$(sha256sum -- *) && echo "$$sums" > SHA256SUMS && echo 'Wrote build/release-files.'

# PORT_TESTS=base/test-crc32c... selects unit tests, and PORT_SEEDS is the number of simulator seeds.
# test-test executes itself, which a program under QEMU cannot do.
port_tests = $(if $(PORT_TESTS),$(PORT_TESTS:%=tests/unit/%),$(filter-out %/test-test,$(unit_tests:$(B)/%=%)))
PORT_SEEDS ?= 5
check-ports-debian check-ports-arm64: export DRMQ_FILE_TIMEOUT ?= 14400
check-ports: check-ports-debian check-ports-arm64

.PHONY: check-ports-debian check-ports-arm64
check-ports-debian: deps-check
	$(quiet)make/deps.sh cross
	$(call run_tests,tests/ports/debian-13.bats)

check-ports-arm64: deps-check build/cross/arm64/sysroot/complete portable-arm64 build/glibc/arm64/lib64
	+$(quiet)$(call cross_make,arm64) $(addprefix build/cross/arm64/,bin/drmq-sim $(port_tests))
	$(call run_tests,$(addprefix build/cross/arm64/,$(port_tests)) tests/ports/arm64.bats,PORT_SEEDS=$(PORT_SEEDS) \
	  QEMU_LD_PREFIX='$(call sysroot,arm64)' DRMQ_TEST_WRAPPER=qemu-aarch64 $(call time_factor,60))
