# SPDX-License-Identifier: Apache-2.0
"""A job, its policy, and how its handler and hooks run. This layer imports only _base."""
