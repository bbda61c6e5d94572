/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Linked to every fuzz target: switches on the planted bug that $DRMQ_PLANT names (base/bug.h), so
 * that tests/fuzz/planted.sh can show that the alarm works. And keeps memory that is freed: giving
 * it back to the kernel with each input, and getting it again, takes longer than most decoders.
 */

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/bug.h"

#define KEPT_BYTES (64 << 20)

int LLVMFuzzerInitialize(int *argc, char ***argv);

int LLVMFuzzerInitialize(int *argc, char ***argv) {
        const char *name = getenv("DRMQ_PLANT");

        (void) argc;
        (void) argv;
        (void) mallopt(M_TRIM_THRESHOLD, KEPT_BYTES);
        (void) mallopt(M_MMAP_THRESHOLD, KEPT_BYTES / 2);
        if (name && bug_plant(name) < 0) {
                (void) fprintf(stderr, "There is no planted bug \"%s\"\n", name);
                exit(EXIT_FAILURE);
        }
        return 0;
}
