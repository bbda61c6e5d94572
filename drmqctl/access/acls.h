/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* drmqctl acl add and acl remove. */

#include "drmqctl/view.h"

extern const struct verb_option acl_entry_options[];

int acl_add(char **args, size_t n_args, void *userdata);
int acl_remove(char **args, size_t n_args, void *userdata);
/* Writes one row of acl list. */
void output_acl(struct output *o, const struct drmq_acl *a);
/* Returns why @a is a deny that can match nobody, or NULL. */
const char *find_deny_mistake(const struct drmq_acl *a);
/* Warns if @a is a deny that can match nobody. */
void warn_if_mistaken(const struct drmq_acl *a);
