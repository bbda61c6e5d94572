# SPDX-License-Identifier: Apache-2.0
#
# Runs the tests. Programs and bats suites both speak TAP, and one runner prints the totals.

.PHONY: check check-unit check-raft check-sim check-tools check-crash check-valgrind tests

tests: all $(unit_tests) $(replays) $(planted_daemon) $(manager)

# Suites find what to test in $DRMQ_BUILD, and the tools on the PATH.
test_environment = DRMQ_BUILD='$(abspath $(B))' PATH='$(abspath $(B))/bin':"$$PATH"
# Sanitized programs take several times as long.
test_environment += $(if $(SANITIZE),$(call time_factor,10))
# time_factor N: multiplies the caller's factor.
time_factor = DRMQ_TIME_FACTOR=$$(($(1) * $${DRMQ_TIME_FACTOR:-1}))
latest_release = $(or $(lastword $(RELEASES)),$(error RELEASES is empty. Set it to the commit of the latest release))
release_tree = $(abspath build/release/$(latest_release))
# Takes the tests, their environment and options of the runner; see tests/runner/README.md.
run_tests = $(quiet)tests/runner/run.py --jobs $(TEST_JOBS) $(extra_jobs) $(TEST_FLAGS) $(3) $(test_environment) $(2) $(or $(TESTS),$(1))
lint check-interop: export DRMQ_FILE_TIMEOUT ?= 3600
check-upgrade: export DRMQ_FILE_TIMEOUT ?= 1800
check-seeds check-valgrind coverage: export DRMQ_FILE_TIMEOUT ?= 14400
fuzz: export DRMQ_FILE_TIMEOUT ?= $(if $(FUZZ_RUNS),86400,$(shell echo $$(($(FUZZ_SECONDS) + 900))))

# Builds a goal on all cores, unless the caller has chosen a number of jobs.
parallel_goals := $(addprefix parallel-,all tests quick-tests unit-programs)
.PHONY: $(parallel_goals)
$(parallel_goals): parallel-%:
	$(quiet)$(if $(filter -j%,$(MAKEFLAGS)),:,$(MAKE) --no-print-directory -j$$(nproc) $* DASHBOARD=no </dev/null)

# tier NAME: the files of exactly that tier in tests/tiers. A C file stands for its program.
tier = $(patsubst tests/unit/%.c,$(B)/tests/unit/%,$(patsubst tests/fuzz/fuzz-%.c,$(B)/tests/fuzz/replay-%, \
  $(shell awk '$$1 == "$(1)" { print $$2 }' tests/tiers)))
