/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* A lease token is the base64 form of a receipt, so any gateway can use it. Its checksum also covers the
 * group and the topic, to catch a token for another queue. It is not a secret. */

#include "cli/writer.h"
#include "drmq.h"

void lease_token_put(struct writer *w,
                     const char *group,
                     const char *topic,
                     const struct drmq_receipt *receipt);
/* Returns false if the @n bytes of @text are not a token of this group and topic. */
bool lease_token_parse(
        const char *text, size_t n, const char *group, const char *topic, struct drmq_receipt *ret);
