# SPDX-License-Identifier: Apache-2.0
#
# Builds the dashboard; the top Makefile includes this file. DASHBOARD selects where React and esbuild come from:
#
#   debian   Debian's packages. This needs no network, so the Debian package is built this way.
#   npm      the versions in package-lock.json, which npm installs in build/web
#   no       the dashboard is not built
#
# The default is the first of these that is available.

web := drmq-gateway/web
W := build/web
debian_modules := /usr/share/nodejs
has_debian_tools = $(and $(wildcard /usr/bin/esbuild),$(wildcard $(debian_modules)/react-dom/client.js))
dashboard_choice := $(DASHBOARD)
DASHBOARD ?= $(if $(has_debian_tools),debian,$(if $(shell command -v npm),npm,no))
ifeq ($(filter debian npm no,$(DASHBOARD)),)
$(error DASHBOARD must be debian, npm or no)
endif

# drmq-gateway looks for the files relative to itself.
D := $(B)/share/drmq/dashboard
DASHBOARDDIR = $(dir $(BINDIR:/=))share/drmq/dashboard
# The page is installed without its suffix, which would make lintian take it for documentation.
dashboard_names := index icon.svg main.js main.css
dashboard_files := $(addprefix $(D)/,$(dashboard_names))

# The build needs only the dependencies. The linters and the browser driver are installed in a directory of their own.
$(W)/bundle/stamp: npm_options := --omit=dev
$(W)/check/stamp: npm_options := --include=dev
$(W)/bundle/stamp $(W)/check/stamp: $(web)/package.json $(web)/package-lock.json $(web)/.npmrc
	@mkdir -p $(@D)
	$(call say,NPM)cp $^ $(@D) && cd $(@D) && npm ci --loglevel=error $(npm_options) >/dev/null && touch $(@F)

esbuild_debian := NODE_PATH=$(debian_modules) /usr/bin/esbuild
esbuild_npm := NODE_PATH=$(W)/bundle/node_modules $(W)/bundle/node_modules/.bin/esbuild

$(B)/dashboard-source: FORCE
	@mkdir -p $(@D)
	@echo $(DASHBOARD) | cmp -s - $@ || echo $(DASHBOARD) > $@

$(dashboard_files) &: $(B)/dashboard-source $(if $(filter npm,$(DASHBOARD)),$(W)/bundle/stamp) \
  $(addprefix $(web)/,dashboard.mk index.html icon.svg) $(wildcard $(web)/src/*.* $(web)/src/*/*.*)
	$(if $(filter no,$(DASHBOARD)),$(error The dashboard needs Node.js 26 or later and npm))
	$(call say,ESBUILD)$(esbuild_$(DASHBOARD)) $(web)/src/main.tsx --bundle --minify --target=es2022 --log-level=warning --outdir=$(D)
	$(quiet)cp $(web)/index.html $(D)/index && cp $(web)/icon.svg $(D)

.PHONY: dashboard dashboard-files dashboard-if-possible dashboard-checkers install-dashboard
dashboard-files: $(dashboard_files)
	@:

# A second make finds the tools that were just installed.
dashboard:
	$(if $(filter-out npm no,$(or $(dashboard_choice),debian)),$(quiet)make/deps.sh dashboard)
	$(quiet)$(MAKE) --no-print-directory dashboard-files

# For the goals that must also work without Node.js or a network.
dashboard-if-possible:
ifneq ($(dashboard_choice),no)
	$(quiet){ [ $(DASHBOARD) != no ] && npm_config_fetch_retries=0 $(MAKE) --no-print-directory dashboard-files; } || \
	  echo 'The dashboard was not built. Everything else works without it. To build it, run: make dashboard' >&2
endif

# The tests depend on "all" too, and do not wait for the dashboard.
ifneq ($(filter all install,$(or $(MAKECMDGOALS),all)),)
all install-dashboard: dashboard-if-possible
endif

install-dashboard:
	$(quiet)[ ! -e $(D)/index ] || install -D -m 644 -t $(DESTDIR)$(DASHBOARDDIR) $(dashboard_files)

# eslint, tsc and the browser driver.
dashboard-checkers: deps-more
	$(quiet)make/deps.sh dashboard browser
	$(quiet)$(MAKE) --no-print-directory dashboard-files $(W)/check/stamp
