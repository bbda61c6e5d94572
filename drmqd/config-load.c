/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Files, environment and command line to one configuration.
 *
 * I1: what goes wrong with one line is a note; the others are still read, so that one run tells
 *     all.
 */

#include "drmqd/config-load.h"

#include <dirent.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <syslog.h>

#include "base/alloc.h"
#include "base/bug.h"
#include "base/feature-level.h"
#include "base/text/format.h"
#include "base/fs.h"
#include "base/text/ini.h"
#include "drmqd/config-cluster.h"
#include "drmqd/config-names.h"
#include "drmqd/config-peers.h"
#include "drmqd/config-stray.h"
#include "proto/frame.h"
#include "state/cluster/cluster.h"

#define ENVIRONMENT_PREFIX "DRMQ_"
/* All nodes of a machine read the files of this name. */
#define MACHINE_NAME "drmq"
#define UNKNOWN_ADVICE "; remove it, or see drmq.conf(5) for the right name"

/* Notes */

void config_notes_done(struct config_notes *n) {
        assert(n);

        for (size_t i = 0; i < n->n; i++) {
                mem_free(n->notes[i].file);
                mem_free(n->notes[i].text);
        }
        mem_free(n->notes);
        *n = (struct config_notes){};
}

int config_notes_add(struct config_notes *n, int level, const char *file, const char *format, ...) {
        _cleanup_(mem_freep) char *text = NULL, *name = NULL;
        char line[1024];
        size_t *count;
        va_list ap;

        assert(n);

        count = level <= LOG_ERR ? &n->n_errors : &n->n_others;
        if ((*count)++ > CONFIG_NOTES_MAX)
                return 0;

        va_start(ap, format);
        (void) vsnprintf(line, sizeof(line), format, ap);
        va_end(ap);
        if (*count > CONFIG_NOTES_MAX)
                (void) snprintf(line, sizeof(line), "Further configuration messages are not shown");

        text = mem_strdup(line);
        name = file ? mem_strdup(file) : NULL;
        if (!text || (file && !name) || !grow(n->notes, n->n_allocated, n->n + 1))
                return -ENOMEM;

        n->notes[n->n++] = (struct config_note){ .level = level,
                                                 .file = TAKE_PTR(name),
                                                 .text = TAKE_PTR(text) };
        return 0;
}

/* One assignment */

/* @place: where it stands, as people read it. */
static int assign(struct config *c,
                  const struct config_key *k,
                  const char *value,
                  enum config_source source,
                  const char *place,
                  const char *file,
                  struct config_notes *notes) {
        _cleanup_(mem_freep) char *why = NULL;
        int r;

        r = config_assign(c, k, value, source, place);
        if (r >= 0 || r == -ENOMEM)
                return r;

        why = config_key_complain(k, value, r);
        return why ? config_notes_add(notes, LOG_ERR, file, "%s: %s", place, why) : -ENOMEM;
}

/* Files */

struct file_reader {
        struct config *config;
        struct config_notes *notes;
        const char *name;
        enum config_source source;
        bool skips; /* the section is unknown, which has been said */
};

static int read_section(struct file_reader *f, const struct ini_line *line) {
        _cleanup_(mem_freep) char *suggestion = NULL;

        f->skips = !config_section_is_known(line->section, strlen(line->section));
        if (!f->skips)
                return 0;

        suggestion = config_suggest_section(line->section);
        if (!suggestion)
                return -ENOMEM;
        return config_notes_add(f->notes,
                                LOG_ERR,
                                f->name,
                                "%s:%u: Unknown section [%s]%s",
                                f->name,
                                line->number,
                                line->section,
                                suggestion[0] ? suggestion : UNKNOWN_ADVICE);
}

/* Assigns the value of @line to @k, without its quotes and its trailing comment. A path is assigned
 * as written, because a node may already have its data under that exact name (see
 * config_check_stray()). The paths of [cold] are stripped like other values, because no release has
 * read them as written. */
