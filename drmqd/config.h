/* SPDX-License-Identifier: Apache-2.0 */
#pragma once

/*
 * What the daemon is told: the table of keys "section.key", and the values they have. Every key has
 * a type, a default and a range; drmq.conf(5) lists them, and a test holds the page and the sample
 * (systemd/node.conf) to the table.
 *
 * A new key is one line in the table (config.c), a member of struct broker_config with its default
 * in broker_config_init() (drmqd/core/broker.h), and an entry in the page and the sample. Where it
 * can be reloaded, broker_reconfigure() applies it.
 *
 * Where values are read from, and in which order, is config-load.h.
 */

#include "base/macro.h"
#include "base/text/parse.h"
#include "base/time.h"
#include "drmqd/core/broker.h"

#define LISTEN_MAX 16u
#define PEERS_MAX 63u
#define DEFAULT_PORT 9092u

enum config_type {
        CONFIG_BOOL,     /* a bool */
        CONFIG_COUNT,    /* from here to CONFIG_CHOICE: a uint64_t */
        CONFIG_SIZE,     /* bytes */
        CONFIG_DURATION, /* usec_t */
        CONFIG_CHOICE,   /* nothing but words */
        CONFIG_NAME,     /* from here to CONFIG_ASKED: a char *, NULL where nothing is said */
        CONFIG_PATH,
        CONFIG_FILENAME,
        CONFIG_URL, /* of a bucket: s3/s3.h */
        CONFIG_TEXT,
        CONFIG_ISSUER,
        CONFIG_ADDRESS,
        CONFIG_LISTENERS, /* drmqd/config-listeners.h */
        /* these two are lists, parted by commas: what is assigned is added */
        CONFIG_PEERS,     /* nodes: ID:HOST:PORT */
        CONFIG_ASKED,     /* addresses of nodes */
        CONFIG_ADDRESSES, /* config.listen: what is assigned is added */
};

/* A value that is said by a word: "never", "off". */
struct config_word {
        const char *text;
        uint64_t value;
};
#define CONFIG_WORDS_MAX 8u

struct config_key {
        const char *name; /* "section.key" */
        enum config_type type;
        size_t member; /* of struct config */
        /* of numbers; both included, and words are beside the range */
        uint64_t min, max;
        const char *default_text;
        bool can_reload;
        const char *help; /* a few words */
        struct config_word words[CONFIG_WORDS_MAX];
};

/* All of them, in the order of the page; those of a section are together. */
extern const struct config_key config_keys[];
extern const size_t config_n_keys;
#define CONFIG_KEYS_MAX 192u

/* Where a value comes from; each wins over those before it. */
enum config_source {
        CONFIG_DEFAULT,
        CONFIG_CLUSTER,      /* shard 0 says it to all nodes: drmqd/config-cluster.h */
        CONFIG_MACHINE_FILE, /* drmq.conf, which all nodes of the machine read */
        CONFIG_FILE,
        CONFIG_ENVIRONMENT,
        CONFIG_COMMAND_LINE,
};

struct config_origin {
        enum config_source source;
        /* "FILE:LINE", "DRMQ_SECTION_KEY", "--option"; NULL for the default, empty for the cluster */
        char *where;
};

struct config {
        char *node_name; /* config_load() fills in these two where nothing is said */
        char *data_dir;
        char *advertise; /* NULL: the first TCP address */
        char *advertise_on;
        char *gateway, *address_file;
        char *rack;
        struct address listen[LISTEN_MAX];
        size_t n_listen;    /* 0: 127.0.0.1, DEFAULT_PORT */
        uint64_t log_level; /* LOG_ERR … LOG_DEBUG */
        uint64_t n_io_threads;
        char *peers; /* "2:host:port,3:host:port" */
        char *join;  /* "host:port,host:port" */
        char *secret_file;
        bool accepts_join_tokens, requires_data;
        char *admin_user, *admin_password_file, *metrics_token_file;
        struct {
                char *certificate_file, *key_file, *client_ca_file, *node_ca_file, *issuer_file;
                char *ca_file, *advertise;
                bool requires_certificate;
        } tls;
        struct {
                char *url, *region, *credentials_file, *profile, *ca_file;
                uint64_t addressing; /* 0: auto; 1: path; 2: virtual */
                usec_t timeout_usec;
        } cold;
        struct {
                char *status_dir;
                usec_t interval_usec,
                        drill_interval_usec; /* 0: that of the timer, if it is enabled */
        } backup;
        bool is_drill;         /* --drill */
        uint64_t sector_bytes; /* 0: ask the device */

        /* The core's part. Its names are set by the shell when it opens the broker. */
        struct broker_config broker;

        struct config_origin origins[CONFIG_KEYS_MAX]; /* by place in the table */
        /* what a reload found, where only a restart takes it; else NULL */
        char *pending[CONFIG_KEYS_MAX];
};

/* The defaults. */
void config_init(struct config *c);
/* Frees what @c holds; it is empty then. */
void config_done(struct config *c);

/* NULL: there is none of that name, of @n characters. */
const struct config_key *config_key_find(const char *name, size_t n);
bool config_key_is_path(const struct config_key *k);
/* "a size from 1M to 1G, or off" in a new string; NULL: no memory. */
char *config_key_describe(const struct config_key *k);
/* Why config_assign() gave @error: "\"1X\" is malformed for log.reserve: it takes …" in a new string;
 * NULL: no memory. */
char *config_key_complain(const struct config_key *k, const char *value, int error);
/* "default", "cluster", "file", "environment", "command line". */
const char *config_source_name(enum config_source source);

/**
 * config_assign() - give a key a value
 * @value: empty: the default again; for a list of addresses, parted by blanks or commas: what is
 *         assigned is added to what the same source said, and replaces what weaker sources said
 * @where: as in struct config_origin; borrows
 *
 * Return: 0; -EINVAL malformed, -ERANGE out of range: the value is as before; -ENOMEM.
 */
int config_assign(struct config *c,
                  const struct config_key *k,
                  const char *value,
                  enum config_source source,
                  const char *where);

/* The nodes of config.peers, and the addresses of config.join; both may be NULL. Returns new array
 * in @ret; config_nodes_free(). Of an address the node id is 0. Return: 0; -EINVAL malformed, or a
 * node id of 0; -ERANGE more than PEERS_MAX; -ENOMEM. */
int config_nodes_new(const char *peers, const char *join, struct broker_peer **ret, size_t *ret_n);
struct broker_peer *config_nodes_free(struct broker_peer *nodes, size_t n);

/* All keys as FRAME_CONFIG has them: config_n_keys of them in a new array,
 * config_settings_free(). -ENOMEM. */
int config_settings_new(const struct config *c, struct broker_setting **ret);
struct broker_setting *config_settings_free(struct broker_setting *settings);
DEFINE_CLEANUP(struct broker_setting *, config_settings_free)

/* The value as it would be written in a file: new string; NULL: no memory. */
char *config_format(const struct config *c, const struct config_key *k);
