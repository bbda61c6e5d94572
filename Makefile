# SPDX-License-Identifier: Apache-2.0
#
# One Makefile for the whole tree, not recursive. `make help` says what can be asked for.
# Sources are found by wildcard: a new file needs no line here, a new folder of lib/ needs one in lib/layers.

VERSION := 0.6.0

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
LIBRARIES_drmq-gateway := libmicrohttpd gnutls
# protoc-c is deprecated. Without it, protoc finds the same generator as its plugin protoc-gen-c.
PROTOC_C ?= $(if $(shell command -v protoc-c),protoc-c,protoc)
PKG_CONFIG ?= pkg-config
OBJCOPY ?= objcopy
CLANG ?= clang
FUZZ_SECONDS ?= 10
SOAK ?= 60s
SOAK_FIRST ?= 1000000
# The commits that later builds stay compatible with.
RELEASES := f0783d1 14f2cf83 f55be4d1 d81e1626
TEST_JOBS ?= $(shell nproc)

our_cppflags = -D_GNU_SOURCE -DDRMQ_VERSION='"$(VERSION)"' -Ilib -I$(B)/gen -I. $(PKG_CFLAGS)
our_warnings := -Wall -Wextra -Wmissing-prototypes -Wstrict-prototypes -Wshadow -Wvla -Wformat=2 -Wundef
our_cflags := -std=gnu17 -O2 -g -fvisibility=hidden -fPIC -pthread $(our_warnings)
our_ldflags := -pthread -Wl,--as-needed
libs = $(PKG_LIBS) -lsnappy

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
ifneq ($(PROFILE),)
profile_flags := $(if $(filter make,$(PROFILE)),-fprofile-generate,-fprofile-use -fprofile-correction -flto=auto)
our_cflags += -w -fPIE -fprofile-partial-training $(profile_flags)
our_ldflags += -w -pie $(profile_flags)
endif

