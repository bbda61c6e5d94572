# SPDX-License-Identifier: Apache-2.0
#
# Builds the whole tree without recursion. The files in make/ test, install and package it. `make help` lists the goals.
# Sources are found by wildcard: a new file needs no line here, a new folder of lib/ needs one in lib/layers.

VERSION := 0.11.0

# ---- Paths ----

PREFIX ?= /usr/local
BINDIR ?= $(PREFIX)/bin
LIBDIR ?= $(PREFIX)/lib
INCLUDEDIR ?= $(PREFIX)/include
MANDIR ?= $(PREFIX)/share/man
BASHCOMPLETIONDIR ?= $(PREFIX)/share/bash-completion/completions
ZSHCOMPLETIONDIR ?= $(PREFIX)/share/zsh/site-functions
FISHCOMPLETIONDIR ?= $(PREFIX)/share/fish/vendor_completions.d
PKGDATADIR ?= $(PREFIX)/share/drmq
EXAMPLEDIR ?= $(PREFIX)/share/doc/drmq/examples
# systemd looks below /usr/lib and /usr/local/lib.
SYSTEMDDIR ?= $(PREFIX)/lib/systemd
UNITDIR ?= $(SYSTEMDDIR)/system
SYSUSERSDIR ?= $(PREFIX)/lib/sysusers.d
TMPFILESDIR ?= $(PREFIX)/lib/tmpfiles.d

# A build with other flags has a folder of its own, so that switching back and forth costs nothing.
comma := ,
VARIANT := $(if $(SANITIZE),sanitize-$(subst $(comma),-,$(SANITIZE)))$(if $(COVERAGE),coverage)$(if $(PROFILE),profile)
B := build$(addprefix /,$(VARIANT))

# ---- Flags: ours first, the user's CPPFLAGS, CFLAGS and LDFLAGS last ----

LIBRARIES := libsystemd libprotobuf-c libzstd liblz4 zlib jansson libssl libcrypto expat
# Of one tool alone: LIBRARIES_tool.
LIBRARIES_drmqctl := libedit
LIBRARIES_drmqd := jose
LIBRARIES_drmq-gateway := libmicrohttpd gnutls
# protoc-c is deprecated. Without it, protoc finds the same generator as its plugin protoc-gen-c.
PROTOC_C ?= $(if $(shell command -v protoc-c),protoc-c,protoc)
PKG_CONFIG ?= pkg-config
OBJCOPY ?= objcopy
CLANG ?= clang-22
# The default is the first of cc, gcc-16 and clang-22 that is new enough. The tests and the packages use it too.
ifeq ($(origin CC),default)
export CC := $(shell make/compiler.sh --find)
endif
is_clang = $(filter clang,$(shell make/compiler.sh --family $(CC)))
FUZZ_SECONDS ?= 10
# The commit of the latest release, 0.10.0, whose programs must keep working. tests/runner/latest-release.sh reads this line.
RELEASES := 6d3b66d0
TEST_JOBS ?= $(shell nproc)

our_cppflags = -D_GNU_SOURCE -DDRMQ_VERSION='"$(VERSION)"' -Ilib -I$(B)/gen -I. $(PKG_CFLAGS)
our_warnings := -Wall -Wextra -Wmissing-prototypes -Wstrict-prototypes -Wshadow -Wvla -Wformat=2 -Wundef
our_cflags := -std=gnu23 -O2 -g -fvisibility=hidden -fPIC -pthread $(our_warnings)
# A debugger finds the packages of debug symbols by the build id, which not every compiler adds by default.
our_ldflags := -pthread -Wl,--as-needed,--build-id -Wl,-z,relro,-z,now
libs = $(PKG_LIBS) -lsnappy

# Fortified calls need the optimizer, and hide accesses from the sanitizers. They replace a level in CPPFLAGS, but not one in CFLAGS.
unoptimized = $(COVERAGE)$(filter -O0,$(lastword $(filter -O%,$(CFLAGS))))
fortify = $(if $(findstring _FORTIFY_SOURCE,$(CFLAGS)),,-U_FORTIFY_SOURCE $(if $(SANITIZE)$(unoptimized),,-D_FORTIFY_SOURCE=3))
hardening = -fstack-protector-strong -fstack-clash-protection $(fortify)

