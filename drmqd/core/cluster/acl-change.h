/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* ACLs in the native protocol. */

#include "drmqd/core/conn/request.h"

/* @ret borrows the strings of @e, which must be valid. */
void acl_to_message(const struct acl_entry *e, Drmq__Proto__AccessAcl *ret);
bool acl_is_change(const Drmq__Proto__AccessChangeRequest *q);
/* Writes the operations of such a change to @w, or returns an error with its text. */
enum drmq_error acl_validate_change(const struct state *s,
                                    const Drmq__Proto__AccessChangeRequest *q,
                                    struct byte_writer *w,
                                    const char **ret_text);