static int
read_value(struct file_reader *f, const struct config_key *k, const struct ini_line *line) {
        _cleanup_(mem_freep) char *place = mem_asprintf("%s:%u", f->name, line->number);
        _cleanup_(mem_freep) char *value = mem_strdup(line->value);

        if (!place || !value)
                return -ENOMEM;

        if (!config_key_is_path(k) || strncmp(k->name, "cold.", strlen("cold.")) == 0) {
                (void) ini_cut_comment(value, /* is_list= */ k->type >= CONFIG_PEERS);
                (void) ini_cut_quotes(value);
        }
        return assign(f->config, k, value, f->source, place, f->name, f->notes);
}

static int read_assignment(struct file_reader *f, const struct ini_line *line) {
        _cleanup_(mem_freep) char *name = NULL, *text = NULL;
        const struct config_key *k = NULL;

        if (line->section) {
                name = mem_asprintf("%s.%s", line->section, line->key);
                if (!name)
                        return -ENOMEM;
                k = config_key_find(name, strlen(name));
        }

        if (!k) /* the full name, "log.max_age", is valid in any section */
                k = config_key_find(line->key, strlen(line->key));
        if (k)
                return read_value(f, k, line);

        if (f->notes->n_errors > CONFIG_NOTES_MAX)
                return 0;
        text = config_suggest(line->section, line->key);
        if (!text)
                return -ENOMEM;
        return config_notes_add(f->notes,
                                LOG_ERR,
                                f->name,
                                "%s:%u: Unknown key \"%s\" %s%s%s%s",
                                f->name,
                                line->number,
                                line->key,
                                line->section ? "in [" : "outside of a section",
                                line->section ? line->section : "",
                                line->section ? "]" : "",
                                text[0] ? text : UNKNOWN_ADVICE);
}

static int on_line(void *userdata, const struct ini_line *line) {
        struct file_reader *f = userdata;

        switch (line->kind) {
        case INI_SECTION:
                return read_section(f, line);
        case INI_ASSIGNMENT:
                return f->skips ? 0 : read_assignment(f, line);
        case INI_MALFORMED:
        default:
                return config_notes_add(
                        f->notes, LOG_ERR, f->name, "%s:%u: %s", f->name, line->number, line->why);
        }
}

int config_read(struct config *c,
                const char *name,
                const char *text,
                size_t n,
                struct config_notes *notes) {
        struct file_reader f = { .config = c, .notes = notes, .name = name, .source = CONFIG_FILE };

        assert(c);
        assert(name);
        assert(notes);

        return ini_parse(text, n, on_line, &f);
}

/* Return: 1 read; 0 it cannot be, which was noted; -ENOENT there is none; -ENOMEM. */
static int read_file(struct config *c,
                     const char *path,
                     enum config_source source,
                     struct config_notes *notes) {
        struct file_reader f = { .config = c, .notes = notes, .name = path, .source = source };
        _cleanup_(mem_freep) char *text = NULL;
        struct stat st;
        size_t n;
        int r;

        /* Nothing may come out of it for ever, and a node that reloads would stand still. */
        if (stat(path, &st) >= 0 && S_ISFIFO(st.st_mode))
                return config_notes_add(
                        notes, LOG_ERR, path, "Cannot read %s: it is a pipe, not a file", path);

        r = fs_read_file(path, INI_BYTES_MAX, &text, &n);
        if (r == -ENOENT || r == -ENOMEM)
                return r;
        if (r < 0)
                return config_notes_add(
                        notes, LOG_ERR, path, "Cannot read %s: %s", path, strerrordesc_np(-r));

        r = ini_parse(text, n, on_line, &f);
        if (r >= 0)
                r = config_notes_add(notes, LOG_INFO, path, "Read configuration %s", path);
        return r < 0 ? r : 1;
}

/* Drop-ins: of one name the first that is found counts. */
struct dropins {
        struct dropin {
                char *name;
                char *path;
        } * files;
        size_t n;
        size_t n_allocated;
};

