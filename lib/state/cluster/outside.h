/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The names of outside users and their groups. The issuers are numbered from 0, in the order of their sections in the
 * configuration. The first has the users oidc:NAME, and its groups keep the names that it gives them. The others have
 * both users and groups with their own prefix, such as oidc2:NAME.
 */

#include "base/macro.h"

#define ISSUERS_MAX 4u

/* The name of the issuer's section, which with a colon is also the prefix of its users. */
const char *issuer_section(unsigned issuer);
/* Returns the issuer whose prefix @name has, or -1. */
int user_issuer(const char *name);
unsigned group_issuer(const char *name);
