# SPDX-License-Identifier: Apache-2.0
# The release's tests use private modules of the Python library, which have other paths in this version.
s/drmq\._gateway/drmq._base.gateway/g
s/drmq\._reason/drmq._base.reason/g
s/drmq\._trace/drmq._base.tracing/g
s/drmq\._\(health\|leases\)/drmq._worker.\1/g
s/drmq\._outbox\./drmq._outbox.sending./g
s/drmq\._outbox_table/drmq._outbox.table/g
s/drmq\._dsn/drmq._outbox.dsn/g
s/^from drmq import _gateway, _threads/from drmq._base import gateway as _gateway, threads as _threads/
s/^from drmq import _leases/from drmq._worker import leases as _leases/
# They also use the backport django-tasks, which this version does not support, and the names that served it.
s/django_tasks\b/django.tasks/g
s/drmq\._django_api/django.tasks/
s/drmq\.django\.PACKAGE/"django.tasks"/
s/^from drmq.django import PACKAGE, app/from drmq.django import app; PACKAGE = "django.tasks"/
s/drmq\.django\.SUCCESSFUL/"SUCCESSFUL"/
s/(\["drmq.W004"\], /([], /
