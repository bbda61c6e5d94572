# SPDX-License-Identifier: Apache-2.0
#
# Runs the scripts of tests/lint, each of which checks one rule.

.PHONY: lint format
sources = $(sort $(shell find lib drmq* man/examples tests -name node_modules -prune -o -name '*.[ch]' -print))

lint: dashboard-checkers all
	$(call run_tests,$(sort $(wildcard tests/lint/check-*.sh)),CC='$(CC)' LINT_CFLAGS="$(subst ",\",$(our_cppflags) $(our_cflags))")

format:
	$(quiet)clang-format -i $(sources)
