/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * The node on this machine, as "drmqctl cluster" sees it: its files, its data and its processes. It is either an
 * instance of drmqd@.service, or lives in a directory. Functions return 0, or a negative errno after logging it.
 *
 *  I1  Every step can be repeated, so the commands may be interrupted anywhere.
 *  I2  The file "restart-needed" exists from before the first change of a file until the processes have restarted.
 *  I3  A data directory is discarded only while it is locked, and only if it has never stored anything.
 */

#include <sys/types.h>

#include "base/text/parse.h"
#include "drmqctl/view.h"

/* The gateway accepts 16 host names, and one is the advertised one. */
#define NAMES_MAX 15u

struct names {
        const char *all[NAMES_MAX];
        size_t n;
};

struct machine {
        /* From the command line */
        const char *name, *dir, *listen, *certificates;
        struct address advertise;
        uint32_t tls_port, https_port;
        struct names added, removed; /* further names of the machine */
        bool is_dry_run;
        usec_t timeout_usec;

        const char *config;  /* NAME.conf, which belongs to the operator */
        const char *drop_in; /* the configuration that these commands write */
        const char *files;   /* the directory of the secrets and certificates */
        const char *socket, *data_dir;
        uid_t owner;      /* the daemon's user */
        bool is_restored; /* so the peers in its data and in a saved configuration are gone */

        struct names names;      /* certified in addition to the advertised one */
        const char *also_listen; /* a second address to listen on, or NULL */
        /* Only for a node that was configured by hand, and so lacks the usual files. */
        const char *ca_file, *issuer_file, *tls_address;
};

/* The contents of the files. @issuer is NULL with the operator's certificates. */
struct machine_keys {
        const char *secret, *metrics_token, *issuer, *ca, *certificate, *key;
};

struct machine_data {
        bool exists, has_others, is_used;
        uint8_t cluster_id[16];
        uint64_t incarnation;
};

/* machine.c. Texts stay valid until the program ends. It ends at once if memory runs out (I1). */
const char *setup_keep(char *text);
#define setup_text(...) setup_keep(mem_asprintf(__VA_ARGS__))
const char *setup_random(void);
const char *setup_address(const char *host, uint32_t port);
/* Sets *@ret to NULL if an optional file does not exist. */
int setup_read(const char *path, bool is_optional, const char **ret);
/* Makes a path absolute, and rejects characters that the written files could not quote. */
int setup_path(const char *path, const char **ret);
/* Waits briefly. Returns false after the deadline or an interruption. */
bool setup_pause(usec_t deadline_usec);

int machine_locate(struct machine *m);
const char *machine_file(const struct machine *m, const char *name);
int machine_connect(const struct machine *m, struct view *v);
int machine_inspect(struct machine *m, struct machine_data *ret);
int machine_discard_data(struct machine *m);

/* names.c */
bool is_host(const char *text);
bool names_have(const struct names *names, const char *name);
int names_add(struct names *names, const char *name);
/* Returns the names, each between @prefix and @suffix. */
const char *names_join(const struct names *names, const char *prefix, const char *suffix);
/* Sets m->names from the stored names and the command line. */
int machine_load_names(struct machine *m);
/* Returns "PREFIXhost:port" for each address to listen on. */
const char *machine_listeners(const struct machine *m, const char *prefix, uint32_t port);
const char *setup_default_listen(const char *host);
/* Checks that the advertised name resolves, and chooses the addresses to listen on. */
int machine_choose_listeners(struct machine *m);

/* files.c. @join is NULL on the first node. */
int machine_read_certificates(const char *dir, struct machine_keys *k);
int machine_certify(const struct machine *m, struct machine_keys *k);
int machine_write(const struct machine *m, const struct machine_keys *k, const char *join);
/* Moves the keys that rotate to live/, where the daemon can replace them, and leaves links in their places. */
int machine_move_keys(const struct machine *m);
/* Removes the files of rotations that the cluster has finished without this node. */
int machine_forget_rotations(const struct machine *m);
/* The value of cluster.join that machine_write() has written, or NULL. */
int machine_get_join(const struct machine *m, const char **ret);
/* Gives the node new addresses of all others, for a cluster that has moved as a whole. NULL takes them back. */
int machine_write_peers(const struct machine *m, const char *peers);
/* Whether such a list is in effect. It hides cluster.join. */
bool machine_has_peers(const struct machine *m);
/* Keeps the first node from creating a second cluster if it loses its disk. Call it once the node runs. */
int machine_require_data(const struct machine *m);

/* services.c */
int machine_get(const struct machine *m, const char *key, const char **ret);
const char *machine_gateway_options(const struct machine *m);
const char *machine_log(const struct machine *m);
int machine_stop(const struct machine *m);
int machine_start(const struct machine *m);
int machine_reload(const struct machine *m);
/* Enables and starts a unit. */
int machine_enable(const char *unit);
