/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Two mirrors copy the same endless source, which has gaps, into one topic after another. They keep no state but the
 * ends that they are told. A promoter tries to write to the topic, promotes it, writes, and reads it. The checkers:
 *
 *     mirrored  the topic is a prefix of the source, offset by offset, and has all that a mirror was told it has
 *     promoted  no other write succeeds before the promotion; after it, none is rejected and no mirror's succeeds
 */

#include "tests/sim/actors/clients.h"

struct sim_mirrors;

struct sim_mirrors *sim_mirrors_start(struct sim_clients *all, uint64_t seed);
void sim_mirrors_calm(struct sim_mirrors *m);
bool sim_mirrors_are_done(const struct sim_mirrors *m);
struct sim_mirrors *sim_mirrors_free(struct sim_mirrors *m);