static void dropins_done(struct dropins *d) {
        for (size_t i = 0; i < d->n; i++) {
                mem_free(d->files[i].name);
                mem_free(d->files[i].path);
        }
        mem_free(d->files);
}

static bool is_dropin(const char *name) {
        size_t n = strlen(name);

        return n > strlen(".conf") && name[0] != '.' && streq(name + n - strlen(".conf"), ".conf");
}

static bool dropins_have(const struct dropins *d, const char *name) {
        for (size_t i = 0; i < d->n; i++)
                if (streq(d->files[i].name, name))
                        return true;
        return false;
}

static int dropins_add(struct dropins *d, const char *dir, const char *name) {
        _cleanup_(mem_freep) char *copy = NULL, *path = NULL;

        copy = mem_strdup(name);
        path = mem_asprintf("%s/%s", dir, name);
        if (!copy || !path || !grow(d->files, d->n_allocated, d->n + 1))
                return -ENOMEM;

        d->files[d->n++] = (struct dropin){ .name = TAKE_PTR(copy), .path = TAKE_PTR(path) };
        return 0;
}

/* The drop-ins of one folder, which may not exist. */
static int dropins_list(struct dropins *d, const char *dir, struct config_notes *notes) {
        struct dirent *e;
        int r = 0;
        DIR *s;

        s = opendir(dir);
        if (!s)
                return errno == ENOENT ? 0
                                       : config_notes_add(notes,
                                                          LOG_ERR,
                                                          dir,
                                                          "Cannot read %s: %s",
                                                          dir,
                                                          strerrordesc_np(errno));

        while (r >= 0 && (e = readdir(s)))
                if (is_dropin(e->d_name) && !dropins_have(d, e->d_name))
                        r = dropins_add(d, dir, e->d_name);
        (void) closedir(s);
        return r;
}

static int compare_dropins(const void *a, const void *b) {
        return strcmp(((const struct dropin *) a)->name, ((const struct dropin *) b)->name);
}

static int dropins_read(struct dropins *d,
                        struct config *c,
                        enum config_source source,
                        struct config_notes *notes) {
        if (d->n > 0)
                qsort(d->files, d->n, sizeof(d->files[0]), compare_dropins);

        for (size_t i = 0; i < d->n; i++) {
                int r = read_file(c, d->files[i].path, source, notes);

                if (r < 0 && r != -ENOENT) /* gone since it was listed */
                        return r;
        }
        return 0;
}

/* --config: FILE, which must exist, and FILE.d. */
static int load_file(struct config *c, const char *file, struct config_notes *notes) {
        _cleanup_(dropins_done) struct dropins d = {};
        _cleanup_(mem_freep) char *dir = NULL;
        int r;

        r = read_file(c, file, CONFIG_FILE, notes);
        if (r == -ENOENT)
                r = config_notes_add(
                        notes, LOG_ERR, file, "Cannot read %s: %s", file, strerrordesc_np(ENOENT));
        if (r < 0)
                return r;

        dir = mem_asprintf("%s.d", file);
        if (!dir)
                return -ENOMEM;
        r = dropins_list(&d, dir, notes);
        return r < 0 ? r : dropins_read(&d, c, CONFIG_FILE, notes);
}

/* NAME.conf of the first folder that has it, and the drop-ins of all. */
static int
load_by_name(struct config *c, const char *name, const char *path, struct config_notes *notes) {
        const enum config_source source =
                streq(name, MACHINE_NAME) ? CONFIG_MACHINE_FILE : CONFIG_FILE;
        _cleanup_(dropins_done) struct dropins d = {};
        bool is_found = false;
        int r;

        for (const char *folder = path; *folder; folder += strspn(folder, ":")) {
                int n = (int) strcspn(folder, ":");
                _cleanup_(mem_freep) char *file = mem_asprintf("%.*s/%s.conf", n, folder, name);
                _cleanup_(mem_freep) char *dir = mem_asprintf("%.*s/%s.conf.d", n, folder, name);

                if (!file || !dir)
                        return -ENOMEM;

                r = is_found ? 0 : read_file(c, file, source, notes);
                if (r < 0 && r != -ENOENT)
                        return r;
                is_found = is_found || r >= 0;
                r = dropins_list(&d, dir, notes);
                if (r < 0)
                        return r;
                folder += n;
        }

        return dropins_read(&d, c, source, notes);
}

