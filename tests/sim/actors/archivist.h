/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * Gives the cluster a bucket, and makes it fail. A client switches tiering on for the topics of all other
 * parts of the run, so that their checkers apply to cold data too. It also fills and deletes a topic of its
 * own, and rereads old messages from changing nodes. check-cold.h watches the bucket.
 */

#include "tests/sim/actors/clients.h"

struct sim_archivist;

/* Call it before the servers start, and free it after they have ended. */
struct sim_archivist *
sim_archivist_start(struct sim_clients *all, struct sim_server *servers, uint64_t seed);
struct sim_archivist *sim_archivist_free(struct sim_archivist *a);

/* Starts the client. Its topic affects the placement of those that are created later. */
void sim_archivist_begin(struct sim_archivist *a);
/* Call it after each event. */
void sim_archivist_look(struct sim_archivist *a);
/* Ends the faults of the bucket, and the client's own writing and reading. */
void sim_archivist_calm(struct sim_archivist *a);
/* Returns whether the bucket holds exactly what it should. Call it when no client writes any more. */
bool sim_archivist_is_done(struct sim_archivist *a);
