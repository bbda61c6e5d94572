/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* struct raft_message as it lies in a frame (struct raft_row), and back. */

#include "proto/table.h"
#include "raft/message.h"

void raft_row_encode(const struct raft_message *m, struct raft_row *ret);
/* All of it is as the sender says. Return: 0; -EBADMSG no such kind, unknown flags, or not zero
 * where it has to be. */
int raft_row_decode(const struct raft_row *row, struct raft_message *ret);
