/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The clock of a shard's timers: delays, back-offs and held leases. It is normally the append time. Append
 * times never decrease, so they stay ahead of a wall clock that was set back, and advance at half speed until
 * it has caught up. The leader then logs their lead, and the timer clock is the append time minus the lead.
 *
 *  I1  The lead shrinks by as much as the append time advances, so the timer clock runs at full speed.
 *  I2  If the timer clock is set back, back-offs and held leases keep the time that they have left. The delay
 *      index does not change, because producers chose its times. A delayed batch outside the index may
 *      become ready early, and is then deferred again when it is read.
 *
 * GROUP_OP_CLOCK and the checkpoint section both consist of the lead in ms.
 */

#include "base/bytes.h"

struct state;

/* Returns the timer clock for an entry with @append_ms, if that were applied next. */
int64_t timer_clock_at(const struct state *s, int64_t append_ms);
/* Returns the timer clock of the last entry that was applied. */
int64_t timer_clock_ms(const struct state *s);
/* Needs feature level 8. */
void timer_clock_write(struct byte_writer *w, uint64_t lead_ms);

/* For the rest of lib/state. Those with a result return 0 or -EBADMSG. */
void timer_clock_advance(struct state *s, int64_t append_ms);
bool timer_clock_is_used(const struct state *s);
void timer_clock_encode(const struct state *s, struct byte_writer *w);
int timer_clock_decode(struct state *s, struct byte_reader *b);
