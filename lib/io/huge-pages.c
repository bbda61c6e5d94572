/* SPDX-License-Identifier: Apache-2.0 */
#include "io/huge-pages.h"

#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

static long n_page_faults(void) {
        struct rusage usage = {};

        (void) getrusage(RUSAGE_THREAD, &usage);
        return usage.ru_minflt;
}

/* The kernel may ignore the advice. If it has not, one fault maps the first byte and the last. mincore() would
 * be simpler, but the systemd unit does not permit it. */
static bool gets_huge_page(volatile uint8_t *p) {
        long before;

        p[0] = 0;
        before = n_page_faults();
        p[HUGE_PAGE_BYTES - 1] = 0;
        return n_page_faults() == before;
}

void *huge_pages_map(_unused_ struct io *io, size_t n, bool *ret_is_huge) {
        const size_t page_bytes = (size_t) sysconf(_SC_PAGESIZE);
        uint8_t *mapped, *p;

        n = ALIGN_TO(n, page_bytes);
        mapped = mmap(NULL,
                      n + HUGE_PAGE_BYTES,
                      PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS,
                      -1,
                      0);
        if (mapped == MAP_FAILED)
                return NULL;

        p = (uint8_t *) ALIGN_TO((uintptr_t) mapped, HUGE_PAGE_BYTES);
        if (p > mapped)
                (void) munmap(mapped, (size_t) (p - mapped));
        (void) munmap(p + n, HUGE_PAGE_BYTES - (size_t) (p - mapped));

        *ret_is_huge = n % HUGE_PAGE_BYTES == 0 && madvise(p, n, MADV_HUGEPAGE) == 0;
        for (size_t at = 0; *ret_is_huge && at < n; at += HUGE_PAGE_BYTES)
                *ret_is_huge = gets_huge_page(p + at);
        return p;
}

void huge_pages_unmap(_unused_ struct io *io, void *p, size_t n) {
        (void) munmap(p, n);
}

/* The range is mapped and faulted in, because only a page fault can ask the kernel for huge pages
 * of a file. The fault comes from madvise(), which returns an error where an access would raise
 * SIGBUS. MADV_RANDOM keeps the kernel from also loading the next block. */
void huge_pages_load(int fd, uint64_t pos, size_t n) {
        uint8_t *p = mmap(nullptr, n, PROT_READ, MAP_SHARED, fd, (off_t) pos);

        if (p == MAP_FAILED)
                return;
        if (madvise(p, n, MADV_HUGEPAGE) == 0 && madvise(p, n, MADV_RANDOM) == 0)
                for (size_t at = 0; at < n && madvise(p + at, 1, MADV_POPULATE_READ) == 0;)
                        at += HUGE_PAGE_BYTES;
        (void) munmap(p, n);
}
