/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* Backups of the whole cluster, for DRMQ's own programs; libdrmq does not export these calls. */

#include "drmq.h"

/* A snapshot on any node of the cluster. */
struct snapshot_place {
        const char *name;
        uint64_t node_id; /* 0: the client's node */
};

/* Creates temporary snapshots that together have each shard once. The result is valid until the client's next call.
 * Return: 0; a negative errno. */
int client_backup_create(drmq_client *c, const struct snapshot_place **ret, size_t *ret_n);
/* Like drmq_snapshot_read() and drmq_snapshot_delete(). */
int client_snapshot_read(drmq_client *c,
                         struct snapshot_place place,
                         uint32_t file,
                         uint64_t position,
                         void *p,
                         size_t n,
                         size_t *ret_n);
int client_snapshot_delete(drmq_client *c, struct snapshot_place place);
