/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Bearer tokens: "drmq_", the id in 16 hexadecimal digits, "_", and 32 random bytes in 64 digits. The id is
 * public. The cluster stores it with a hash of the whole text. */

#include "auth/auth.h"

#define TOKEN_RANDOM_BYTES 32u
#define TOKEN_TEXT_BYTES (5u + 16u + 1u + 2u * TOKEN_RANDOM_BYTES + 1u)
/* The limit for a token that an operator makes up, such as the metrics token. */
#define TOKEN_BYTES_MAX 1024u
/* A token with this label and this lifetime is a session of the dashboard. A change of its user's password
 * revokes it. */
#define SESSION_LABEL "dashboard session"
#define SESSION_LIFETIME_MS (INT64_C(8) * 60 * 60 * 1000)
/* The tokens of this administrator are join tokens: they can fetch the cluster's secrets. */
#define JOIN_USER "cluster-join"

void token_format(char dest[static TOKEN_TEXT_BYTES],
                  uint64_t id,
                  const uint8_t random[static TOKEN_RANDOM_BYTES]);
/* Returns the id, or 0 if the text is not of this form. */
uint64_t token_id(const void *text, size_t n);
/* Returns the secret part of the first token in @text, which may be cut off, or NULL. */
const char *token_find_secret(const char *text);
/* Overwrites the secret parts of all tokens in @text. */
void token_mask(char *text);
/* Return: 0; -ENOMEM. */
int token_hash(const void *text, size_t n, uint8_t ret[static AUTH_PROOF_BYTES]);
