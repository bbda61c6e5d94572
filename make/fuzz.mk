# SPDX-License-Identifier: Apache-2.0
#
# Builds and runs the fuzzers. Clang compiles separate objects for them, in which the planted bugs can be switched on.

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

$(F)/obj/gen/%.o: $(B)/gen/%.c $(B)/packages.mk | deps-more
	@mkdir -p $(@D)
	$(call say,CLANG)$(CLANG) $(our_cppflags) $(our_cflags) $(fuzz_flags) $(fuzz_coverage) $(FUZZ_CFLAGS) -MMD -MP -c -o $@ $<
$(F)/obj/%.o: %.c $(B)/packages.mk | deps-more $(proto_header)
	@mkdir -p $(@D)
	$(call say,CLANG)$(CLANG) $(our_cppflags) $(our_cflags) $(fuzz_flags) $(fuzz_coverage) $(FUZZ_CFLAGS) -MMD -MP -c -o $@ $<
$(F)/libdrmq-fuzz.a: $(fuzz_obj)
	$(call say,AR)rm -f $@ && ar rcs $@ $^
$(foreach s,$(fuzz_sources),$(eval $(F)/fuzz-$(call fuzz_name,$(s)): $(F)/obj/$(s:.c=.o)))
$(F)/fuzz-%: $(F)/obj/tests/fuzz/driver/plant.o $(F)/libdrmq-fuzz.a
	$(call say,LINK)$(CLANG) $(our_ldflags) $(fuzz_flags) $(fuzz_link) -o $@ $(filter %.o,$^) $(filter %.a,$^) $(libs)
$(F)/fuzz-credential: $(F)/obj/drmq-gateway/backend/credential.o $(F)/obj/drmq-gateway/backend/packed-token.o
$(F)/fuzz-cursor: $(F)/obj/drmq-gateway/api/cursor.o
$(F)/fuzz-json-tree: $(F)/obj/drmq-gateway/server/json-tree.o
$(F)/fuzz-lease-token: $(F)/obj/drmq-gateway/api/lease-token.o $(F)/obj/drmq-gateway/steps/build.o
$(F)/fuzz-signature: $(F)/obj/drmq-gateway/backend/signature.o
$(F)/fuzz-oidc: $(F)/obj/drmqd/oidc/token.o
$(F)/fuzz-oidc: private libs += $(PKG_LIBS_drmqd)
$(F)/fuzz-sqs-query: $(F)/obj/drmq-gateway/sqs/query.o $(F)/obj/drmq-gateway/sqs/request.o
$(F)/fuzz-sqs-attributes: $(F)/obj/drmq-gateway/sqs/attributes.o $(F)/obj/drmq-gateway/sqs/request.o
$(F)/fuzz-sqs-request: $(F)/obj/drmq-gateway/sqs/request.o $(F)/obj/drmq-gateway/sqs/message.o
$(F)/fuzz-apply: $(apply_parser:%=$(F)/%)
$(F)/fuzz-mirror-file: $(F)/obj/drmq-mirror/config.o
$(F)/fuzz-worker-file: $(F)/obj/drmq-recv/worker-file.o $(F)/obj/drmq-recv/commands/argument-use.o
$(F)/fuzz-mirror-properties $(F)/fuzz-mirror-response: $(mirror_parsers:%=$(F)/%)

.PHONY: fuzz fuzzers
fuzzers: $(addprefix $(F)/fuzz-,$(FUZZ_TARGETS))
# Earlier crashes become inputs, so that a second run cannot pass by chance.
fuzz: fuzzers
	$(quiet)for d in $(wildcard build/fuzz/found/*.crash); do cp -r $$d/. $${d%.crash} || exit; done
	$(call run_tests,$(addprefix $(F)/fuzz-,$(FUZZ_TARGETS)) $(if $(FUZZ_RUNS),,tests/fuzz/planted.sh),FUZZ_FOLDER='$(F)' FUZZ_SECONDS='$(FUZZ_SECONDS)' FUZZ_RUNS='$(FUZZ_RUNS)')