ifneq ($(DEVELOPER),)
our_cflags += -Werror
endif
ifneq ($(SANITIZE),)
# Instrumented code makes gcc warn of what is not there.
our_cflags += -Wno-error -Wno-array-bounds
our_cflags += -fsanitize=$(SANITIZE) -fno-sanitize-recover=all -fno-omit-frame-pointer
our_ldflags += -fsanitize=$(SANITIZE)
endif
ifneq ($(COVERAGE),)
our_cflags += -O0 --coverage
our_ldflags += --coverage
endif

# PROFILE=make builds programs that record a profile. PROFILE=use, in the same directory, optimizes them with it.
# Both need GCC, and change nothing with clang.
ifneq ($(and $(PROFILE),$(if $(is_clang),,gcc)),)
profile_flags := $(if $(filter make,$(PROFILE)),-fprofile-generate,-fprofile-use -fprofile-correction -flto=auto)
our_cflags += -w -fPIE -fprofile-partial-training $(profile_flags)
our_ldflags += -w $(profile_flags)
# Only the compiler's own plugin can index its objects for link-time optimization.
ar_flags := --plugin $(dir $(shell $(CC) -print-prog-name=lto-wrapper))liblto_plugin.so
endif

compile = $(CC) $(our_cppflags) $(CPPFLAGS) $(our_cflags) $(hardening) $(CFLAGS) $(test_cflags) -MMD -MP -c -o $@ $<
compile_planted = $(CC) -DDRMQ_PLANTED_BUGS $(our_cppflags) $(CPPFLAGS) $(our_cflags) $(hardening) $(CFLAGS) $(test_cflags) -MMD -MP -c -o $@ $<
link = $(CC) -pie $(our_ldflags) $(test_ldflags) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(libs) $(PKG_LIBS_$(@F)) $(CFLAGS) $(LDFLAGS)

# Unit tests spend their time in the product's code, so optimizing them costs more time than it saves.
UNIT_CFLAGS ?= $(if $(COVERAGE),,-Og)
$(B)/obj/tests/%.o $(B)/planted/obj/tests/%.o: private test_cflags = -U_FORTIFY_SOURCE $(if $(filter tests/unit/%,$<),$(UNIT_CFLAGS))
# mold links the hundreds of test programs several times as fast. The compiler is asked once, at the first link.
fast_linker = $(eval fast_linker := $(shell $(CC) -fuse-ld=mold -Wl,--version >/dev/null 2>&1 && echo -fuse-ld=mold))$(fast_linker)
$(B)/tests/%: private test_ldflags = $(fast_linker)

# With V=1 the commands themselves are shown, else a line for each file made.
say = $(if $(V),,@printf '  %-8s %s\n' $(1) $@;)
quiet := $(if $(V),,@)

# ---- Sources ----

proto_src := $(wildcard lib/proto/drmq.proto)
proto_obj := $(proto_src:lib/proto/%.proto=$(B)/obj/gen/proto/%.pb-c.o)
proto_header := $(proto_src:lib/proto/%.proto=$(B)/gen/proto/%.pb-c.h)

# The C files of these folders, at any depth.
c_files = $(sort $(shell find $(wildcard $(1)) /dev/null -name node_modules -prune -o -name '*.c' -print))
objects = $(patsubst %.c,$(B)/obj/%.o,$(1))

lib_obj := $(call objects,$(call c_files,lib)) $(proto_obj)
# The daemon's configuration is tested and fuzzed as the core is.
api_obj := $(call objects,$(call c_files,lib/api))
core_obj := $(call objects,$(call c_files,drmqd/core drmqd/config*.c))
test_obj := $(call objects,$(filter-out tests/sim/main.c,$(call c_files,tests/lib tests/sim)))

private_lib := $(B)/lib/libdrmq-private.a
core_lib := $(B)/lib/libdrmq-core.a
test_lib := $(B)/lib/libdrmq-test.a
shared_lib := $(B)/lib/libdrmq.so $(if $(SANITIZE)$(COVERAGE),,$(B)/lib/libdrmq.a)

