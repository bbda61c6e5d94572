/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The TLS context that a Kafka client's properties describe. A file's contents decide whether it is PEM or PKCS #12. */

#include "drmq-mirror/kafka/properties.h"
#include "loop/tls.h"

/* Return: 0; -EINVAL, with the reason in @reterr_text. */
int keystore_load(const struct kafka_properties *p,
                  struct tls_context **ret,
                  char reterr_text[static TLS_TEXT_MAX]);
/* Changes when one of the files does. */
uint32_t keystore_stamp(const struct kafka_properties *p);
bool keystore_checks_host(const struct kafka_properties *p);
