/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* io_ops.map, io_ops.unmap and a part of io_ops.prefetch, with Linux's transparent huge pages. */

#include "io/io.h"

static constexpr size_t HUGE_PAGE_BYTES = 2 << 20;

void *huge_pages_map(struct io *io, size_t n, bool *ret_is_huge);
void huge_pages_unmap(struct io *io, void *p, size_t n);
/* Loads the missing parts of a range of a file into the page cache, as huge pages if the file system has them. @pos and @n are
 * multiples of HUGE_PAGE_BYTES. It waits for the disk, and leaves errors to the read that follows. */
void huge_pages_load(int fd, uint64_t pos, size_t n);
