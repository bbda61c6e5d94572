/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Decides which group commits bypass the page cache.
 *
 * The page cache lets consumers read recent messages from memory, so it is the normal path. But on a
 * fast disk, allocating and filling its pages can take longer than the disk does. In automatic mode
 * a group is therefore written directly if all of the following hold:
 *
 *  D1  The group is large.
 *  D2  Cached writes of the current load would keep the log writer busy for half of the time.
 *  D3  No reader follows the log, or the group stays in memory for it (buffers.h). The caller checks this.
 *  D4  Direct writes have been measured to be clearly faster. The slower way is tried again now and
 *      then, and more rarely while the result stays the same.
 */

#include "base/macro.h"
#include "base/time.h"

#define DIRECT_GROUP_BYTES_MIN (256u * 1024u)

enum direct_mode {
        DIRECT_AUTO,
        DIRECT_ALWAYS,
        DIRECT_NEVER,
};

/* All zeroes is a valid initial state. */
struct direct_choice {
        enum direct_mode mode;
        usec_t usec_per_mib[2]; /* a moving average of cached and of direct writes; 0: unknown */
        usec_t window_usec;     /* D2: when the current window began */
        uint64_t window_bytes;
        bool is_busy;
        bool prefers_direct; /* D4 */
        unsigned n_until_trial;
        unsigned trial_shift;
};

/* Returns whether the next group, of @n_bytes, should be written directly. */
bool direct_choose(struct direct_choice *c, usec_t now, size_t n_bytes);
/* Whether most large groups are written directly at present. */
bool direct_is_usual(const struct direct_choice *c);
/* Records a group that took @took_usec to write and sync. */
void direct_note_write(
        struct direct_choice *c, usec_t now, size_t n_bytes, bool was_direct, usec_t took_usec);
