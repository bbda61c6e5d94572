/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/* The cluster's secret: from the file that cluster.secret_file names, else from the credential
 * "cluster-secret" of the service manager. */

#include "base/text/parse.h"
#include "drmqd/config.h"

struct secret {
        uint8_t *bytes; /* NULL: there is none */
        size_t n;
};

/**
 * secret_read() - what there is
 * @credentials: $CREDENTIALS_DIRECTORY, or NULL
 * @ret: secret_done()
 *
 * A file has to be of root or of the user that we are, and nobody else may read it; a credential is
 * protected by the manager.
 *
 * Return: an exit status as in sysexits(3): 0, also where there is none; EX_CONFIG it cannot be
 * taken, EX_OSERR no memory. What is wrong has been logged.
 */
int secret_read(const struct config *c, const char *credentials, struct secret *ret);
/* Reads one file, and checks its owner and mode if @is_checked. Returns NULL, or what is wrong with it. */
const char *secret_load(const char *path, bool is_checked, struct secret *ret);
/* Overwrites it. */
void secret_done(struct secret *s);

/**
 * secret_check() - does a node that can be reached at these addresses need one that it has not?
 * @names: "HOST:PORT" or "unix:PATH" of what it listens on
 * @is_member: it belongs to a cluster with others, or is to
 *
 * Return: as secret_read(); EX_CONFIG it is a member, and could be reached from other machines.
 * @ret_is_open: whether it could.
 */
int secret_check(const struct secret *s,
                 const char *const *names,
                 size_t n,
                 bool is_member,
                 bool *ret_is_open);

/* Implements read_join_secrets of struct broker_events. */
int secret_read_for_join(const struct config *c, struct join_secrets *ret);
