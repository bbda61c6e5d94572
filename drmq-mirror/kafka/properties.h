/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The security properties of a Kafka client, under the names of the Java client or of librdkafka.
 *
 *  I1  A security property takes effect or is an error. Other properties are listed in .ignored.
 *  I2  No message contains a password, or a line that may be one.
 */

#include "base/macro.h"

#define PROPERTIES_BYTES_MAX ((size_t) 1 << 20)

enum property {
        PROPERTY_PROTOCOL,
        PROPERTY_MECHANISM,
        PROPERTY_JAAS,
        PROPERTY_USER,
        PROPERTY_PASSWORD,
        PROPERTY_CA_FILE,
        PROPERTY_CA_TEXT,
        PROPERTY_CA_PASSWORD,
        PROPERTY_CA_TYPE,
        PROPERTY_CERTIFICATE_FILE, /* may have the key too */
        PROPERTY_CERTIFICATE_TEXT,
        PROPERTY_CERTIFICATE_PASSWORD,
        PROPERTY_CERTIFICATE_TYPE,
        PROPERTY_KEY_FILE,
        PROPERTY_KEY_TEXT,
        PROPERTY_KEY_PASSWORD,
        PROPERTY_HOST_CHECK,
        PROPERTY_VERIFICATION,
        PROPERTY_TLS_VERSION,
        PROPERTY_TLS_VERSIONS,
        _PROPERTY_MAX,
};

/* All zeroes stands for plain text without a login. */
struct kafka_properties {
        char *values[_PROPERTY_MAX]; /* NULL: not set */
        bool uses_tls;
        const char *mechanism; /* as SASL spells it; NULL: no login */
        char ignored[256];     /* names, separated by commas */
        char error[512];
};

/* Call kafka_properties_done() after a failure too. Return: 0; -EINVAL, with .error set; -ENOMEM. */
int kafka_properties_parse(struct kafka_properties *p, const char *text, size_t n);
void kafka_properties_done(struct kafka_properties *p);