/* Environment and command line */

/* DRMQ_SECTION_KEY. */
static void environment_name(char *dest, size_t n_dest, const struct config_key *k) {
        size_t n = strlen(ENVIRONMENT_PREFIX);

        assert(n + strlen(k->name) < n_dest);
        memcpy(dest, ENVIRONMENT_PREFIX, n);
        for (const char *p = k->name; *p; p++)
                dest[n++] = *p >= 'a' && *p <= 'z' ? (char) (*p & ~0x20) : *p == '.' ? '_' : *p;
        dest[n] = 0;
}

/* The key of a variable "NAME=value", and where its value is; NULL: it is none's. */
static const struct config_key *environment_key(const char *variable, const char **ret_value) {
        const char *equals = strchr(variable, '=');
        char name[128];

        for (size_t i = 0; equals && i < config_n_keys; i++) {
                environment_name(name, sizeof(name), config_keys + i);
                if (strlen(name) == (size_t) (equals - variable) &&
                    memcmp(name, variable, strlen(name)) == 0) {
                        *ret_value = equals + 1;
                        return config_keys + i;
                }
        }
        return NULL;
}

/* Rejects a variable that is named after a key but omits the key's section, and perhaps its
 * "_FILE", such as DRMQ_ADMIN_PASSWORD. Names of up to three letters, such as DRMQ_URL and DRMQ_CA,
 * are ignored because they belong to the clients. */
static int check_guessed_variable(const char *variable, struct config_notes *notes) {
        const char *guess = variable + strlen(ENVIRONMENT_PREFIX);
        const size_t n = strcspn(guess, "=");
        char name[128];

        for (size_t i = 0; n > strlen("URL") && i < config_n_keys; i++) {
                const char *key = strchr(config_keys[i].name, '.') + 1;

                if (strncasecmp(key, guess, n) != 0 || (key[n] && !streq(key + n, "_file")))
                        continue;
                environment_name(name, sizeof(name), config_keys + i);
                return config_notes_add(notes,
                                        LOG_ERR,
                                        /* file= */ NULL,
                                        "Unknown variable " ENVIRONMENT_PREFIX
                                        "%.*s; did you mean %s?",
                                        (int) n,
                                        guess,
                                        name);
        }
        return 0;
}

/* Kubernetes sets such variables for each service of a namespace, and a service can have a name like drmq-cluster. */
static bool is_service_link(const char *variable) {
        static const char *const patterns[] = {
                "*_SERVICE_HOST=*", "*_SERVICE_PORT*=*", "*_PORT_[0-9]*=*", "*_PORT=*://*"
        };

        for (size_t i = 0; i < ELEMENTSOF(patterns); i++)
                if (fnmatch(patterns[i], variable, 0) == 0)
                        return true;
        return false;
}

/* Checks an environment variable that names no key. If it begins with DRMQ_, a section and an
 * underscore, it is an error if it resembles a particular key, and a warning otherwise. If it has
 * no known section, check_guessed_variable() decides. */
