# SPDX-License-Identifier: Apache-2.0
"""The outbox's table, its senders and its forwarder. This layer can import _base, _jobs and _worker."""
