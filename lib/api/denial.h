/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* For DRMQ's own programs; libdrmq does not export it. */

#include "drmq.h"

/* Whether the last attempt to connect ended with a rejected login, or with a node that does not admit the
 * client. It does no I/O. */
bool client_is_denied(const drmq_client *c);