static int check_foreign_variable(const char *variable, struct config_notes *notes) {
        _cleanup_(mem_freep) char *section = NULL, *key = NULL, *suggestion = NULL;
        const char *rest = variable + strlen(ENVIRONMENT_PREFIX);
        const char *underscore, *equals;

        if (strncmp(variable, ENVIRONMENT_PREFIX, strlen(ENVIRONMENT_PREFIX)) != 0 ||
            is_service_link(variable))
                return 0;
        underscore = strchr(rest, '_');
        equals = strchr(rest, '=');
        if (!underscore || !equals || underscore > equals)
                return check_guessed_variable(variable, notes);

        section = mem_strndup(rest, (size_t) (underscore - rest));
        key = mem_strndup(underscore + 1, (size_t) (equals - underscore - 1));
        if (!section || !key)
                return -ENOMEM;
        for (char *p = section; *p; p++)
                if (*p >= 'A' && *p <= 'Z')
                        *p = (char) (*p | 0x20);
        if (!config_section_is_known(section, strlen(section)))
                return check_guessed_variable(variable, notes);

        suggestion = config_suggest(section, key);
        if (!suggestion)
                return -ENOMEM;
        return config_notes_add(notes,
                                suggestion[0] ? LOG_ERR : LOG_WARNING,
                                /* file= */ NULL,
                                "Unknown variable %.*s%s",
                                (int) (equals - variable),
                                variable,
                                suggestion[0] ? suggestion : ", which is ignored");
}

static int
load_environment(struct config *c, char *const *environment, struct config_notes *notes) {
        for (; environment && *environment; environment++) {
                const struct config_key *k;
                char name[128];
                const char *value;
                int r;

                k = environment_key(*environment, &value);
                if (k) {
                        environment_name(name, sizeof(name), k);
                        r = assign(c, k, value, CONFIG_ENVIRONMENT, name, /* file= */ NULL, notes);
                } else
                        r = check_foreign_variable(*environment, notes);
                if (r < 0)
                        return r;
        }

        return 0;
}

static int load_arguments(struct config *c,
                          const struct config_argument *arguments,
                          size_t n,
                          struct config_notes *notes) {
        for (size_t i = 0; i < n; i++) {
                const struct config_argument *a = arguments + i;
                int r;

                r = assign(c, a->key, a->value, CONFIG_COMMAND_LINE, a->option, NULL, notes);
                if (r < 0)
                        return r;
        }

        return 0;
}

/* The whole */

/* Names what says nothing of its name itself: "node" and its number. */
static int fill_name(struct config *c) {
        if (c->node_name)
                return 0;

        c->node_name = mem_asprintf("node%" PRIu64, c->broker.node_id == 0 ? 1 : c->broker.node_id);
        return c->node_name ? 0 : -ENOMEM;
}

/* The name by which a node's files are searched: what drmq.conf, environment and command line make
 * of it. New string; NULL: no memory. */
static char *search_name(const struct config_sources *sources, const char *path) {
        struct config_notes notes = {};
        struct config c;
        char *name = NULL;
        int r;

        config_init(&c);
        r = load_by_name(&c, MACHINE_NAME, path, &notes);
        if (r >= 0)
                r = load_environment(&c, sources->environment, &notes);
        if (r >= 0)
                r = load_arguments(&c, sources->arguments, sources->n_arguments, &notes);
        if (r >= 0)
                r = fill_name(&c);
        if (r >= 0)
                name = TAKE_PTR(c.node_name);
        config_notes_done(&notes);
        config_done(&c);
        return name;
}

static int
load_all(const struct config_sources *sources, struct config *c, struct config_notes *notes) {
        _cleanup_(mem_freep) char *name = NULL;
        int r;

        if (sources->file)
                r = load_file(c, sources->file, notes);
        else {
                const char *path = sources->path ? sources->path : CONFIG_PATH_DEFAULT;

                name = search_name(sources, path);
                r = name ? load_by_name(c, MACHINE_NAME, path, notes) : -ENOMEM;
                if (r >= 0 && !streq(name, MACHINE_NAME))
                        r = load_by_name(c, name, path, notes);
        }
        if (r >= 0)
                r = load_environment(c, sources->environment, notes);
        if (r >= 0)
                r = load_arguments(c, sources->arguments, sources->n_arguments, notes);
        if (r >= 0 && sources->cluster)
                r = config_add_cluster(c, sources->cluster, notes);
        if (r < 0)
                return r;

        if (!c->node_name)
                c->node_name = TAKE_PTR(name);
        r = fill_name(c);
        if (r < 0)
                return r;
        if (!c->data_dir)
                c->data_dir = mem_asprintf("/var/lib/drmq/%s", c->node_name);
        r = c->data_dir ? config_apply_peers(c, notes) : -ENOMEM;
        return r < 0 ? r : config_check(c, notes);
}

