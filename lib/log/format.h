/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The log on disk, byte by byte; drmq-log(5) gives the same tables in the same order. All integers
 * are little-endian, but for what lies inside a record batch. "Checksum" is CRC-32C; "salted" means
 * seeded with the segment's salt, so that neither payload nor bytes of an older file can pass for
 * part of this one.
 *
 * A segment file:
 *
 *     header block | group write | group write | … | footer          (closed; for a while, zeroes)
 *     header block | group write | … | zeroes, synced ahead of use   (open: the newest file only)
 *
 * Segment header block, 4096 bytes at 0
 *   off size  meaning                                               checked by
 *     0    4  checksum of bytes 4..4095                             segment_header_decode()
 *     4    4  magic "DRSG"                                          "
 *     8    4  format version, 1                                     " (-EPROTONOSUPPORT when newer)
 *    12    4  zero
 *    16    8  shard                                                 segment_open()
 *    24    8  first index                                           " (must be the file's name)
 *    32    8  generation: a rewritten file has a higher one         recovery
 *    40    4  salt, never 0
 *    44    4  zero
 *    48    8  created, ms since 1970
 *    56    8  term of the entry before first index (0: none)        recovery
 *    64 4032  zero
 *
 * Group write, on a 512-byte boundary, padded with zeroes to one
 *     0    4  salted checksum of bytes 4..63                        group_header_decode()
 *     4    4  magic "DRGW"                                          "
 *     8    8  first index; of an empty group: last index + 1        recovery (continues the log)
 *    16    8  last index                                            "
 *    24    8  term of the last index                                "
 *    32    4  length: this header and the entries, without padding  group_header_decode()
 *    36    4  how many of its sectors are all zero by content; bit  recovery
 *             31: reported before it was synced
 *    40    8  durable index known when this was written             recovery
 *    48    8  commit index known when this was written              "
 *    56    8  term of the durable index                             "
 *    64    …  entries, each on an 8-byte boundary
 *
 * On a device with 4096-byte sectors, up to seven empty group writes precede a group write, in the
 * same write call, so that it ends on a sector boundary. Readers treat them like any other.
 *
 * Entry
 *     0    4  salted checksum of bytes 4..39, the slice headers, and of each batch its first 21
 *             bytes (what the batch's own checksum leaves out); of other kinds: of the whole body
 *     4    4  length: header, slice headers and batches (or body), without padding
 *     8    8  index
 *    16    8  term
 *    24    8  append time: the leader's wall clock, ms since 1970, never going back within a shard
 *    32    1  kind (enum entry_kind)
 *    33    1  flags, 0
 *    34    2  number of slices (kind produce), else 0
 *    36    4  zero
 *    40    …  slice headers, then the batches one behind the other; of other kinds: the body
 *
 * Slice header, 40 bytes
 *     0    8  partition id
 *     8    8  base offset (the batch's own bytes carry it too)
 *    16    8  not before, ms since 1970; 0: at once
 *    24    8  expires at, ms since 1970; 0: never
 *    32    4  length of the batch
 *    36    1  priority
 *    37    1  1 if it continues the run of the previous slice, otherwise 0
 *    38    2  zero
 *
 * Footer of a closed segment, 512 bytes on a boundary, written once all that it names is synced;
 * the file ends behind it, but for zeroes that are cut off a second later, or at the next start
 *     0    4  salted checksum of bytes 4..511
 *     4    4  magic "DRSF"
 *     8    8  last index
 *    16    8  term of the last index
 *    24    8  commit index known
 *    32    8  number of entries
 *    40    8  position of this footer in the file
 *    48    8  append time of the last entry
 *    56  456  zero
 *
 * Index file (.idx), rebuilt from the segment where missing or bad
 *     0    4  checksum of bytes 4..63
 *     4    4  magic "DRIX"
 *     8    4  format version, 1
 *    12    4  checksum of all that follows the header
 *    16    8  shard
 *    24    8  first index of the segment
 *    32    8  generation of the segment
 *    40    4  salt of the segment
 *    44    4  number of partitions
 *    48    8  number of points
 *    56    8  position in the segment up to which it speaks
 *    64    …  per partition, by id, 48 bytes: partition id 8, first point's number 8, number of
 *             points 4, zero 4, first offset 8, last offset 8, append time of the last batch 8
 *     …    …  per point, by partition and offset, 24 bytes: base offset 8, append time 8, position
 *     of its entry 8
 *
 * Pack, file "ID.pack": batches | rows | extents | trailer (log/store/pack.h). Row, 96 bytes
 *     0    4  checksum of the pack's id (8), the row's number (4) and bytes 4..95
 *     4    4  checksum of the first 21 bytes of the batch, which include the batch's own checksum
 *     8    8  partition id
 *    16    8  base offset
 *    24    8  last offset + 1
 *    32    4  position of the batch
 *    36    4  length of the batch; 0: a lost range
 *    40    4  number of records
 *    44    4  priority
 *    48    8  index of the entry
 *    56    8  its term
 *    64    8  its append time
 *    72    8  not before; 0: at once
 *    80    8  expires at; 0: never
 *    88    8  highest message timestamp in this row and the partition's earlier rows in this pack
 *
 * Extent, 80 bytes
 *     0    8  partition id
 *     8    8  first offset
 *    16    8  last offset + 1
 *    24    4  number of its first row
 *    28    4  row count
 *    32    4  total length of the batches
 *    36    4  count of lost ranges
 *    40    8  number of records
 *    48    8  append time of the last batch
 *    56    8  highest message timestamp
 *    64    8  earliest expiry time; 2^63 - 1 stands for never
 *    72    8  latest expiry time, likewise
 *
 * Trailer, 80 bytes
 *     0    4  checksum of bytes 4..79
 *     4    4  magic "DRPK"
 *     8    4  format version: 2 if the pack has a slot, otherwise 1
 *    12    4  checksum of the extents
 *    16    8  shard
 *    24    8  id of the pack: random, never 0
 *    32    8  first index of its range of entries
 *    40    8  last index
 *    48    8  append time of the oldest batch
 *    56    8  append time of the newest batch
 *    64    4  total length of the batches, or the length of the segment
 *    68    4  number of rows
 *    72    4  number of extents
 *    76    1  flags; 1: the batches are in the .seg file; 2: the pack has a slot
 *    77    1  the slot, from 0 to 7; 0 without one
 *    78    1  the number of packs that were written together to separate topics, or 0
 *    79    1  zero
 *
 * Manifest, file "manifest": two copies, each padded with zeroes to a multiple of 4096 bytes
 *     0    4  checksum of the rest of the copy, padding included
 *     4    4  magic "DRMF"
 *     8    4  format version, from 1 to 4
 *    12    4  zero
 *    16    8  shard
 *    24    8  sequence: higher in each new manifest
 *    32    8  index of the last entry that was moved to the store
 *    40    8  its append time
 *    48    4  number of packs
 *    52    4  number of partitions
 *    56   16  only in version 4: the index (8) and the term (8) of the last entry whose deletions were
 *             carried out in advance
 *     …    …  per pack, sorted by index and slot, 56 bytes: bytes 24..79 of its trailer; from version 3
 *             on, also its notes
 *     …    …  per partition, sorted by id, 24 bytes: partition id (8), end offset (8), offset up
 *             to which this replica has compacted keys (8)
 *
 * Hard state, file "hardstate": two copies, in the blocks at 0 and 4096, each 4096 bytes
 *     0    4  checksum of bytes 4..4095
 *     4    4  magic "DRHS"
 *     8    4  format version, 1
 *    12    4  zero
 *    16    8  sequence: the newer copy has the higher one
 *    24    8  term
 *    32    8  vote: node id, 0 none
 *    40    8  incarnation of the vote's node (first 8 bytes), 0 none
 *    48    4  intent under way: 0 none, 1 truncate, 2 install
 *    52    4  zero
 *    56    8  intent: the last index that stays (truncate), the snapshot's index (install)
 *    64    8  intent: its term
 *    72    8  floor: index of an entry that may have been acknowledged and is not here, 0 none
 *    80    8  floor: its term
 *    88    4  1: nor is it known what was acknowledged: no vote is given; else 0
 *    92    4  1: but nothing was, for the shard was never here before: votes are given; else 0
 *    96 4000  zero
 *
 * Node, file "node": two copies, in the blocks at 0 and 4096, each 4096 bytes
 *     0    4  checksum of bytes 4..4095
 *     4    4  magic "DRND"
 *     8    4  format version, 1
 *    12    4  number of shards
 *    16    8  sequence
 *    24    8  node id
 *    32   16  cluster id; all zero: of no cluster yet, without shards
 *    48   16  incarnation
 *    64    …  the shards' numbers, 8 bytes each, ascending
 *
 * Checkpoint, file "checkpoint-INDEX" (20 digits)
 *     0    4  checksum of bytes 4..63
 *     4    4  magic "DRCP"
 *     8    4  format version, 1; 2 if the shard may have a store
 *    12    4  checksum of the body
 *    16    8  shard
 *    24    8  index: the state after this entry
 *    32    8  its term
 *    40    8  its append time
 *    48    8  length of the body
 *    56    8  zero
 *    64    …  the body (state/state.h, as are the bodies of entries)
 *
 * Record of the commit journal, file "journal" (log/journal/record.h)
 *     0    4  checksum up to the last row, seeded with the journal's salt
 *     4    4  magic "DRJR"
 *     8    8  sequence: the total size of all earlier records
 *    16    4  position of the rows in the record
 *    20    4  number of rows
 *    24    …  group commits, then a row for each unsynced run
 *
 * Row of a record, 64 bytes
 *     0    8  shard
 *     8    8  first index of the segment
 *    16   24  last index, its term, and the commit index
 *    40    4  salt of the segment
 *    44    4  position of the run
 *    48   12  position, length and checksum of the group commit
 *    60    4  its position in the record; 0 if an earlier record has it
 *
 * Sector of a journal of version 2, 512 bytes (log/journal/stamp.h)
 *     0  496  data: a part of a record, or the parity of its other sectors
 *   496    8  sequence of the record; all ones: unused
 *   504    4  size of the record in the ring; 0: unused
 *   508    4  checksum of the sector, seeded with the salt xor its position
 */

#include "base/bytes.h"
#include "base/macro.h"

#define LOG_FORMAT_VERSION 1u
#define LOG_SECTOR_BYTES 512u
#define SEGMENT_HEADER_BYTES 4096u
#define GROUP_HEADER_BYTES 64u
#define ENTRY_HEADER_BYTES 40u
#define SLICE_HEADER_BYTES 40u
#define SEGMENT_FOOTER_BYTES 512u
#define HARDSTATE_COPY_BYTES 4096u
#define NODE_COPY_BYTES 4096u
#define CHECKPOINT_HEADER_BYTES 64u
#define INDEX_HEADER_BYTES 64u
#define INDEX_PARTITION_BYTES 48u
#define INDEX_POINT_BYTES 24u

/* An entry is no longer than this, and a group write no longer than its header and such an
 * entry. */
#define ENTRY_BYTES_MAX (UINT32_C(32) << 20)
#define GROUP_BYTES_MAX (GROUP_HEADER_BYTES + ENTRY_BYTES_MAX)
#define ENTRY_SLICES_MAX 65535u

enum entry_kind {
        ENTRY_NOOP = 1,
        ENTRY_MEMBERSHIP = 2,
        ENTRY_PRODUCE = 3,
        ENTRY_GROUP = 4,
        ENTRY_ADMIN = 5,
        ENTRY_CHECKPOINT_MARK = 6,
        _ENTRY_KIND_MAX,
        _ENTRY_KIND_INVALID = -EINVAL,
};

enum intent_kind {
        INTENT_NONE = 0,
        INTENT_TRUNCATE = 1,
        INTENT_INSTALL = 2,
};