# will_run FILES: those that are not left out because of their tier.
will_run = $(filter-out $(if $(filter --up-to=ci,$(TEST_FLAGS)),$(call tier,release)),$(1))
unit_programs := $(unit_tests) $(replays)
runner_suites := $(sort $(wildcard tests/runner/*.bats tests/soak/*.bats))
# These need only the build and Debian packages. The suites come first, because they are the longest.
local_tests := $(sim_suites) $(tool_suites) $(runner_suites) $(unit_programs)
later_tests := $(if $(wildcard tests/tiers),$(call tier,ci) $(call tier,release))
quick_tests := $(filter-out $(later_tests),$(local_tests))

.PHONY: quick-tests check-sweeps
quick-tests: all $(filter $(unit_programs),$(quick_tests) $(TESTS)) $(planted_daemon) $(manager)
check-sweeps: deps-check parallel-tests tests
	$(call run_tests,$(filter $(later_tests),$(local_tests)))

# More jobs than cores fill the time in which the suites wait.
check check-sweeps: TEST_JOBS = $(shell echo $$(($$(nproc) + 1)))
check: extra_jobs = $(if $(filter file,$(origin TEST_JOBS)),--extra-jobs $$(nproc))
check: deps-check parallel-quick-tests quick-tests
	$(call run_tests,$(quick_tests),,$(if $(TESTS),,--require check))
.PHONY: check-runner
check-runner: deps-check product
	$(call run_tests,$(runner_suites))
.PHONY: unit-programs
unit-programs: $(unit_programs)
check-unit: deps-check parallel-unit-programs unit-programs
	$(call run_tests,$(unit_programs))
check-raft: deps-check $(filter $(B)/tests/unit/raft/%,$(unit_tests))
	$(call run_tests,$(filter $(B)/tests/unit/raft/%,$(unit_tests)))
check-sim: deps-check parallel-all all
	$(call run_tests,$(sim_suites))
SIM_SEEDS ?= $(if $(SANITIZE),40,430)
.PHONY: check-seeds
check-seeds: deps-check parallel-all all
	$(call run_tests,tests/sim/seeds.sh,SIM_SEEDS=$(SIM_SEEDS))
check-tools: deps-check parallel-all all $(manager)
	$(call run_tests,$(tool_suites))
# The simulator is built with a profile, which takes a minute or two once, and a fifth off each run.
soaker := build/profile/bin/drmq-sim
.PHONY: soak soaker check-new-seeds
soak:
	$(quiet)tests/soak/soak.sh $(STEPS)
check-new-seeds: deps-check soaker
	$(call run_tests,tests/sim/new-seeds.sh,SIM=$(soaker))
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
check-gateway: dashboard-checkers product deps-manual
	@tests/lib/promtool.sh --fetch prometheus >/dev/null
	$(if $(call will_run,tests/gateway/generated.bats),@tests/gateway/generated/install.sh)
	$(call run_tests,$(sort $(wildcard tests/gateway/*.bats)))

.PHONY: check-kafka deps-kafka
deps-kafka: deps-check
	@make/deps.sh kafka
build/kafka-node/installed: $(addprefix tests/kafka/,package.json package-lock.json .npmrc) | deps-kafka
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent && touch $(@F)
check-kafka: deps-kafka all build/kafka-node/installed
	@tests/lib/rsyslog.sh build/rsyslog
	$(call run_tests,$(sort $(wildcard tests/kafka/*.bats)))

# The files with long volumes in the suites that the release check otherwise runs only sanitized.
.PHONY: check-volumes
check-volumes: deps-kafka all build/kafka-node/installed
	@tests/lib/rsyslog.sh build/rsyslog
	$(call run_tests,$(shell grep -lw volume $(addsuffix /*.bats,tests/gateway tests/kafka tests/security)))

.PHONY: check-sqs
check-sqs: product
	@tests/sqs/install.sh
	$(call run_tests,$(sort $(wildcard tests/sqs/*.bats)))

.PHONY: clients deps-clients check-clients
clients: build/clients/built
build/clients/built: make/clients.sh LICENSE \
  $(wildcard $(addprefix clients/,python/*.toml python/*.md python/drmq/*.py python/drmq/*/*.py node/*.* node/src/* node/src/*/*))
	$(quiet)make/clients.sh && touch $@
deps-clients: clients
	@tests/clients/install.sh
build/example-node/installed: $(addprefix docs/examples/typescript-service/,package.json package-lock.json .npmrc) | clients
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent --ignore-scripts && touch $(@F)
# FastAPI brings OpenTelemetry, which would turn tracing on in every other test of the library.
build/example-python/installed: docs/examples/fastapi-exports/requirements.txt | deps-clients
	$(call say,PIP)rm -rf $(@D) && build/clients/venv/bin/pip install --quiet --disable-pip-version-check --no-deps --target $(@D) -r $< && touch $@