int config_load(const struct config_sources *sources,
                struct config *ret,
                struct config_notes *notes) {
        struct config c;
        int r;

        assert(sources);
        assert(ret);
        assert(notes);

        config_init(&c);
        r = load_all(sources, &c, notes);
        if (r >= 0 && notes->n_errors > 0)
                r = -EINVAL;
        if (r < 0) {
                config_done(&c);
                return r;
        }

        *ret = c;
        return 0;
}

/* What goes together */

static bool address_equals(const struct address *a, const struct address *b) {
        if (a->path || b->path)
                return a->path && b->path && streq(a->path, b->path);
        return a->port == b->port && a->port != 0 && streq(a->host, b->host);
}

static int check_addresses(const struct config *c, struct config_notes *notes) {
        struct address advertise;
        int r;

        for (size_t i = 0; i < c->n_listen; i++)
                for (size_t j = 0; j < i; j++)
                        if (address_equals(c->listen + i, c->listen + j)) {
                                _cleanup_(mem_freep) char *text = format_address(c->listen + i);

                                r = text ? config_notes_add(notes,
                                                            LOG_ERR,
                                                            NULL,
                                                            "node.listen lists %s twice",
                                                            text)
                                         : -ENOMEM;
                                if (r < 0)
                                        return r;
                        }

        if (!c->advertise)
                return 0;
        r = parse_address(c->advertise, DEFAULT_PORT, &advertise);
        if (r < 0)
                return r;
        r = advertise.path || (advertise.port != 0 && !address_is_any(&advertise))
                    ? 0
                    : config_notes_add(notes,
                                       LOG_ERR,
                                       NULL,
                                       "node.advertise is %s: clients cannot connect to %s",
                                       c->advertise,
                                       advertise.port == 0 ? "port 0" : "a wildcard address");
        address_done(&advertise);
        return r;
}

static int check_cluster(const struct config *c, struct config_notes *notes) {
        struct broker_peer *nodes;
        size_t n;
        int r;

        if (c->peers && c->join) {
                r = config_notes_add(notes,
                                     LOG_ERR,
                                     NULL,
                                     "cluster.peers and cluster.join cannot be combined: use "
                                     "cluster.peers to bootstrap a new cluster, or cluster.join to "
                                     "join an existing one");
                if (r < 0)
                        return r;
        }
        if (c->broker.election_timeout_usec < 2 * c->broker.heartbeat_usec) {
                r = config_notes_add(notes,
                                     LOG_ERR,
                                     NULL,
                                     "cluster.election_timeout is less than two times "
                                     "cluster.heartbeat: a single late heartbeat would trigger an "
                                     "election");
                if (r < 0)
                        return r;
        }
        if (c->broker.feature_level > 0 && c->broker.feature_level < FEATURE_LEVEL_FLOOR) {
                r = config_notes_add(
                        notes,
                        LOG_ERR,
                        NULL,
                        "cluster.feature_level is %" PRIu64
                        ", but this version serves only at level %u or above. Remove the setting."
                        " The data is then raised to that level, and older versions reject it",
                        c->broker.feature_level,
                        FEATURE_LEVEL_FLOOR);
                if (r < 0)
                        return r;
        }
        if (c->broker.feature_level > FEATURE_LEVEL_MAX && !BUG(LATER_LEVEL)) {
                r = config_notes_add(notes,
                                     LOG_ERR,
                                     NULL,
                                     "cluster.feature_level is %" PRIu64
                                     ", but this version supports only %u to %u",
                                     c->broker.feature_level,
                                     FEATURE_LEVEL_FLOOR,
                                     FEATURE_LEVEL_MAX);
                if (r < 0)
                        return r;
        }

        r = config_nodes_new(c->peers, /* join= */ NULL, &nodes, &n);
        if (r < 0)
                return r;
        for (size_t i = 0; i < n && r >= 0; i++) {
                for (size_t j = 0; j < i && r >= 0; j++)
                        if (nodes[i].node_id == nodes[j].node_id)
                                r = config_notes_add(notes,
                                                     LOG_ERR,
                                                     NULL,
                                                     "cluster.peers lists node %" PRIu64 " twice",
                                                     nodes[i].node_id);
                        else if (streq(nodes[i].address, nodes[j].address))
                                r = config_notes_add(
                                        notes,
                                        LOG_ERR,
                                        NULL,
                                        "cluster.peers lists %s twice, for node %" PRIu64
                                        " and node %" PRIu64,
                                        nodes[i].address,
                                        nodes[j].node_id,
                                        nodes[i].node_id);
        }
        config_nodes_free(nodes, n);
        return r;
}

