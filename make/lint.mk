# SPDX-License-Identifier: Apache-2.0
#
# Runs the scripts of tests/lint, each of which checks one rule.

.PHONY: lint format library-reference

# The lock file of the Node package has its formatter, and the compiler with which make/reference.mjs reads it.
lint format library-reference check-gateway: build/typescript/installed
build/typescript/installed: $(addprefix clients/node/,package.json package-lock.json .npmrc)
	@command -v npm >/dev/null || make/deps.sh libraries
	$(call say,NPM)mkdir -p $(@D) && cp $^ $(@D) && cd $(@D) && npm ci --silent --include=dev --ignore-scripts && touch $(@F)

lint: dashboard-checkers all
	@make/venv.sh build/venv/lint --no-deps -r tests/lint/requirements.txt
	$(call run_tests,$(sort $(wildcard tests/lint/check-*.sh)),CC='$(CC)' LINT_CFLAGS="$(subst ",\",$(our_cppflags) $(our_cflags))")

library-reference:
	$(quiet)make/reference.py --write

format:
	$(quiet)make/format.sh -i
	$(quiet)build/typescript/node_modules/.bin/prettier --log-level=warn --write clients/node/src clients/node/test
