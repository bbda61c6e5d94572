# SPDX-License-Identifier: Apache-2.0
#
# Installs and uninstalls DRMQ, and runs the demonstration.

.PHONY: install install-monitoring install-built install-systemd uninstall run stop
install: product install-dashboard install-monitoring install-built install-systemd
	$(if $(DESTDIR),,systemd/apply.sh $(SYSUSERSDIR)/drmq.conf $(TMPFILESDIR)/drmq.conf)

units := $(notdir $(wildcard systemd/*.service systemd/*.socket systemd/*.timer systemd/*.target))
user_units := $(patsubst systemd/%,%,$(wildcard systemd/user/*))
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
	install -d $(DESTDIR)$(SYSTEMDDIR)/user
	for unit in $(user_units); do \
	  sed 's|@BINDIR@|$(BINDIR)|' systemd/$$unit > $(DESTDIR)$(SYSTEMDDIR)/$$unit && chmod 644 $(DESTDIR)$(SYSTEMDDIR)/$$unit || exit; done
	install -d $(DESTDIR)$(BASHCOMPLETIONDIR) $(DESTDIR)$(ZSHCOMPLETIONDIR) $(DESTDIR)$(FISHCOMPLETIONDIR)
	install -m 644 $(tools:%=$(C)/bash/%) $(DESTDIR)$(BASHCOMPLETIONDIR)/
	install -m 644 $(tools:%=$(C)/zsh/_%) $(DESTDIR)$(ZSHCOMPLETIONDIR)/
	install -m 644 $(tools:%=$(C)/fish/%.fish) $(DESTDIR)$(FISHCOMPLETIONDIR)/
	install -d $(DESTDIR)$(EXAMPLEDIR)
	install -m 644 systemd/node.conf systemd/latency.conf systemd/10-no-sandbox.conf $(DESTDIR)$(EXAMPLEDIR)/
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
  $(addprefix $(UNITDIR)/,$(units)) $(addprefix $(SYSTEMDDIR)/,$(user_units)) \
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
	$(quiet)make/deps.sh build
	$(if $(filter-out npm no,$(or $(dashboard_choice),debian)),$(quiet)make/deps.sh dashboard || true)
	@mkdir -p $(B) && echo 'Building DRMQ, which takes a few minutes the first time. The output goes to $(B)/build.log.'
	$(quiet)$(MAKE) --no-print-directory $(if $(filter -j%,$(MAKEFLAGS)),,-j$$(nproc)) $(addprefix $(B)/bin/,$(tools)) \
	  dashboard-if-possible >$(B)/build.log 2>&1 || { cat $(B)/build.log >&2; exit 1; }
	@grep '^The dashboard was not built' $(B)/build.log >&2 || true
	$(quiet)DRMQ_BUILD='$(abspath $(B))' $(if $(NODES),make/run-cluster.sh $(NODES),make/run-demo.sh)

stop:
	$(quiet)make/run-demo.sh --stop