int config_check(const struct config *c, struct config_notes *notes) {
        int r;

        assert(c);
        assert(notes);

        r = check_addresses(c, notes);
        if (r >= 0)
                r = config_check_stray(c, notes);
        if (r >= 0)
                r = check_cluster(c, notes);
        if (r < 0)
                return r;

        if (c->broker.request_budget_bytes < 2 * (uint64_t) REQUEST_BYTES_MAX)
                r = config_notes_add(
                        notes,
                        LOG_WARNING,
                        NULL,
                        "limits.request_bytes is less than two requests of the largest "
                        "size (16M each): receiving one such request blocks other "
                        "large requests");
        if (r >= 0 && c->broker.fetch_budget_bytes < FRAME_BYTES_MAX)
                r = config_notes_add(notes,
                                     LOG_WARNING,
                                     NULL,
                                     "limits.fetch_bytes is less than one response of the largest "
                                     "size (24M): consumers of large messages will wait for each "
                                     "other");
        if (r >= 0 && c->broker.checkpoint_bytes < c->broker.segment_bytes)
                r = config_notes_add(notes,
                                     LOG_WARNING,
                                     NULL,
                                     "log.checkpoint_size is less than log.segment_size: "
                                     "checkpoints will be written more often than segments can be "
                                     "deleted");
        if (r >= 0 && c->broker.log_max_bytes > 0 &&
            c->broker.log_max_bytes < 4 * c->broker.segment_bytes)
                r = config_notes_add(notes,
                                     LOG_WARNING,
                                     NULL,
                                     "log.max_bytes is less than four times log.segment_size: "
                                     "retention deletes only whole segments, and never the active "
                                     "one");
        if (r >= 0 && c->broker.log_max_bytes > 0 &&
            c->broker.log_max_bytes < c->broker.checkpoint_bytes)
                r = config_notes_add(notes,
                                     LOG_WARNING,
                                     NULL,
                                     "log.max_bytes is less than log.checkpoint_size: retention "
                                     "deletes only segments that a checkpoint covers");
        return r;
}

/* Reload */

static void swap(void *a, void *b, size_t n) {
        uint8_t *p = a, *q = b;

        for (size_t i = 0; i < n; i++) {
                uint8_t t = p[i];

                p[i] = q[i];
                q[i] = t;
        }
}

static void swap_value(struct config *a, struct config *b, const struct config_key *k) {
        size_t n = k->type == CONFIG_BOOL        ? sizeof(bool)
                   : k->type == CONFIG_ADDRESSES ? sizeof(a->listen)
                   : k->type >= CONFIG_NAME      ? sizeof(char *)
                                                 : sizeof(uint64_t);

        swap((char *) a + k->member, (char *) b + k->member, n);
        if (k->type == CONFIG_ADDRESSES)
                swap(&a->n_listen, &b->n_listen, sizeof(a->n_listen));
}

/* Texts of what is new; NULL where nothing is. */
struct changes {
        char *texts[CONFIG_KEYS_MAX];
};

static void changes_done(struct changes *c) {
        for (size_t i = 0; i < config_n_keys; i++)
                mem_free(c->texts[i]);
}

/* Whose values are taken over. */
enum concern {
        CONCERN_ALL,
        CONCERN_CLUSTER, /* of keys of the cluster of which the node says nothing itself */
};