compile = $(CC) $(our_cppflags) $(CPPFLAGS) $(our_cflags) $(CFLAGS) $(test_cflags) -MMD -MP -c -o $@ $<
compile_planted = $(CC) -DDRMQ_PLANTED_BUGS $(our_cppflags) $(CPPFLAGS) $(our_cflags) $(CFLAGS) $(test_cflags) -MMD -MP -c -o $@ $<
link = $(CC) $(our_ldflags) $(test_ldflags) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(libs) $(PKG_LIBS_$(@F)) $(CFLAGS) $(LDFLAGS)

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
fuzz_names := $(patsubst tests/fuzz/fuzz-%.c,%,$(sort $(wildcard tests/fuzz/fuzz-*.c)))
replays := $(addprefix $(B)/tests/fuzz/replay-,$(fuzz_names))
sim_suites := $(sort $(wildcard tests/sim/*.bats))
crash_suites := $(sort $(wildcard tests/crash/*.bats))
tool_suites := $(sort $(wildcard tests/tools/*/*.bats))
manager := $(B)/tests/manager/manager
benches := $(patsubst tests/bench/%.c,$(B)/bench/%,$(sort $(wildcard tests/bench/*.c)))

# PGO=yes installs a daemon that is built with a profile and link-time optimization, which needs GCC.
ifneq ($(filter-out yes no,$(PGO)),)
$(error PGO must be yes or no)
endif
optimized_daemon := $(B)/optimized/drmqd
installed_tools := $(if $(filter yes,$(PGO)),$(optimized_daemon),$(B)/bin/drmqd) $(addprefix $(B)/bin/,$(filter-out drmqd,$(tools)))

# ---- Goals ----

.PHONY: all product help clean
.DELETE_ON_ERROR:
.SECONDARY:

all: product $(programs) $(private_lib) $(core_lib)

# Everything that is installed, which excludes the simulator.
product: $(installed_tools) $(shared_lib) $(completions) $(pages)

help:
	@echo 'make                      everything, to build/bin and build/lib'
	@echo 'make dashboard            install what the dashboard needs, and build it; DASHBOARD=debian, npm or no'
	@echo 'make run, make stop       install what is missing, build, start a node and a gateway, pipe a file through; stop both'
	@echo 'make run NODES=3          three nodes, whose leader is killed under load; a minute, nothing stays'
	@echo 'make check                install what is missing, run all tests but the slow ones:'
	@echo '                          check-unit, check-raft, check-sim, check-tools each on their own'
	@echo 'make check-storage        retention, purging and cleaning, against the real daemon'
	@echo 'make check-cold           cold storage, against a directory, MinIO and SeaweedFS; COLD_STORES=file selects'
	@echo 'make check-cluster        racks, replication, balancing and joining, against real nodes'
	@echo 'make check-mirror         drmq-mirror between DRMQ clusters, and with each release'
	@echo 'make check-security       TLS, logins and permissions, against real nodes and clients'
	@echo 'make check-crash          kill -9, power cuts, full disks, against the real daemon'
	@echo 'make check-gateway        the HTTP API, and the dashboard in Chromium, against real nodes'
	@echo 'make check-kafka          real Kafka clients against real nodes'
	@echo 'make check-sqs            real SQS clients against real nodes, and schemathesis'
	@echo 'make clients              the Python and Node packages, to build/clients; check-clients tests and lints them'
	@echo 'make check-matrix         every kind of message, in and out by every way'
	@echo 'make check-reference      the same requests to Apache Kafka and to DRMQ, compared'
	@echo 'make check-interop        Kafka tools, clients, Streams, Connect, MirrorMaker and Flink; needs Go 1.26;'
	@echo '                          lint-interop only compiles and vets its Java and Go programs'
	@echo 'make check-upgrade        data, tools and a cluster of each release against this build'
	@echo 'make check-systemd        the packages and units under a real systemd, in a container; needs root;'
	@echo '                          DRMQ_INSTALL=make tests the current build instead of the packages'
	@echo 'make check-containers     the image under runc, the compose file and the Kubernetes manifests; needs root and'
	@echo '                          micromamba; DRMQ_PREBUILT=1 puts the current build into the image'
	@echo 'make check-package        lintian, make uninstall, and builds from the tarball and from a git clone'
	@echo 'make check-optimized      the packages with their profile-guided daemon, which CI does not build'
	@echo 'make check-long           the crash tests, the simulator, the sanitizers and the fuzzers at full volume'
	@echo 'make check-threads        the I/O threads under ThreadSanitizer; check-threads-library: libdrmq in several threads'
	@echo 'make check-valgrind       the unit tests under valgrind'
	@echo 'make soak                 the simulator on further seeds, for SOAK=$(SOAK) from SOAK_FIRST=$(SOAK_FIRST) on (SIM_FLAGS=)'
	@echo 'make soak-real            an hour (SOAK_SECONDS=) of mixed load on three nodes; memory, descriptors and disk must level off'
	@echo 'make fuzz                 each fuzz target (FUZZ_TARGETS=) for FUZZ_SECONDS=$(FUZZ_SECONDS), or FUZZ_RUNS= executions (recovery: a thousandth),'
	@echo '                          with clang; FUZZ_SANITIZE=none is for volume'
	@echo 'make COVERAGE=1 coverage  all tests, then what they reach of each file'
	@echo 'make lint, make format    rules of the house; formatting applied'
	@echo 'make bench                what tests/bench holds, to build/bench'
	@echo 'make bench-jobs           the job queue, also against BullMQ; installs Redis'
	@echo 'make bench-peers          DRMQ against Kafka, Redis, RabbitMQ, NATS and beanstalkd; needs micromamba;'
	@echo '                          ROWS= and BENCH_FLAGS= are described in tests/bench/README.md'
	@echo 'make deb                  install missing build tools, then build the Debian packages in build/deb'
	@echo 'make dist                 the source tarball, build/drmq-$(VERSION).tar.gz'
	@echo 'make install              DESTDIR= PREFIX=$(PREFIX); PGO=yes optimizes the daemon with a profile'
	@echo 'make uninstall            remove the installed files (same variables); data and configuration stay'
	@echo 'V=1 shows commands; DEVELOPER=1 adds -Werror; SANITIZE=address,undefined and COVERAGE=1 build below build/'

clean:
	rm -rf build

# What pkg-config says, asked once. Where a library is missing, the goals that promise to install it do; the others name it.
installing_goals := check check-mirror check-gateway check-kafka check-sqs check-clients check-matrix check-reference check-interop lint-interop check-unit check-raft check-sim check-tools check-crash check-cold check-storage check-cluster check-security check-upgrade check-systemd check-containers check-long check-threads check-valgrind coverage fuzz lint soak soak-real soaker
ifneq ($(filter-out clean help format clients dashboard dashboard-files build/web/% run stop deb dist uninstall check-package check-optimized install-monitoring install-systemd deps-%,$(or $(MAKECMDGOALS),all)),)
include $(B)/packages.mk
endif

$(B)/packages.mk: Makefile tests/lib/deps.sh
	@mkdir -p $(@D)
	$(quiet)tests/lib/deps.sh $(if $(filter $(installing_goals),$(MAKECMDGOALS)),,--only-check) build
	$(quiet){ echo "PKG_CFLAGS := $$($(PKG_CONFIG) --cflags $(LIBRARIES))" && \
	  echo "PKG_LIBS := $$($(PKG_CONFIG) --libs $(LIBRARIES))" && \
	  echo "PKG_LIBS_drmq-gateway := $$($(PKG_CONFIG) --libs $(LIBRARIES_drmq-gateway)) -lwslay" && \
	  echo "PKG_LIBS_drmqctl := $$($(PKG_CONFIG) --libs $(LIBRARIES_drmqctl))"; } > $@

# Anything built depends on the flags it was built with.
flags_now = $(CC) $(our_cppflags) $(CPPFLAGS) $(our_cflags) $(CFLAGS) $(our_ldflags) $(LDFLAGS) $(libs)
$(B)/flags: FORCE
	@mkdir -p $(@D)
	@printf '%s\n' '$(subst ','\'',$(flags_now))' | cmp -s - $@ || printf '%s\n' '$(subst ','\'',$(flags_now))' > $@

.PHONY: FORCE deps-check deps-more
FORCE:

deps-check:
	@tests/lib/deps.sh build check
deps-more:
	@tests/lib/deps.sh build check more

# ---- Rules ----

$(B)/gen/proto/%.pb-c.c $(B)/gen/proto/%.pb-c.h &: lib/proto/%.proto
	@mkdir -p $(B)/gen
	$(call say,PROTOC)$(PROTOC_C) --proto_path=lib --c_out=$(B)/gen $<

$(B)/man/drmq-protocol.7: man/messages.awk lib/proto/drmq.proto man/drmq-protocol.7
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
	$(call say,AR)rm -f $@ && ar rcs $@ $^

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
$(addprefix $(B)/bin/,$(tools)): $(if $(CRASH_LOG),$(B)/obj/tests/runner/crash-log.o)

# A profile fits only the code that recorded it, so any change to the plain daemon starts the whole process again.
profiled := $(B)/optimized/work
$(optimized_daemon): $(B)/bin/drmqd debian/train.sh | $(B)/bin/drmq-bench
	$(quiet)rm -rf $(profiled)
	$(quiet)$(MAKE) --no-print-directory B=$(profiled) PROFILE=make $(profiled)/bin/drmqd
	$(call say,TRAIN)debian/train.sh $(profiled)/bin/drmqd $(B)/bin
	$(quiet)test -s $(profiled)/obj/drmqd/main.gcda || { echo 'The daemon wrote no profile. PGO=yes needs GCC.' >&2; exit 1; }
	$(quiet)$(MAKE) --no-print-directory B=$(profiled) PROFILE=use $(profiled)/bin/drmqd
	$(quiet)cp $(profiled)/bin/drmqd $@

# The gateway embeds the parts of its OpenAPI document. A newer directory alone must not recompile it.
$(B)/obj/drmq-gateway/api/openapi.o: $(B)/gen/gateway-openapi.inc
$(B)/gen/gateway-openapi.inc: $(sort $(wildcard drmq-gateway/openapi/*.json)) drmq-gateway/openapi/.
	@mkdir -p $(@D)
	$(call say,GEN)cat $(filter %.json,$^) | od -A n -v -t u1 | sed 's/[0-9][0-9]*/&,/g' > $@.new
	$(quiet)if cmp -s $@.new $@; then rm $@.new; else mv $@.new $@; fi

write_completion = $(quiet)mkdir -p $(@D) && sed 's/@TOOL@/$*/g' $< > $@
$(C)/bash/%: lib/cli/completion/tool.bash
	$(write_completion)
$(C)/fish/%.fish: lib/cli/completion/tool.fish
	$(write_completion)
$(C)/zsh/_%: lib/cli/completion/tool.zsh
	$(write_completion)

$(planted_lib): $(planted_obj)
	$(call say,AR)rm -f $@ && ar rcs $@ $^

$(B)/bin/drmq-sim: $(P)/obj/tests/sim/main.o $(planted_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(P)/bin/drmqd: $(patsubst %.c,$(P)/obj/%.o,$(sort $(wildcard drmqd/*.c))) $(planted_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(B)/tests/unit/%: $(B)/obj/tests/unit/%.o $(test_lib) $(core_lib) $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

# With the bugs that it must find.
$(B)/tests/unit/raft/test-raft-random $(B)/tests/unit/log/test-commit-journal $(B)/tests/unit/cluster/test-split \
		$(B)/tests/unit/state/test-group-limits: $(B)/%: $(B)/obj/%.o $(planted_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

# A part of a tool, whose nodes the test makes up.
$(B)/tests/unit/tools/test-gather: $(B)/obj/drmqctl/gather.o $(B)/obj/drmqctl/members.o
$(B)/tests/unit/tools/test-bench: $(call objects,drmq-bench/audit.c drmq-bench/samples.c)
$(B)/tests/unit/tools/test-subscription: $(B)/obj/drmq-recv/subscription.o
$(B)/tests/unit/tools/test-live $(B)/tests/fuzz/replay-live-meter: $(B)/obj/drmq-gateway/live/live-meter.o
$(B)/tests/unit/tools/test-pool: $(call objects,drmq-gateway/server/pool.c drmq-gateway/backend/credential.c)
$(B)/tests/fuzz/replay-cursor: $(B)/obj/drmq-gateway/api/cursor.o
$(B)/tests/unit/tools/test-lease-token $(B)/tests/fuzz/replay-lease-token: $(B)/obj/drmq-gateway/api/lease-token.o
$(B)/tests/fuzz/replay-lease-token: $(B)/obj/drmq-gateway/steps/format.o
$(B)/tests/fuzz/replay-signature: $(B)/obj/drmq-gateway/backend/signature.o
$(B)/tests/fuzz/replay-sqs-query: $(B)/obj/drmq-gateway/sqs/query.o $(B)/obj/drmq-gateway/sqs/request.o
$(B)/tests/fuzz/replay-sqs-attributes: $(B)/obj/drmq-gateway/sqs/attributes.o $(B)/obj/drmq-gateway/sqs/request.o
$(B)/tests/unit/tools/test-live $(B)/tests/unit/tools/test-credential $(B)/tests/fuzz/replay-credential: $(B)/obj/drmq-gateway/backend/credential.o
$(B)/tests/unit/tools/test-sqs-message $(B)/tests/fuzz/replay-sqs-request: $(call objects,drmq-gateway/sqs/request.c drmq-gateway/sqs/message.c)
$(B)/tests/unit/tools/test-live: $(call objects,$(addprefix drmq-gateway/live/live-,health.c merge.c probe.c))
$(B)/tests/fuzz/replay-mirror-file: $(B)/obj/drmq-mirror/config.o
$(B)/tests/unit/tools/test-worker-file $(B)/tests/fuzz/replay-worker-file: $(B)/obj/drmq-recv/worker-file.o
mirror_parsers := $(patsubst %,obj/drmq-mirror/kafka/%.o,properties records settings wire)
$(B)/tests/unit/tools/test-mirror-kafka $(addprefix $(B)/tests/fuzz/replay-mirror-,properties response): $(mirror_parsers:%=$(B)/%)

$(manager): $(B)/obj/tests/manager/main.o $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(B)/tests/fuzz/replay-%: $(B)/obj/tests/fuzz/fuzz-%.o $(B)/obj/tests/fuzz/driver/replay-main.o $(test_lib) $(core_lib) $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(B)/bench/%: $(B)/obj/tests/bench/%.o $(test_lib) $(core_lib) $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

# drmq-bench's load generator, with the protocols of other brokers.
$(B)/bench/bench-peer: $(call objects,$(sort $(wildcard tests/bench/peers/*.c)) $(addprefix drmq-bench/,load.c plan.c report.c samples.c))

build/bullmq/installed: $(addprefix tests/bench/bullmq/,package.json package-lock.json .npmrc rate.mjs)
	@tests/lib/deps.sh bullmq
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent && touch $(@F)

.PHONY: bench bench-jobs bench-peers
bench-jobs: $(addprefix $(B)/bin/,$(tools))
	$(quiet)tests/bench/jobs.sh $(BENCH_FLAGS) $(PARTS)
bench-peers: $(addprefix $(B)/bin/,$(tools)) $(B)/bench/bench-peer
	$(quiet)tests/bench/peers.sh $(BENCH_FLAGS) $(ROWS)
bench: all $(benches)

include drmq-gateway/web/dashboard.mk

# ---- Tests: programs and bats suites alike speak TAP; one runner prints the totals ----

.PHONY: check check-unit check-raft check-sim check-tools check-crash check-valgrind tests

tests: all $(unit_tests) $(replays) $(planted_daemon) $(manager)

# Suites find what to test in $DRMQ_BUILD, and the tools on the PATH.
test_environment = DRMQ_BUILD='$(abspath $(B))' PATH='$(abspath $(B))/bin':"$$PATH"
# What watches every access takes several times as long.
test_environment += $(if $(SANITIZE),DRMQ_TEST_TIMEOUT=300)
# Takes the tests and their environment; see tests/runner/README.md.
run_tests = $(quiet)tests/runner/run.py --jobs $(TEST_JOBS) $(extra_jobs) $(TEST_FLAGS) $(test_environment) $(2) $(or $(TESTS),$(1))
lint check-interop: export DRMQ_FILE_TIMEOUT ?= 3600
check-long check-valgrind coverage: export DRMQ_FILE_TIMEOUT ?= 14400
fuzz: export DRMQ_FILE_TIMEOUT ?= $(if $(FUZZ_RUNS),86400,$(shell echo $$(($(FUZZ_SECONDS) + 900))))

# Builds a goal on all cores, unless the caller has chosen a number of jobs.
parallel_goals := $(addprefix parallel-,all tests unit-programs)
.PHONY: $(parallel_goals)
$(parallel_goals): parallel-%:
	$(quiet)$(if $(filter -j%,$(MAKEFLAGS)),:,$(MAKE) --no-print-directory -j$$(nproc) $* DASHBOARD=no </dev/null)

# These programs sweep through faults, and take the longest. SWEEPS=no leaves them out of check-unit.
sweeps := %/replay-index $(addprefix %/test-,accept-loss balancer birth broker-limits broker-retention broker-snapshot \
  client-roster cluster-space fd-cache group install node-removal rot sectors shard-group shard-install shard-log \
  shard-replicas ship tokens truncate verify)
unit_programs := $(if $(filter no,$(SWEEPS)),,$(filter $(sweeps),$(unit_tests) $(replays))) \
  $(filter-out $(sweeps),$(unit_tests) $(replays))

# The longest suites start first, so that no core is idle at the end. More jobs fill the time in which they wait.
check: TEST_JOBS = $(shell echo $$(($$(nproc) + 1)))
check: extra_jobs = $(if $(filter file,$(origin TEST_JOBS)),--extra-jobs $$(nproc))
check: deps-check parallel-tests tests
	$(call run_tests,$(sim_suites) $(tool_suites) $(wildcard tests/runner/*.bats tests/soak/*.bats) $(unit_programs))
.PHONY: unit-programs
unit-programs: $(unit_programs)
check-unit: deps-check parallel-unit-programs unit-programs
	$(call run_tests,$(unit_programs))
check-raft: deps-check $(filter $(B)/tests/unit/raft/%,$(unit_tests))
	$(call run_tests,$(filter $(B)/tests/unit/raft/%,$(unit_tests)))
check-sim: deps-check parallel-all all
	$(call run_tests,$(sim_suites))
check-tools: deps-check parallel-all all $(manager)
	$(call run_tests,$(tool_suites))
# The simulator on seeds of its own, for as long as it is told; a seed that fails is printed, and replays. That it is
# built twice, the second time for what it was seen to do, takes a minute or two once, and a fifth off each run.
soaker := build/profile/bin/drmq-sim
.PHONY: soak soaker
soak: deps-check soaker
	$(quiet)$(soaker) $(SIM_FLAGS) --first $(SOAK_FIRST) --for $(SOAK)
soaker:
	$(quiet)[ -e build/profile/is-seen ] || { $(MAKE) --no-print-directory PROFILE=make $(soaker) && \
	  $(soaker) --count 20 --quiet && touch build/profile/is-seen; }
	$(quiet)$(MAKE) --no-print-directory PROFILE=use $(soaker)
.PHONY: soak-real
soak-real: deps-kafka product
	$(quiet)tests/soak/real.sh $(SOAK_SECONDS)
check-crash: deps-more all $(planted_daemon) $(manager)
	$(call run_tests,$(crash_suites))

.PHONY: check-gateway
check-gateway: dashboard-checkers product
	$(call run_tests,$(sort $(wildcard tests/gateway/*.bats)))

.PHONY: check-kafka deps-kafka
deps-kafka: deps-check
	@tests/lib/deps.sh kafka
build/kafka-node/installed: $(addprefix tests/kafka/,package.json package-lock.json .npmrc) | deps-kafka
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent && touch $(@F)
check-kafka: deps-kafka all build/kafka-node/installed
	@tests/lib/rsyslog.sh build/rsyslog
	$(call run_tests,$(sort $(wildcard tests/kafka/*.bats)))

.PHONY: check-sqs
check-sqs: product
	@tests/sqs/install.sh
	$(call run_tests,$(sort $(wildcard tests/sqs/*.bats)))

.PHONY: clients check-clients
clients: build/clients/built
build/clients/built: tests/clients/install.sh tests/clients/requirements.txt \
  $(wildcard $(addprefix clients/,python/*.toml python/drmq/*.py node/*.* node/src/* node/test/*))
	$(quiet)tests/clients/install.sh && touch $@
check-clients: deps-check clients $(addprefix $(B)/bin/,$(tools))
	$(call run_tests,$(sort $(wildcard tests/clients/*.bats)))

.PHONY: check-matrix
check-matrix: deps-kafka product
	$(call run_tests,tests/matrix/matrix.py)

.PHONY: check-reference kafka-jars
kafka-jars: deps-kafka
	@tests/lib/deps.sh java
	@tests/lib/fetch-jars.sh tests/reference/kafka.pom.xml build/kafka
check-reference: kafka-jars product
	$(call run_tests,tests/reference/differential.py $(sort $(wildcard tests/reference/*.bats)))

.PHONY: check-interop lint-interop
lint-interop: kafka-jars
	@tests/interop/compile.sh
# Each suite runs several JVMs.
check-interop: TEST_JOBS = 1
check-interop: lint-interop product
	@tests/lib/deps.sh interop
	@tests/interop/install.sh
	$(call run_tests,$(sort $(wildcard tests/interop/*.bats)))

.PHONY: check-storage
check-storage: deps-more all
	$(call run_tests,$(sort $(wildcard tests/storage/*.bats)))

# The suites that load cold.bash run once for each store, and the others once.
COLD_STORES = file minio seaweedfs
cold_suites := $(sort $(wildcard tests/cold/*.bats))
cold_store_suites = $(shell grep -lx 'load cold' $(cold_suites))
cold_services = $(filter-out file,$(COLD_STORES))
.PHONY: check-cold
check-cold: TEST_JOBS = 4
check-cold: deps-check deps-kafka product $(B)/tests/unit/io/test-bucket
	$(if $(cold_services),@bash -c '. tests/cold/stores.bash && store_install $(cold_services)')
	$(foreach store,$(COLD_STORES),$(call run_tests,$(if $(filter $(store),$(firstword $(COLD_STORES))),$(cold_suites),$(cold_store_suites)),DRMQ_TEST_VARIANT=$(store) DRMQ_COLD_STORE=$(store) DRMQ_COLD_STORES='$(COLD_STORES)')$(newline))

define newline


endef

.PHONY: check-cluster
check-cluster: deps-more deps-kafka all $(planted_daemon)
	$(call run_tests,$(sort $(wildcard tests/cluster/*.bats)))

.PHONY: check-mirror
check-mirror: deps-more all release
	$(call run_tests,$(sort $(wildcard tests/mirror/*.bats)),DRMQ_RELEASES='$(abspath $(RELEASES:%=build/release/%))')

.PHONY: check-security
check-security: deps-more deps-kafka all build/kafka-node/installed
	$(call run_tests,$(sort $(wildcard tests/security/*.bats)))

.PHONY: check-upgrade check-long release
release: deps-more
	$(quiet)for r in $(RELEASES); do tests/upgrade/build-release.sh $$r build/release/$$r || exit; done
# SUITE@COMMIT runs a suite against one release: `make check-upgrade TESTS=tests/upgrade/data.bats@14f2cf83`.
# without_COMMIT lists the suites for features that a release lacks.
without_f55be4d1 := level-9 job-libraries setup
without_14f2cf83 := level-8 moves-level-8 $(without_f55be4d1)
without_f0783d1 := features gateway moves-gateway $(without_14f2cf83)
upgrade_suites = $(filter-out $(patsubst %,tests/upgrade/%.bats,first-release $(without_$(1))),$(wildcard tests/upgrade/*.bats))
check-upgrade: deps-kafka all release clients
	$(call run_tests,$(sort tests/upgrade/first-release.bats@f0783d1 $(foreach r,$(RELEASES),$(addsuffix @$(r),$(call upgrade_suites,$(r))))))

# Each suite runs in its own container; see tests/systemd/README.md.
DRMQ_INSTALL ?= deb
from_build := $(filter make,$(DRMQ_INSTALL))
systemd_suites := $(filter-out $(if $(from_build),%/packages.bats %/production.sh),$(sort $(wildcard tests/systemd/*.bats)) tests/systemd/production.sh)
.PHONY: check-systemd deps-systemd
deps-systemd: deps-check
	@tests/lib/deps.sh systemd
check-systemd: deps-systemd $(if $(from_build),product,deb)
	@bash -c '. tests/cold/stores.bash && store_install minio'
	$(call run_tests,$(systemd_suites),DRMQ_INSTALL='$(DRMQ_INSTALL)')

# See "What was tested" in docs/containers.md.
.PHONY: check-containers
check-containers: deps-check product $(if $(DRMQ_PREBUILT),dashboard)
	@tests/lib/deps.sh containers
	@tests/lib/promtool.sh --fetch prometheus >/dev/null
	@tests/containers/fetch-tools.sh build/containers
	$(quiet)$(test_environment) tests/containers/build-image.sh build/containers
	$(quiet)$(test_environment) tests/containers/run.sh $(or $(TESTS),$(sort $(wildcard tests/containers/*.bats)))

# CI runs the same suites with fewer rounds, fewer seeds and shorter fuzzing.
check-long: deps-more all
	$(quiet)DRMQ_LONG=1 $(MAKE) --no-print-directory lint TESTS=tests/lint/check-tidy.sh
	$(quiet)DRMQ_LONG=1 $(MAKE) --no-print-directory check-sim
	$(quiet)DRMQ_LONG=1 $(MAKE) --no-print-directory check-crash
	$(quiet)$(B)/bin/drmq-sim --first 1 --count 430 --jobs $(TEST_JOBS) --twice --counts --every-kind --quiet
	$(quiet)$(MAKE) --no-print-directory check-unit SANITIZE=address,undefined
	$(quiet)$(MAKE) --no-print-directory fuzz FUZZ_SECONDS=60

# ThreadSanitizer needs a build of its own, so the stream tests link only the few objects that they use.
stream_tests := $(addprefix $(B)/tests/streams/,test-stream-threads test-io)
stream_src := $(call c_files,lib/base lib/io lib/loop) tests/lib/test.c
$(B)/tests/streams/test-io: $(call objects,$(patsubst %,tests/sim/world/%.c,disk image net trace world zones))
$(stream_tests): $(B)/tests/streams/%: $(B)/obj/tests/unit/io/%.o $(call objects,$(sort $(stream_src)))
	@mkdir -p $(@D)
	$(call say,LINK)$(link)
.PHONY: check-threads check-threads-library check-streams
check-streams: $(stream_tests)
	$(call run_tests,$(stream_tests),TSAN_OPTIONS='halt_on_error=1 atexit_sleep_ms=0')
check-threads:
	$(quiet)$(MAKE) --no-print-directory SANITIZE=thread CFLAGS='-Og -g1' check-streams
check-threads-library:
	$(quiet)$(MAKE) --no-print-directory SANITIZE=thread build/sanitize-thread/tests/unit/api/test-api-threads
	$(quiet)build/sanitize-thread/tests/unit/api/test-api-threads
# All but the test of the test harness, which starts itself anew to fail and crash on purpose.
check-valgrind: deps-more $(unit_tests)
	$(call run_tests,$(filter-out %/test-test,$(unit_tests)),DRMQ_TEST_TIMEOUT=600 DRMQ_TEST_WRAPPER='valgrind -q --error-exitcode=99 --leak-check=full')

# `make COVERAGE=1 coverage`: all tests, then the part of each file's lines that they ran, least first.
.PHONY: coverage
coverage: check
	$(if $(COVERAGE),,$(error coverage needs COVERAGE=1))
	$(quiet)find $(B)/obj/lib $(B)/obj/drmq* -name '*.gcda' -exec gcov -n -r -s '$(CURDIR)' {} + 2>/dev/null | \
	  awk -F "[':% ]+" '/^File/ { f = $$2 } /^Lines executed/ && f ~ /[.]c$$/ { printf "%7s%% %s\n", $$3, f; f = "" }' | sort -n

# ---- Fuzzing: objects of their own, by clang, with the planted bugs to switch on ----
# FUZZ_SANITIZE=none is for volume: four to ten times as many executions, and what only the address sanitizer sees goes
# unseen. FUZZ_RUNS counts executions of each target instead of seconds.

FUZZ_SANITIZE ?= address
FUZZ_TARGETS ?= $(fuzz_names)
F := build/fuzz$(if $(filter none,$(FUZZ_SANITIZE)),/fast)
fuzz_flags := -DDRMQ_PLANTED_BUGS -gline-tables-only -fno-omit-frame-pointer $(if $(filter none,$(FUZZ_SANITIZE)),,-fsanitize=$(FUZZ_SANITIZE))
fuzz_coverage := $(if $(filter none,$(FUZZ_SANITIZE)),-fsanitize-coverage=inline-8bit-counters$(comma)pc-table,-fsanitize=fuzzer-no-link)
# What a target does not reach does not count: the fuzzer looks through all counters after each execution.
fuzz_coverage += $(if $(filter none,$(FUZZ_SANITIZE)),-ffunction-sections)
fuzz_link := -fsanitize=fuzzer $(if $(filter none,$(FUZZ_SANITIZE)),-Wl$(comma)--gc-sections$(comma)-z$(comma)start-stop-gc)
fuzz_obj := $(patsubst $(B)/obj/%,$(F)/obj/%,$(lib_obj) $(core_obj) $(test_obj)) $(F)/obj/tests/fuzz/driver/plant.o

# What the fuzzer is to find new ways in is the code under test, not the world that is simulated around it.
$(F)/obj/tests/sim/%.o $(F)/obj/tests/lib/%.o: fuzz_coverage := -ffunction-sections
# FUZZ_CFLAGS=-O0 shortens the build. It does not apply to the inner loops.
$(F)/obj/lib/base/%.o $(F)/obj/lib/log/%.o $(F)/obj/tests/sim/world/%.o: override FUZZ_CFLAGS :=

$(F)/obj/gen/%.o: $(B)/gen/%.c $(B)/packages.mk
	@mkdir -p $(@D)
	$(call say,CLANG)$(CLANG) $(our_cppflags) $(our_cflags) $(fuzz_flags) $(fuzz_coverage) $(FUZZ_CFLAGS) -MMD -MP -c -o $@ $<
$(F)/obj/%.o: %.c $(B)/packages.mk | $(proto_header)
	@mkdir -p $(@D)
	$(call say,CLANG)$(CLANG) $(our_cppflags) $(our_cflags) $(fuzz_flags) $(fuzz_coverage) $(FUZZ_CFLAGS) -MMD -MP -c -o $@ $<
$(F)/libdrmq-fuzz.a: $(fuzz_obj)
	$(call say,AR)rm -f $@ && ar rcs $@ $^
$(F)/fuzz-%: $(F)/obj/tests/fuzz/fuzz-%.o $(F)/obj/tests/fuzz/driver/plant.o $(F)/libdrmq-fuzz.a
	$(call say,LINK)$(CLANG) $(our_ldflags) $(fuzz_flags) $(fuzz_link) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(libs)
$(F)/fuzz-credential: $(F)/obj/drmq-gateway/backend/credential.o
$(F)/fuzz-cursor: $(F)/obj/drmq-gateway/api/cursor.o
$(F)/fuzz-lease-token: $(F)/obj/drmq-gateway/api/lease-token.o $(F)/obj/drmq-gateway/steps/format.o
$(F)/fuzz-signature: $(F)/obj/drmq-gateway/backend/signature.o
$(F)/fuzz-sqs-query: $(F)/obj/drmq-gateway/sqs/query.o $(F)/obj/drmq-gateway/sqs/request.o
$(F)/fuzz-sqs-attributes: $(F)/obj/drmq-gateway/sqs/attributes.o $(F)/obj/drmq-gateway/sqs/request.o
$(F)/fuzz-sqs-request: $(F)/obj/drmq-gateway/sqs/request.o $(F)/obj/drmq-gateway/sqs/message.o
$(F)/fuzz-live-meter: $(F)/obj/drmq-gateway/live/live-meter.o
$(F)/fuzz-mirror-file: $(F)/obj/drmq-mirror/config.o
$(F)/fuzz-worker-file: $(F)/obj/drmq-recv/worker-file.o
$(F)/fuzz-mirror-properties $(F)/fuzz-mirror-response: $(mirror_parsers:%=$(F)/%)

.PHONY: fuzz fuzzers
fuzzers: $(addprefix $(F)/fuzz-,$(FUZZ_TARGETS))
fuzz: deps-more fuzzers
	$(call run_tests,$(addprefix $(F)/fuzz-,$(FUZZ_TARGETS)) $(if $(FUZZ_RUNS),,tests/fuzz/planted.sh),FUZZ_FOLDER='$(F)' FUZZ_SECONDS='$(FUZZ_SECONDS)' FUZZ_RUNS='$(FUZZ_RUNS)')

# ---- Lint: each script of tests/lint holds one rule of the house ----

.PHONY: lint format
sources = $(sort $(shell find lib drmq* man/examples tests -name node_modules -prune -o -name '*.[ch]' -print))

lint: dashboard-checkers all
	$(call run_tests,$(sort $(wildcard tests/lint/check-*.sh)),CC='$(CC)' LINT_CFLAGS="$(subst ",\",$(our_cppflags) $(our_cflags))")

format:
	$(quiet)clang-format -i $(sources)

# ---- Install and run ----

.PHONY: install install-monitoring install-built install-systemd uninstall run stop
install: product install-dashboard install-monitoring install-built install-systemd
	$(if $(DESTDIR),,systemd/apply.sh $(SYSUSERSDIR)/drmq.conf $(TMPFILESDIR)/drmq.conf)

units := $(notdir $(wildcard systemd/*.service systemd/*.socket systemd/*.timer))
functions_in_page := sed -n '/^\.Sh NAME/,/^\.Nd/s/^\.Nm \(drmq_[a-z0-9_]*\).*/\1/p'

# What is built, without a look at whether it is: what the tests install.
install-built: $(pages) $(if $(filter install,$(MAKECMDGOALS)),product)
	install -d $(DESTDIR)$(BINDIR) $(DESTDIR)$(LIBDIR)/pkgconfig $(DESTDIR)$(INCLUDEDIR)
	$(if $(tools),install $(installed_tools) $(DESTDIR)$(BINDIR)/)
	install -m 644 $(B)/lib/libdrmq.so.0 $(filter %.a,$(shared_lib)) $(DESTDIR)$(LIBDIR)/
	ln -sf libdrmq.so.0 $(DESTDIR)$(LIBDIR)/libdrmq.so
	install -m 644 lib/drmq.h $(DESTDIR)$(INCLUDEDIR)/
	sed 's|@PREFIX@|$(PREFIX)|; s|@LIBDIR@|$(LIBDIR)|; s|@INCLUDEDIR@|$(INCLUDEDIR)|; s|@VERSION@|$(VERSION)|' \
	  lib/libdrmq.pc.in > $(DESTDIR)$(LIBDIR)/pkgconfig/libdrmq.pc
	install -d $(DESTDIR)$(EXAMPLEDIR)
	install -m 644 $(wildcard man/examples/*) $(DESTDIR)$(EXAMPLEDIR)/
	for page in $(pages); do \
	  install -D -m 644 $$page $(DESTDIR)$(MANDIR)/man$${page##*.}/$${page##*/} || exit; done
# `man drmq_producer_send` shows the page that has it.
	for page in $(wildcard man/*.3); do \
	  for name in $$($(functions_in_page) $$page); do \
	    [ "man/$$name.3" = $$page ] || echo ".so man3/$${page##*/}" > $(DESTDIR)$(MANDIR)/man3/$$name.3 || exit; \
	  done; done

# Units, user, folders, catalog: nothing of it is built.
install-systemd: $(completions)
	install -d $(DESTDIR)$(UNITDIR)
	for unit in $(units); do \
	  sed 's|@BINDIR@|$(BINDIR)|' systemd/$$unit > $(DESTDIR)$(UNITDIR)/$$unit && chmod 644 $(DESTDIR)$(UNITDIR)/$$unit || exit; done
	install -d $(DESTDIR)$(BASHCOMPLETIONDIR) $(DESTDIR)$(ZSHCOMPLETIONDIR) $(DESTDIR)$(FISHCOMPLETIONDIR)
	install -m 644 $(tools:%=$(C)/bash/%) $(DESTDIR)$(BASHCOMPLETIONDIR)/
	install -m 644 $(tools:%=$(C)/zsh/_%) $(DESTDIR)$(ZSHCOMPLETIONDIR)/
	install -m 644 $(tools:%=$(C)/fish/%.fish) $(DESTDIR)$(FISHCOMPLETIONDIR)/
	install -d $(DESTDIR)$(EXAMPLEDIR)
	install -m 644 systemd/node.conf systemd/latency.conf $(DESTDIR)$(EXAMPLEDIR)/
	install -D -m 644 systemd/drmq.catalog $(DESTDIR)$(SYSTEMDDIR)/catalog/drmq.catalog
	install -D -m 644 systemd/drmq-sysusers.conf $(DESTDIR)$(SYSUSERSDIR)/drmq.conf
	install -D -m 644 systemd/drmq-tmpfiles.conf $(DESTDIR)$(TMPFILESDIR)/drmq.conf

monitoring_files := $(patsubst deploy/%,%,$(wildcard deploy/prometheus/*.yml deploy/grafana/*/*.json deploy/grafana/*/*/*.yml))
install-monitoring:
	for file in $(monitoring_files); do install -D -m 644 deploy/$$file $(DESTDIR)$(PKGDATADIR)/$$file || exit; done
	sed -i 's|/usr/share/drmq|$(PKGDATADIR)|' $(DESTDIR)$(PKGDATADIR)/grafana/provisioning/dashboards/drmq.yml

installed_files = $(tools:%=$(BINDIR)/%) $(INCLUDEDIR)/drmq.h \
  $(addprefix $(LIBDIR)/,libdrmq.so.0 libdrmq.so libdrmq.a pkgconfig/libdrmq.pc) \
  $(foreach page,$(notdir $(wildcard man/*.[1-8])),$(MANDIR)/man$(subst .,,$(suffix $(page)))/$(page)) \
  $(patsubst %,$(MANDIR)/man3/%.3,$(shell $(functions_in_page) man/*.3)) \
  $(addprefix $(EXAMPLEDIR)/,$(notdir $(wildcard man/examples/*) $(filter-out systemd/drmq-%,$(wildcard systemd/*.conf)))) \
  $(addprefix $(UNITDIR)/,$(units)) \
  $(addprefix $(PKGDATADIR)/,$(monitoring_files)) $(addprefix $(DASHBOARDDIR)/,$(dashboard_names)) \
  $(SYSTEMDDIR)/catalog/drmq.catalog $(SYSUSERSDIR)/drmq.conf $(TMPFILESDIR)/drmq.conf \
  $(tools:%=$(BASHCOMPLETIONDIR)/%) $(tools:%=$(ZSHCOMPLETIONDIR)/_%) $(tools:%=$(FISHCOMPLETIONDIR)/%.fish)

uninstall:
	$(quiet)rm -fv $(addprefix $(DESTDIR),$(installed_files))
	$(quiet)find $(DESTDIR)$(PKGDATADIR) -type d -empty -delete 2>/dev/null || true
	$(quiet)rmdir $(DESTDIR)$(DASHBOARDDIR) $(DESTDIR)$(EXAMPLEDIR) $(DESTDIR)$(PREFIX)/share/doc/drmq 2>/dev/null || true
	$(if $(DESTDIR),,systemd/apply.sh --uninstalled)

# The dashboard is optional, so only the packages of the build must be there. The second make finds what was just installed.
run:
	$(quiet)tests/lib/deps.sh build $(if $(filter-out npm no,$(or $(dashboard_choice),debian)),dashboard) || tests/lib/deps.sh build
	@mkdir -p $(B) && echo 'Building DRMQ, which takes a few minutes the first time. The output goes to $(B)/build.log.'
	$(quiet)$(MAKE) --no-print-directory $(if $(filter -j%,$(MAKEFLAGS)),,-j$$(nproc)) $(addprefix $(B)/bin/,$(tools)) \
	  dashboard-if-possible >$(B)/build.log 2>&1 || { cat $(B)/build.log >&2; exit 1; }
	@grep '^The dashboard was not built' $(B)/build.log >&2 || true
	$(quiet)DRMQ_BUILD='$(abspath $(B))' $(if $(NODES),tests/lib/run-cluster.sh $(NODES),tests/lib/run-demo.sh)

stop:
	$(quiet)tests/lib/run-demo.sh --stop

# ---- Packages ----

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

-include $(shell find $(B)/obj $(P)/obj $(F)/obj -name '*.d' 2>/dev/null)
