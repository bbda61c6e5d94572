/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Kafka's consumers allow responses of 50 MB by default. A batch is copied from the page cache, verified, and copied to
 * the socket, which costs much less if it stays in the processor's cache meanwhile. A consumer that fetches often
 * therefore gets small responses. They stay large if that would slow it down: if it is far away, if it fetches rarely,
 * or if its messages come from the disk. Native clients choose the size themselves.
 */

#include "base/macro.h"

#define FETCH_SMALL_BYTES ((size_t) 2 << 20)

struct fetch;

/* Returns how much the fetch should read now. */
size_t fetch_size(const struct fetch *f);
/* Sets the size limit of the connection's next response, and returns that response's likely size.
 * Call it when the fetch responds. */
size_t fetch_size_adapt(const struct fetch *f);