static bool is_concerned(const struct config *c, size_t i, enum concern concern) {
        return concern == CONCERN_ALL || (config_key_is_of_cluster(config_keys + i) &&
                                          c->origins[i].source <= CONFIG_CLUSTER);
}

/* What nobody says may have been filled in meanwhile: it stays as it is. */
static bool stays_default(const struct config *c, const struct config *fresh, size_t i) {
        return c->origins[i].source == CONFIG_DEFAULT && fresh->origins[i].source == CONFIG_DEFAULT;
}

bool config_differs(const struct config *c,
                    const struct config *fresh,
                    const struct config_key *k) {
        _cleanup_(mem_freep) char *before = NULL, *after = NULL;
        const size_t i = (size_t) (k - config_keys);

        if (c->origins[i].source <= CONFIG_CLUSTER && fresh->origins[i].source <= CONFIG_CLUSTER)
                return false;
        before = config_format(c, k);
        after = config_format(fresh, k);
        return before && after && !streq(before, after);
}

static int changes_find(struct changes *changes,
                        const struct config *c,
                        const struct config *fresh,
                        enum concern concern,
                        struct config_notes *notes) {
        for (size_t i = 0; i < config_n_keys; i++) {
                const struct config_key *k = config_keys + i;
                _cleanup_(mem_freep) char *before = config_format(c, k);
                _cleanup_(mem_freep) char *after = config_format(fresh, k);
                int r;

                if (!before || !after)
                        return -ENOMEM;
                if (streq(before, after) || stays_default(c, fresh, i) ||
                    !is_concerned(c, i, concern))
                        continue;

                r = k->can_reload ? config_notes_add(notes,
                                                     LOG_INFO,
                                                     NULL,
                                                     "%s is now %s (was %s)",
                                                     k->name,
                                                     after,
                                                     before)
                                  : config_notes_add(
                                            notes,
                                            LOG_WARNING,
                                            NULL,
                                            "%s stays %s until a restart: the new value is %s (%s)",
                                            k->name,
                                            before,
                                            after,
                                            fresh->origins[i].where ? fresh->origins[i].where
                                                                    : "default");
                if (r < 0)
                        return r;
                changes->texts[i] = TAKE_PTR(after);
        }
        return 0;
}

static int take_over(struct config *c,
                     struct config *fresh,
                     enum concern concern,
                     struct config_notes *notes) {
        _cleanup_(changes_done) struct changes changes = {};
        int r, n_changed = 0;

        r = changes_find(&changes, c, fresh, concern, notes);
        if (r < 0)
                return r;

        for (size_t i = 0; i < config_n_keys; i++) {
                const struct config_key *k = config_keys + i;

                if (!is_concerned(c, i, concern))
                        continue;
                c->pending[i] = mem_free(c->pending[i]);
                if (changes.texts[i] && !k->can_reload) {
                        c->pending[i] = TAKE_PTR(changes.texts[i]);
                        continue;
                }
                if (stays_default(c, fresh, i))
                        continue;
                n_changed += changes.texts[i] != NULL;
                swap_value(c, fresh, k);
                swap(c->origins + i, fresh->origins + i, sizeof(c->origins[i]));
        }

        return n_changed;
}

int config_reload(struct config *c, struct config *fresh, struct config_notes *notes) {
        assert(c);
        assert(fresh);
        assert(notes);

        return take_over(c, fresh, CONCERN_ALL, notes);
}

int config_follow(struct config *c, const struct cluster *cluster, struct config_notes *notes) {
        struct config fresh;
        int r;

        assert(c);
        assert(cluster);
        assert(notes);

        config_init(&fresh);
        r = config_add_cluster(&fresh, cluster, notes);
        if (r >= 0)
                r = take_over(c, &fresh, CONCERN_CLUSTER, notes);
        config_done(&fresh);
        if (r > 0)
                (void) config_check(c, notes); /* it has changed, whether or not that can be told */
        return r;
}
