/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

#include <openssl/x509.h>
#include <stdbool.h>

/* Returns the subject as in RFC 2253, or NULL without memory. OpenSSL writes emailAddress=a@b. Kafka has names for
 * only nine attributes, and writes the others as 1.2.840.113549.1.9.1=#1603614062. */
char *tls_subject(const X509 *x, bool as_kafka);
