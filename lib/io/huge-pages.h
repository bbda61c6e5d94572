/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* io_ops.map and io_ops.unmap, with Linux's transparent huge pages. */

#include "io/io.h"

void *huge_pages_map(struct io *io, size_t n, bool *ret_is_huge);
void huge_pages_unmap(struct io *io, void *p, size_t n);