# The simulator, and a daemon for the crash tests, can switch on the planted bugs of base/bug.h.
P := $(B)/planted
planted_lib := $(P)/libdrmq-planted.a
# Only the files that mention a planted bug are compiled a second time.
plain_obj := $(filter-out $(proto_obj),$(lib_obj) $(core_obj) $(test_obj))
bug_src := $(shell grep -lwE 'BUG|DRMQ_PLANTED_BUGS|bug_planted' $(plain_obj:$(B)/obj/%.o=%.c))
planted_obj := $(bug_src:%.c=$(P)/obj/%.o) $(filter-out $(call objects,$(bug_src)),$(plain_obj)) $(proto_obj)
planted_daemon := $(if $(wildcard drmqd/main.c),$(P)/bin/drmqd)

tools := $(patsubst %/main.c,%,$(wildcard drmq*/main.c))
programs := $(addprefix $(B)/bin/,$(tools) $(if $(wildcard tests/sim/main.c),drmq-sim))

# The completion scripts ask the tool itself; see lib/cli/complete.h.
C := $(B)/completions
completions := $(tools:%=$(C)/bash/%) $(tools:%=$(C)/zsh/_%) $(tools:%=$(C)/fish/%.fish)

pages := $(patsubst man/drmq-protocol.7,$(B)/man/drmq-protocol.7,$(wildcard man/*.[1-8]))

unit_tests := $(patsubst %.c,$(B)/%,$(sort $(wildcard tests/unit/*/test-*.c)))
fuzz_sources := $(sort $(wildcard tests/fuzz/fuzz-*.c))
fuzz_name = $(1:tests/fuzz/fuzz-%.c=%)
fuzz_names := $(call fuzz_name,$(fuzz_sources))
replays := $(addprefix $(B)/tests/fuzz/replay-,$(fuzz_names))
sim_suites := $(sort $(wildcard tests/sim/*.bats))
crash_suites := $(sort $(wildcard tests/crash/*.bats))
tool_suites := $(sort $(wildcard tests/tools/*/*.bats))
manager := $(B)/tests/manager/manager
benches := $(patsubst tests/bench/%.c,$(B)/bench/%,$(sort $(wildcard tests/bench/*.c)))

# PGO=yes installs a daemon that is built with a profile and link-time optimization. With clang it installs the plain one.
ifneq ($(filter-out yes no,$(PGO)),)
$(error PGO must be yes or no)
endif
optimized_daemon := $(B)/optimized/drmqd
daemon := $(if $(and $(filter yes,$(PGO)),$(if $(is_clang),,gcc)),$(optimized_daemon),$(B)/bin/drmqd)
installed_tools := $(daemon) $(addprefix $(B)/bin/,$(filter-out drmqd,$(tools)))

# ---- Goals ----

.PHONY: all product manual help clean
.DELETE_ON_ERROR:
.SECONDARY:

all: product $(programs) $(private_lib) $(core_lib)

# Everything that is installed, which excludes the simulator.
product: $(installed_tools) $(shared_lib) $(completions) $(pages)
	$(if $(and $(filter yes,$(PGO)),$(is_clang)),@echo 'The daemon was built without a profile$(comma) because that needs GCC.')

.PHONY: deps-manual
deps-manual:
	@make/deps.sh manual
	@make/venv.sh build/venv/manual --no-deps -r make/manual-requirements.txt
manual: $(pages) deps-manual
	$(quiet)build/venv/manual/bin/python make/manual.py $(B)/manual $(pages)

help:
	@echo 'make                      everything, to build/bin and build/lib'
	@echo 'make dashboard            install what the dashboard needs, and build it; DASHBOARD=debian, npm or no'
	@echo 'make manual               the guides, examples and man pages as a searchable offline site, to build/manual'
	@echo 'make library-reference    regenerate docs/reference from the Python and Node packages'
	@echo 'make run, make stop       install what is missing, build, start a node and a gateway, pipe a file through; stop both'
	@echo 'make run NODES=3          three nodes, whose leader is killed under load; a minute, nothing stays'
	@echo 'make check                install what is missing, run the tier "check" of tests/tiers:'
	@echo '                          check-unit, check-raft, check-sim, check-tools and check-runner run one kind, with its sweeps'
	@echo 'make check-sweeps         the longer tests of those kinds, such as those of every fault, stored format or option'
	@echo 'make check-storage        retention, purging and cleaning, against the real daemon'
	@echo 'make check-cold           cold storage, against a directory, MinIO and SeaweedFS; COLD_STORES=file selects'
	@echo 'make check-cluster        racks, replication, balancing and joining, against real nodes'
	@echo 'make check-mirror         drmq-mirror between DRMQ clusters, and with the latest release'
	@echo 'make check-security       TLS, logins and permissions, against real nodes and clients'
	@echo 'make check-crash          kill -9, power cuts, full disks, against the real daemon'
	@echo 'make check-gateway        the HTTP API and the dashboard against real nodes, and the manual; uses Chromium'
	@echo 'make check-kafka          real Kafka clients against real nodes'
	@echo 'make check-sqs            real SQS clients against real nodes, and schemathesis'
	@echo 'make clients              the Python and Node packages, to build/clients; check-clients tests and lints them'
	@echo 'make check-matrix         every kind of message, in and out by every way'
	@echo 'make check-model          random operations on jobs by every interface, against a model; MODEL=DURATION:SEED'
	@echo 'make check-bystanders     running applications through splits, restarts, kills and other events; SEEDS= selects'
	@echo 'make check-reference      the same requests to Apache Kafka and to DRMQ, compared'
	@echo 'make check-interop        Kafka tools, clients, Streams, Connect, MirrorMaker, Flink and check-reference;'
	@echo '                          needs Go 1.27 and Java 25; lint-interop only compiles and vets its Java and Go programs'
	@echo 'make check-upgrade        the stored data of every release, and the programs and a cluster of the latest one, against this build'
	@echo 'make check-systemd        the packages and units under a real systemd, in a container; needs root;'
	@echo '                          DRMQ_INSTALL=make tests the current build instead of the packages'
	@echo 'make check-containers     the image under runc, the compose file and the Kubernetes manifests; needs root and'
	@echo '                          micromamba; DRMQ_PREBUILT=1 puts the current build into the image'
	@echo 'make check-package        lintian, make uninstall, the portable archive, and builds from the tarball and from a git clone;'
	@echo '                          needs micromamba'
	@echo 'make check-ports          make run on Debian 13, clang 22 with -Werror, and arm64 under QEMU; needs root and micromamba'
	@echo 'make check-optimized      the packages with their profile-guided daemon, which CI does not build'
	@echo 'make check-seeds          the simulator on its first SIM_SEEDS=$(SIM_SEEDS) seeds'
	@echo 'make check-release        all suites, with long volumes or sanitizers; repeats only what has changed; STEPS= selects'
	@echo 'make check-threads        the I/O threads under ThreadSanitizer; check-threads-library: libdrmq in several threads'
	@echo 'make check-valgrind       the unit tests under valgrind'
	@echo 'make soak                 new seeds and fuzzing for SOAK=2h, and the deep analyzer; keeps its findings in build/soak; STEPS= selects'
	@echo 'make soak-real            an hour (SOAK_SECONDS=) of mixed load on three nodes; memory, descriptors and disk must level off'
	@echo 'make fuzz                 each fuzz target (FUZZ_TARGETS=) for FUZZ_SECONDS=$(FUZZ_SECONDS), or FUZZ_RUNS= executions (recovery: a thousandth),'
	@echo '                          with clang; FUZZ_SANITIZE=none is for volume'
	@echo 'make COVERAGE=1 coverage  all tests, then what they reach of each file'
	@echo 'make lint, make format    rules of the house; formatting applied'
	@echo 'make bench                what tests/bench holds, to build/bench'
	@echo 'make bench-jobs           the features of the job queue'
	@echo 'make bench-peers          DRMQ against other brokers and job libraries; needs micromamba;'
	@echo '                          ROWS= and BENCH_FLAGS= are described in tests/bench/README.md'
	@echo 'make bench-publish        measure the published figures, and generate their tables; ONLY= selects commands'
	@echo 'make deb                  install missing build tools, then build the Debian packages in build/deb'
	@echo 'make dist                 the source tarball, build/drmq-$(VERSION).tar.gz'
	@echo 'make portable             archives, wheels and an npm package that need no compiler, to build/portable; ARCHS=$(ARCHS)'
	@echo 'make release-files        all files of a release and their checksums, to build/release-files; the commit must'
	@echo '                          have passed check-release, unless UNCHECKED=yes'
	@echo 'make install              DESTDIR= PREFIX=$(PREFIX); with GCC, PGO=yes optimizes the daemon with a profile'
	@echo 'make uninstall            remove the installed files (same variables); data and configuration stay'
	@echo 'CC= names GCC 16 or clang 22; the default is the first of cc, gcc-16 and clang-22 that is new enough'
	@echo 'V=1 shows commands; DEVELOPER=1 adds -Werror; SANITIZE=address,undefined and COVERAGE=1 build below build/'

clean:
	rm -rf build

# What pkg-config says, asked once. Where a library is missing, the goals that promise to install it do; the others name it.
installing_goals := check check-mirror check-gateway check-kafka check-sqs check-clients check-matrix check-model check-bystanders check-reference check-interop lint-interop check-unit check-raft check-sim check-tools check-crash check-cold check-storage check-cluster check-security check-upgrade check-systemd check-containers check-seeds check-new-seeds check-runner check-volumes check-threads check-valgrind coverage fuzz lint soak soak-real soaker
ifneq ($(filter-out clean help manual library-reference format clients dashboard dashboard-files build/web/% run stop deb dist uninstall check-release check-package check-optimized check-ports check-ports-% portable portable-% build/glibc/% release-files install-monitoring install-systemd deps-%,$(or $(MAKECMDGOALS),all)),)
include $(B)/packages.mk
endif

# An old compiler stops a goal before it installs or compiles anything.
.PHONY: compiler
compiler:
	@make/compiler.sh $(CC)
run deb portable-common release-files check-release soak deps-check: | compiler

$(B)/packages.mk: Makefile make/deps.sh | compiler
	@mkdir -p $(@D)
	$(quiet)PKG_CONFIG='$(PKG_CONFIG)' make/deps.sh $(if $(filter $(installing_goals),$(MAKECMDGOALS)),,--only-check) build
	$(quiet)$(PKG_CONFIG) --print-errors --exists $(LIBRARIES) $(foreach t,$(tools),$(LIBRARIES_$(t)))
	$(quiet){ echo "PKG_CFLAGS := $$($(PKG_CONFIG) --cflags $(LIBRARIES))" && \
	  echo "PKG_LIBS := $$($(PKG_CONFIG) --libs $(LIBRARIES))" && \
	  echo "PKG_LIBS_drmq-gateway := $$($(PKG_CONFIG) --libs $(LIBRARIES_drmq-gateway)) -lwslay" && \
	  echo "PKG_LIBS_drmqd := $$($(PKG_CONFIG) --libs $(LIBRARIES_drmqd))" && \
	  echo "PKG_LIBS_drmqctl := $$($(PKG_CONFIG) --libs $(LIBRARIES_drmqctl))"; } > $@

# Anything built depends on the flags it was built with.
flags_now = $(CC) $(our_cppflags) $(CPPFLAGS) $(our_cflags) $(hardening) $(CFLAGS) $(our_ldflags) $(LDFLAGS) $(libs)
$(B)/flags: FORCE | compiler
	@mkdir -p $(@D)
	@printf '%s\n' '$(subst ','\'',$(flags_now))' | cmp -s - $@ || printf '%s\n' '$(subst ','\'',$(flags_now))' > $@

.PHONY: FORCE deps-check deps-more
FORCE:

deps-check:
	@make/deps.sh build check
deps-more:
	@make/deps.sh build check more

# ---- Rules ----

$(B)/gen/proto/%.pb-c.c $(B)/gen/proto/%.pb-c.h &: lib/proto/%.proto
	@mkdir -p $(B)/gen
	$(call say,PROTOC)$(PROTOC_C) --proto_path=lib --c_out=$(B)/gen $<

$(B)/man/drmq-protocol.7: man/messages.awk lib/proto/drmq.proto lib/proto/requests.def man/drmq-protocol.7
	@mkdir -p $(@D)
	$(call say,GEN)awk -f $^ > $@

$(B)/obj/gen/%.o: $(B)/gen/%.c $(B)/flags
	@mkdir -p $(@D)
	$(call say,CC)$(compile)

$(B)/obj/%.o: %.c $(B)/flags | $(proto_header)
	@mkdir -p $(@D)
	$(call say,CC)$(compile)

$(P)/obj/%.o: %.c $(B)/flags | $(proto_header)
	@mkdir -p $(@D)
	$(call say,CC)$(compile_planted)

$(private_lib): $(lib_obj)
$(core_lib): $(core_obj)
$(test_lib): $(test_obj)
$(B)/lib/%.a:
	@mkdir -p $(@D)
	$(call say,AR)rm -f $@ && ar rcs $(ar_flags) $@ $^

# The public functions, and of the rest what they need.
$(B)/lib/libdrmq.so.0: $(api_obj) $(private_lib) lib/libdrmq.sym
	$(call say,LINK)mkdir -p $(@D) && $(CC) -shared $(our_ldflags) -Wl,-z,nodelete -Wl,-soname,$(@F) -Wl,--version-script,lib/libdrmq.sym \
	  -o $@ $(api_obj) $(private_lib) $(libs) $(CFLAGS) $(LDFLAGS)

# The same as one object, whose other names nobody sees.
$(B)/lib/libdrmq.a: $(api_obj) $(private_lib)
	$(call say,AR)$(CC) -r -nostdlib -o $(@:.a=.o) $(api_obj) $(private_lib) && \
	  $(OBJCOPY) --localize-hidden $(@:.a=.o) && rm -f $@ && ar rcs $@ $(@:.a=.o)

$(B)/lib/libdrmq.so: $(B)/lib/libdrmq.so.0
	$(quiet)ln -sf $(<F) $@

# A tool is made of all sources of its folder and subfolders; the daemon and the simulator link the broker core too.
define tool
$(B)/bin/$(1): $(call objects,$(filter-out drmqd/core/%,$(call c_files,$(1)))) $(if $(filter drmqd,$(1)),$(core_lib)) $(private_lib)
	@mkdir -p $$(@D)
	$$(call say,LINK)$$(link)
endef
$(foreach t,$(tools),$(eval $(call tool,$(t))))
$(addprefix $(B)/bin/,$(tools)): $(if $(CRASH_LOG)$(SANITIZE),$(B)/obj/tests/runner/crash-log.o)

# A profile fits only the code that recorded it, so any change to the plain daemon starts the whole process again.
# A daemon that was only linked again does not.
profiled := $(B)/optimized/work
$(B)/optimized/plain: $(B)/bin/drmqd
	$(quiet)mkdir -p $(@D) && { cmp -s $< $@ || cp $< $@; }
$(optimized_daemon): $(B)/optimized/plain debian/train.sh | $(B)/bin/drmq-bench
	$(quiet)rm -rf $(profiled)
	$(quiet)$(MAKE) --no-print-directory B=$(profiled) PROFILE=make $(profiled)/bin/drmqd
	$(call say,TRAIN)debian/train.sh $(profiled)/bin/drmqd $(B)/bin
	$(quiet)test -s $(profiled)/obj/drmqd/main.gcda || { echo 'The daemon wrote no profile. Build it with PGO=no.' >&2; exit 1; }
	$(quiet)$(MAKE) --no-print-directory B=$(profiled) PROFILE=use $(profiled)/bin/drmqd
	$(quiet)cp $(profiled)/bin/drmqd $@

# ccache does not notice a change in a file that #embed reads.
$(B)/obj/drmq-gateway/api/openapi.o: private export CCACHE_DISABLE := 1

write_completion = $(quiet)mkdir -p $(@D) && sed 's/@TOOL@/$*/g' $< > $@
$(C)/bash/%: lib/cli/completion/tool.bash
	$(write_completion)
$(C)/fish/%.fish: lib/cli/completion/tool.fish
	$(write_completion)
$(C)/zsh/_%: lib/cli/completion/tool.zsh
	$(write_completion)

include make/test-programs.mk
include drmq-gateway/web/dashboard.mk
include make/suites.mk make/fuzz.mk make/lint.mk make/install.mk make/release.mk

-include $(shell find $(B)/obj $(P)/obj $(F)/obj -name '*.d' 2>/dev/null)
