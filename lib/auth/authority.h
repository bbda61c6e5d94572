/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A cluster's private CA. All arguments and results are PEM texts. An "issuer" is the CA's certificate followed by
 * its key. Results are new strings, or NULL if an input is malformed or memory has run out. */

#include "base/macro.h"

#define PEM_BYTES_MAX (1u << 20)
/* The start of the name of every such CA. */
#define AUTHORITY_NAME "DRMQ cluster CA "
#define FINGERPRINT_DIGITS 64u

struct x509_st;

char *authority_new_issuer(void);
char *authority_new_key(void);
/* Returns a certificate for host names and IP addresses, followed by that of the CA. */
char *authority_issue(const char *issuer, const char *key, const char *const *hosts, size_t n);
/* Gives a certificate new dates. Return: 1; 0 it is not due; -EKEYREJECTED it is another CA's; -EBADMSG. */
int authority_renew(const char *issuer, const char *certificate, char **ret);
/* Signs a certificate with another CA, for the same names and a new key. */
char *authority_reissue(const char *issuer, const char *certificate, const char *new_key);

bool is_ip_address(const char *host);
bool certificate_covers(const char *chain, const char *host);
/* Returns NULL if clients that trust @ca accept @chain, and @key belongs to it or is NULL. Otherwise says why not. */
const char *certificate_check(const char *chain, const char *key, const char *ca);
/* Whether @pem has every certificate of @subset, in any order. False if @subset has none. */
bool certificate_list_contains(const char *pem, const char *subset);
char *certificate_to_pem(struct x509_st *certificate);
char *certificate_first(const char *pem);
/* The SHA-256 hash of the first certificate, in hexadecimal. */
char *certificate_fingerprint(const char *pem);
