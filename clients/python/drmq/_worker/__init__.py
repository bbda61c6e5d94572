# SPDX-License-Identifier: Apache-2.0
"""Leases, processes and dead letters. This layer imports _base and _jobs."""