check-clients: deps-check deps-clients build/bullmq/installed build/example-node/installed build/example-python/installed $(addprefix $(B)/bin/,$(tools))
	$(call run_tests,$(sort $(wildcard tests/clients/*.bats)))

.PHONY: check-matrix
check-matrix: deps-kafka product
	$(call run_tests,tests/matrix/matrix.py)

# See tests/model/README.md.
.PHONY: check-model deps-model
deps-model: deps-check
	@make/deps.sh model
	@make/venv.sh build/venv/model --no-deps -r tests/model/requirements.txt
check-model: export DRMQ_FILE_TIMEOUT ?= $(if $(MODEL),86400,900)
check-model: deps-model product
	$(call run_tests,tests/model/model.py tests/model/views.py tests/model/harness.bats,PATH='$(abspath $(B))/bin:$(abspath build/venv/model)/bin':"$$PATH")

# See tests/bystanders/README.md. Either default has every event.
FIRST_SEED ?= 1
N_SEEDS ?= 30
SEEDS ?= $(if $(SANITIZE),$(shell seq -f %gof5 5),$(shell seq $(FIRST_SEED) $$(($(FIRST_SEED) + $(N_SEEDS) - 1))))
.PHONY: check-bystanders deps-bystanders
deps-bystanders: deps-check deps-clients
	@tests/bystanders/install.sh $(latest_release)
check-bystanders: deps-bystanders product
	@rm -f build/bystanders/pauses-*.tsv
	$(call run_tests,$(SEEDS:%=tests/bystanders/bystanders.py@%),$(if $(BUILD),DRMQ_BUILD='$(abspath $(BUILD))'))

.PHONY: check-reference kafka-jars
kafka-jars: deps-kafka
	@make/deps.sh java
	@tests/lib/fetch-jars.sh tests/reference/kafka.pom.xml build/kafka
reference_suites := tests/reference/differential.py $(sort $(wildcard tests/reference/*.bats))
check-reference: kafka-jars product
	$(call run_tests,$(reference_suites))

.PHONY: check-interop lint-interop
lint-interop: kafka-jars
	@tests/interop/compile.sh
# Each suite runs several JVMs.
check-interop: TEST_JOBS = 1
check-interop: lint-interop dashboard-checkers product deps-clients build/bullmq/installed
	@make/deps.sh interop
	@tests/interop/install.sh
	@tests/interop/install-libraries.sh
	$(call run_tests,$(reference_suites) $(sort $(wildcard tests/interop/*.bats)))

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
	$(call run_tests,$(sort $(wildcard tests/mirror/*.bats)),DRMQ_RELEASES='$(release_tree)')

build/oidc-provider/installed: $(addprefix tests/lib/oidc/,package.json package-lock.json .npmrc) | deps-kafka
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent && touch $(@F)
check-clients check-interop check-security check-upgrade check-volumes: build/oidc-provider/installed

.PHONY: check-security
check-security: deps-more deps-kafka all build/kafka-node/installed
	$(call run_tests,$(sort $(wildcard tests/security/*.bats)))

.PHONY: check-upgrade release
release: deps-more
	$(quiet)tests/upgrade/build-release.sh $(latest_release) '$(release_tree)'
check-upgrade: deps-kafka all release deps-clients
	$(if $(call will_run,$(wildcard tests/upgrade/libraries-*.bats)),@tests/upgrade/install-tools.sh '$(release_tree)')
	$(call run_tests,$(sort $(wildcard tests/upgrade/*.bats)),DRMQ_RELEASE='$(release_tree)')

# Each suite runs in its own container; see tests/systemd/README.md.
DRMQ_INSTALL ?= deb
from_build := $(filter make,$(DRMQ_INSTALL))
systemd_suites := $(filter-out $(if $(from_build),%/packages.bats %/production.sh),$(sort $(wildcard tests/systemd/*.bats)) tests/systemd/production.sh)
.PHONY: check-systemd deps-systemd
deps-systemd: deps-check deps-clients
	@make/deps.sh systemd
check-systemd: deps-systemd $(if $(from_build),product,deb)
	@bash -c '. tests/cold/stores.bash && store_install minio'
	@tests/lib/promtool.sh --fetch prometheus >/dev/null
	$(call run_tests,$(systemd_suites),DRMQ_INSTALL='$(DRMQ_INSTALL)')

# See "Tests" in docs/containers.md.
.PHONY: check-containers
check-containers: deps-check product $(if $(DRMQ_PREBUILT),dashboard)
	@make/deps.sh containers
	@tests/lib/promtool.sh --fetch prometheus >/dev/null
	@tests/containers/fetch-tools.sh build/containers
	$(quiet)$(test_environment) tests/containers/build-image.sh build/containers
	$(call run_tests,$(sort $(wildcard tests/containers/*.bats)),DRMQ_CONTAINERS='$(abspath build/containers)')

# Everything that CI runs or has no time for; see tests/runner/README.md.
.PHONY: check-release
check-release:
	$(quiet)tests/runner/release.sh $(STEPS)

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
	$(call run_tests,$(filter-out %/test-test,$(unit_tests)),$(call time_factor,20) DRMQ_TEST_WRAPPER='valgrind -q --error-exitcode=99 --leak-check=full')

# `make COVERAGE=1 coverage`: all tests, then the part of each file's lines that they ran, least first.
.PHONY: coverage
coverage: check check-sweeps
	$(if $(COVERAGE),,$(error coverage needs COVERAGE=1))
	$(quiet)find $(B)/obj/lib $(B)/obj/drmq* -name '*.gcda' -exec gcov -n -r -s '$(CURDIR)' {} + 2>/dev/null | \
	  awk -F "[':% ]+" '/^File/ { f = $$2 } /^Lines executed/ && f ~ /[.]c$$/ { printf "%7s%% %s\n", $$3, f; f = "" }' | sort -n
