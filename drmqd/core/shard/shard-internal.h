/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the files of a shard share. shard.c has its life and carries out what Raft wants,
 * shard-append.c brings entries into the log, shard-apply.c from there into the state,
 * shard-send.c to the other members; shard-read.c waits for them; shard-repair.c sees to it that what
 * turns out to be damaged is repaired; shard-compare.c, that a state that drifted is;
 * shard-space.c knows whose disk is nearly full.
 */

#include "drmqd/core/shard/shard.h"

/* The process stops (I5). */
void shard_fail(struct shard *s, int error, const char *what);
/* Carries out what Raft wants after whatever was done to it; again where that leads to more. */
void shard_act(struct shard *s);

/* shard-append.c */
void shard_timers_init(struct shard *s);
/* What raft itself wants in the log, then what arrived, then proposals: as far as there is room. */
void shard_append_more(struct shard *s);
/* Drops all behind @index of what the log was given, or waits for it. Return: 0; as
 * shard_log_truncate(). */
[[nodiscard]] int shard_truncate(struct shard *s, uint64_t index);
/* Nobody's proposal comes to an outcome here any more (I3). */
void shard_give_up_proposals(struct shard *s, int error);
/* All up to there is on disk. */
void shard_tell_persisted(struct shard *s, uint64_t index);

/* shard-apply.c */
/* What a start finds committed. Return: 0; as shard_log_replay(). */
int shard_apply_stored(struct shard *s, uint64_t to_index);
/* What is committed and on disk here, as far as it is at hand, and not too much at once. */
void shard_apply_committed(struct shard *s);
void shard_on_release(struct io_timer *t, void *userdata);
void shard_on_apply_more(struct io_timer *t, void *userdata);
/* A mark has been applied: its checkpoint begins once it is synced (I4). */
void shard_on_checkpoint(void *userdata, const struct checkpoint_outcome *o);
void shard_checkpoint_marked(struct shard *s);
void shard_checkpoint_if_due(struct shard *s);
/* Lets go of what nobody needs in memory any more. */
void shard_trim(struct shard *s);

/* shard-send.c */
void shard_send_more(struct shard *s);
/* What they have read, and still read, is for nobody. No disk is waited for: who leads no more may do so
 * because it is slow. */
void shard_senders_done(struct shard *s);
/* The same for who is no member any more. */
void shard_senders_on_membership(struct shard *s);
/* Waits for them. */
void shard_senders_free(struct shard *s);

/* shard-install.c */
void shard_on_log_installed(struct shard *s, int r, const struct recovery_report *report);
/* Drops all behind @index, unless the log is replaced before that can be done. */
void shard_install_truncate(struct shard *s, uint64_t index);
struct shard_install *shard_install_free(struct shard_install *i);
DEFINE_CLEANUP(struct shard_install *, shard_install_free)

/* shard-repair.c */
/* Whether @m has a voter beside us. */
bool shard_names_others(const struct shard *s, const struct raft_membership *m);
/* An entry is damaged for certain. With others: see shard_has_others(). */
void shard_take_damage(struct shard *s, uint64_t index);
/* An entry cannot be read: it is put back, where another replica has it; else shard_take_damage(). */
void shard_mend(struct shard *s, uint64_t index);
/* Hands leadership over, then tells Raft, where there is something to be told. */
void shard_repair(struct shard *s);
/* Where a start found damage, and all that was missing has been put back and applied: looks whether that was
 * all of it. */
void shard_heal(struct shard *s);
/* The log is another one. */
void shard_forget_damage(struct shard *s);
struct shard_look *shard_look_cancel(struct shard_look *l);

/* shard-read.c */
/* What Raft says of them. */
void shard_reads_confirm(struct shard *s, const struct raft_read_done *done, size_t n);
/* Tells those whose time has come. */
void shard_reads_tell(struct shard *s);
void shard_on_reads_due(struct io_timer *t, void *userdata);
