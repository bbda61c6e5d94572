/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Installation: a log that was received takes the place of what is in a shard's folder, or of its
 * end. What is received lies in the shard's folder under "incoming/": segments that are closed,
 * under the names that they are to have, at most one checkpoint, and files of its receiver's.
 *
 *     replaces   nothing of the log that is there stays. Its first entry is that of the oldest segment
 *                received, or the one behind the checkpoint.
 *     joins      what is before the oldest segment received stays; that segment goes on from it: the
 *                term of the entry before agrees.
 *
 * Steps. Each may be the last one before a crash; a start that finds the intent does them again, and
 * ends at the same.
 *
 *     1. all under incoming/ is whole and synced, and a file "replaces" or "joins" with it
 *     2. the intent is synced in hardstate: where the log is to end, and the term there; and what may
 *        have been acknowledged beyond that
 *     3. what goes is unlinked (joins: cut, and the file that it ends in is closed); the folder synced
 *     4. the file "replaces" or "joins" is unlinked, synced: from here on what lies in the shard's
 *        folder is not looked at
 *     5. what was received is renamed into the shard's folder; both folders synced
 *     6. where what was received goes on behind the index of the intent, the log is cut there
 *     7. the intent is cleared; what is left under incoming/ goes
 *
 * If incoming/ has a manifest, step 5 also moves it and its packs, and so replaces the store (log/store/store.h).
 * The packs that it no longer lists are left for store_sweep(). Otherwise the store stays as it is.
 *
 * Readers that hold files of before go on reading them.
 *
 * All of it blocks: for start-up and for jobs. Source: drmq-log(5), RECOVERY; thesis, 5.3.
 */

#include "base/macro.h"
#include "io/io.h"
#include "log/format.h"
#include "log/read/reader.h"

#define INCOMING_NAME "incoming"
/* In incoming/: the sender's manifest, from which incoming_build_store() makes the receiver's. */
#define SENT_MANIFEST_NAME "manifest.sent"

struct store;

/* What lies under incoming/. */
struct incoming {
        uint64_t first_index; /* of the oldest segment; without one: behind the checkpoint */
        uint64_t previous_term;
        uint64_t last_index; /* of the last segment; without one: of the checkpoint */
        uint64_t last_term;
        uint64_t checkpoint_index; /* 0: none */
        uint64_t checkpoint_term;
        size_t n_segments;
};

/* "DIR/incoming"; returns new string, NULL: no memory. */
char *incoming_path(const char *dir);

/**
 * incoming_verify_segment() - read a received segment, all of it
 * @dir: the shard's folder
 *
 * Every header, entry and batch; that entries are dense and terms do not go back; that the footer
 * says the same. Writes its index beside it.
 *
 * Return: 0; -EBADMSG it is not a whole segment of this shard with that first index;
 * -EPROTONOSUPPORT; -ENOENT; -ENOMEM, -ENOSPC, -EIO.
 */
int incoming_verify_segment(struct io *io, const char *dir, uint64_t shard, uint64_t first_index);

/**
 * incoming_look() - what was received, by headers, footers and names
 *
 * Return: 0; -EBADMSG a header or footer is bad, segments do not follow each other, or the checkpoint
 * does not fit them; -ENOENT there is nothing; -EPROTONOSUPPORT; -ENOMEM, -EIO.
 */
int incoming_look(struct io *io, const char *dir, uint64_t shard, struct incoming *ret);

/* Reads the entries of the received segments from @from_index to @to_index, as shard_log_scan() does.
 * Made and freed in one job. Errors as incoming_look(). */
int incoming_scan(struct io *io,
                  const char *dir,
                  uint64_t shard,
                  uint64_t from_index,
                  uint64_t to_index,
                  enum entry_verify verify,
                  struct log_scan **ret);

/* Reads a received pack, and increments @n_corrupt if it is corrupt. That is not an error: the sender may
 * have no better copy, and each batch can be repaired by itself later. Return: 0; -ENOMEM, …. */
int incoming_verify_pack(
        struct io *io, const char *dir, uint64_t shard, uint64_t id, uint64_t *n_corrupt);
/* The last entry up to which a receiver can keep its own store. */
uint64_t install_keep_index(const struct store *own);
/* For a log that is replaced: writes a manifest in incoming/ that lists the receiver's packs up to
 * @keep_index, and the received ones after it. Does nothing if neither side has a store.
 * @keep_index: 0, or install_keep_index(@own)
 * @sent_bytes: the size of SENT_MANIFEST_NAME; 0 if the sender has no store
 * Return: 0; -EXDEV keeping the packs could bring a deleted key back; -EBADMSG; -ENOSPC, -EIO, …. */
[[nodiscard]] int incoming_build_store(struct io *io,
                                       const char *dir,
                                       const struct store *own,
                                       uint64_t keep_index,
                                       uint64_t sent_bytes);

/* Removes what was received. Return: 0 also where there is nothing. */
int incoming_remove(struct io *io, const char *dir);

/* Whether the disk has space for the segment that an installation may have to create. */
bool install_has_room(struct io *io, const char *dir);
/* Step 1's end: says what is to be done, synced. */
[[nodiscard]] int install_prepare(struct io *io, const char *dir, bool joins);
/* Steps 3 to 6, under an intent with this index and term. Return: 0; -EBADMSG the folder is not what
 * the intent was made for; -EIO, -ENOSPC, …: the intent stands. */
[[nodiscard]] int install_carry_out(
        struct io *io, const char *dir, uint64_t shard, uint64_t last_index, uint64_t last_term);
