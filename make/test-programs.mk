# SPDX-License-Identifier: Apache-2.0
#
# Builds the simulator, the unit tests and the benchmarks.

$(planted_lib): $(planted_obj)
	$(call say,AR)rm -f $@ && ar rcs $(ar_flags) $@ $^

$(B)/bin/drmq-sim: $(P)/obj/tests/sim/main.o $(planted_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(P)/bin/drmqd: $(patsubst %.c,$(P)/obj/%.o,$(filter-out drmqd/core/%,$(call c_files,drmqd))) $(planted_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(B)/tests/unit/%: $(B)/obj/tests/unit/%.o $(test_lib) $(core_lib) $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

# With the bugs that it must find.
$(B)/tests/unit/raft/test-raft-random $(B)/tests/unit/log/test-commit-journal $(B)/tests/unit/cluster/test-split \
		$(B)/tests/unit/cluster/test-backup-moment $(B)/tests/unit/state/test-group-limits: $(B)/%: $(B)/obj/%.o $(planted_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

# A part of a tool, whose nodes the test makes up.
$(B)/tests/unit/tools/test-gather: $(B)/obj/drmqctl/gather.o $(B)/obj/drmqctl/members.o
$(B)/tests/unit/tools/test-bench: $(call objects,drmq-bench/audit.c drmq-bench/samples.c)
$(B)/tests/unit/tools/test-subscription: $(B)/obj/drmq-recv/read/subscription.o
$(B)/tests/unit/tools/test-prefetch: $(B)/obj/drmq-recv/groups/prefetch.o
$(B)/tests/unit/tools/test-pool: $(call objects,drmq-gateway/server/pool.c drmq-gateway/backend/credential.c drmq-gateway/backend/packed-token.c)
$(B)/tests/unit/tools/test-json-tree $(B)/tests/fuzz/replay-json-tree: $(B)/obj/drmq-gateway/server/json-tree.o
$(B)/tests/fuzz/replay-cursor: $(B)/obj/drmq-gateway/api/cursor.o
$(B)/tests/unit/tools/test-lease-token $(B)/tests/fuzz/replay-lease-token: $(B)/obj/drmq-gateway/api/lease-token.o
$(B)/tests/fuzz/replay-lease-token: $(B)/obj/drmq-gateway/steps/build.o
$(B)/tests/fuzz/replay-signature: $(B)/obj/drmq-gateway/backend/signature.o
$(B)/tests/fuzz/replay-oidc: $(B)/obj/drmqd/oidc/token.o
$(B)/tests/fuzz/replay-oidc: private libs += $(PKG_LIBS_drmqd)
$(B)/tests/fuzz/replay-sqs-query: $(B)/obj/drmq-gateway/sqs/query.o $(B)/obj/drmq-gateway/sqs/request.o
$(B)/tests/fuzz/replay-sqs-attributes: $(B)/obj/drmq-gateway/sqs/attributes.o $(B)/obj/drmq-gateway/sqs/request.o
$(B)/tests/unit/tools/test-live $(B)/tests/unit/tools/test-credential $(B)/tests/fuzz/replay-credential: $(call objects,drmq-gateway/backend/credential.c drmq-gateway/backend/packed-token.c)
$(B)/tests/unit/tools/test-sqs-message $(B)/tests/fuzz/replay-sqs-request: $(call objects,drmq-gateway/sqs/request.c drmq-gateway/sqs/message.c)
$(B)/tests/unit/tools/test-live: $(call objects,$(addprefix drmq-gateway/live/live-,health.c merge.c probe.c))
$(B)/tests/fuzz/replay-mirror-file: $(B)/obj/drmq-mirror/config.o
$(B)/tests/unit/tools/test-worker-file $(B)/tests/fuzz/replay-worker-file: $(call objects,drmq-recv/worker-file.c drmq-recv/commands/argument-use.c)
apply_parser := $(patsubst %,obj/drmqctl/%.o,apply/items apply/parse topics/topic-settings)
$(B)/tests/unit/tools/test-apply-format $(B)/tests/fuzz/replay-apply: $(apply_parser:%=$(B)/%)
mirror_parsers := $(patsubst %,obj/drmq-mirror/kafka/%.o,properties records settings wire)
$(B)/tests/unit/tools/test-mirror-kafka $(addprefix $(B)/tests/fuzz/replay-mirror-,properties response): $(mirror_parsers:%=$(B)/%)

$(manager): $(B)/obj/tests/manager/main.o $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(foreach s,$(fuzz_sources),$(eval $(B)/tests/fuzz/replay-$(call fuzz_name,$(s)): $(call objects,$(s))))
$(B)/tests/fuzz/replay-%: $(B)/obj/tests/fuzz/driver/replay-main.o $(test_lib) $(core_lib) $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(B)/bench/%: $(B)/obj/tests/bench/%.o $(test_lib) $(core_lib) $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

$(B)/bench/bench-bare: $(B)/obj/tests/bench/bench-bare.o $(private_lib)
	@mkdir -p $(@D)
	$(call say,LINK)$(link)

# drmq-bench's load generator, with the protocols of other brokers.
$(B)/bench/bench-peer: $(call objects,$(sort $(wildcard tests/bench/peers/*.c)) $(addprefix drmq-bench/,load.c plan.c report.c samples.c))

build/bullmq/installed: $(addprefix tests/bench/bullmq/,package.json package-lock.json .npmrc)
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent && touch $(@F)

.PHONY: bench bench-jobs bench-peers bench-publish
bench-publish: deb bench deps-bystanders kafka-jars build/kafka-node/installed
	@make/deps.sh bench
	$(quiet)rm -rf build/user && for p in build/deb/*.deb; do dpkg-deb -x $$p build/user; done
	$(quiet)tests/bench/publish.py run build/user/usr/bin $(ONLY)
bench-jobs: $(addprefix $(B)/bin/,$(tools))
	$(quiet)tests/bench/jobs.sh $(BENCH_FLAGS) $(PARTS)
bench-peers: $(addprefix $(B)/bin/,$(tools)) $(B)/bench/bench-peer
	$(quiet)tests/bench/peers.sh $(BENCH_FLAGS) $(ROWS)
bench: all $(benches)
