/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Reads a password or a token from a file, which may be a pipe. */

#include "auth/oidc.h"
#include "auth/scram.h"

/* The secret is the first line, without its line end and without a byte order mark. Blocks.
 * Return: 0; -ENODATA it is empty; -EMSGSIZE it is too long; -EILSEQ it has a NUL; an error of open(2). */
int password_read(const char *path, char ret[static PASSWORD_BYTES_MAX + 1]);
/* Like password_read(), with room for the token of an identity provider. It removes the blanks around the token. */
int token_read(const char *path, char ret[static OIDC_TOKEN_BYTES_MAX + 1]);
/* The reason for an error of either function. */
const char *password_error(int error);
