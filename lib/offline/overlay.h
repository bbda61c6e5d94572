/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Lets a tool read a directory as the next start would leave it, without changing it. The node's own
 * recovery code runs on a draft (offline/draft.h), so the tools cannot disagree with it. While the overlay
 * exists, it applies to all reads through the same struct io. */

#include "io/io.h"

struct overlay;

/* What recovery has changed in a shard. */
struct overlay_shard {
        uint64_t number;
        bool has_intent; /* it completed a truncation or an installation */
        bool is_recovered;
        char *cut_path; /* the segment with an incomplete write; NULL if there is none */
        uint64_t cut_pos;
        uint64_t cut_index; /* these two are as in struct recovery_report */
        uint64_t lost_index;
        /* The last entry that was completely written, or UINT64_MAX if recovery found damage. Only a
         * running node can have written anything after it. */
        uint64_t end_index;
};

/* Replays the commit journal, and completes interrupted truncations and installations. Sets @ret to NULL
 * if @io already has an overlay. Free the overlay before @io. */
int overlay_new(struct io *io, const char *dir, struct overlay **ret);
struct overlay *overlay_free(struct overlay *o);
DEFINE_CLEANUP(struct overlay *, overlay_free)

/* The functions below need an overlay on @io. */

/* Describes damage to the journal as in log/journal/ring.h, or returns NULL. @ret_is_lost is set if the
 * node would not start; the overlay then has what the intact records hold. */
const char *overlay_journal_damage(const struct io *io, bool *ret_is_lost);
/* Truncates an incomplete write. This reads the shard's newest segment, so it is done only on request.
 * Returns 1 and sets @ret, which may be NULL; 0 for an unknown shard; or -ENOMEM. */
int overlay_recover_shard(struct io *io, uint64_t number, const struct overlay_shard **ret);
