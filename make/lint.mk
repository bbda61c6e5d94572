# SPDX-License-Identifier: Apache-2.0
#
# Runs the scripts of tests/lint, each of which checks one rule.

.PHONY: lint format library-reference
sources = $(sort $(shell find lib drmq* man/examples tests -name node_modules -prune -o -name '*.[ch]' -print))

# make/reference.mjs reads the Node package with the compiler of its lock file.
lint library-reference check-gateway: build/typescript/installed
build/typescript/installed: $(addprefix clients/node/,package.json package-lock.json .npmrc)
	@command -v npm >/dev/null || make/deps.sh libraries
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent --include=dev --ignore-scripts && touch $(@F)

lint: dashboard-checkers all
	@make/venv.sh build/venv/lint --no-deps -r tests/lint/requirements.txt
	$(call run_tests,$(sort $(wildcard tests/lint/check-*.sh)),CC='$(CC)' LINT_CFLAGS="$(subst ",\",$(our_cppflags) $(our_cflags))")

library-reference:
	$(quiet)make/reference.py --write

format:
	$(quiet)clang-format -i $(sources)
