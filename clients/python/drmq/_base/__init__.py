# SPDX-License-Identifier: Apache-2.0
"""Errors, values, the codec and the gateway. This layer imports no other."""
