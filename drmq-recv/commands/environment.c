/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-recv/commands/environment.h"

#include <unistd.h>

#include "base/alloc.h"

#define HEADER_PREFIX "DRMQ_HEADER_"
#define HEADER_NAME_MAX 255u
/* Only the last headers of a message get variables of their own. */
#define HEADER_VARIABLES_MAX 1024u
#define VALUE_BYTES_MAX ((size_t) 64 << 10)
/* The kernel's limit for one variable, with its name and NUL (MAX_ARG_STRLEN in execve(2)). */
#define VARIABLE_BYTES_MAX ((size_t) 128 << 10)
/* The command needs room for its own arguments when it starts other programs. */
#define ROOM_BYTES_MAX ((size_t) 512 << 10)
#define RESERVED_BYTES ((size_t) 16 << 10)

/* An inherited variable that begins like this would be mistaken for a property of the message. */
static const char *const prefixes[] = {
        "DRMQ_TOPIC=",     "DRMQ_PARTITION=", "DRMQ_OFFSET=",
        "DRMQ_KEY=",       "DRMQ_TIMESTAMP=", "DRMQ_DELIVERY=",
        "DRMQ_HEADERS=",   HEADER_PREFIX,     "DRMQ_HEADERS_INCOMPLETE=",
        "DRMQ_TOMBSTONE=", "DRMQ_PRIORITY=",  "DRMQ_JOB=",
        "DRMQ_ATTEMPT=",   "DRMQ_TASK=",
};

static bool describes_message(const char *variable) {
        for (size_t i = 0; i < ELEMENTSOF(prefixes); i++)
                if (strncmp(variable, prefixes[i], strlen(prefixes[i])) == 0)
                        return true;
        return false;
}

int environment_init(struct environment *e, size_t command_bytes) {
        const size_t limit = (size_t) sysconf(_SC_ARG_MAX);
        size_t n = 0, used = command_bytes + RESERVED_BYTES;

        *e = (struct environment){};
        writer_init_memory(&e->text);
        while (environ && environ[n])
                n++;
        e->variables = new (char *, n + ELEMENTSOF(prefixes) + HEADER_VARIABLES_MAX + 1);
        if (!e->variables)
                return -ENOMEM;
        for (size_t i = 0; i < n; i++)
                if (!describes_message(environ[i])) {
                        e->variables[e->n_inherited++] = environ[i];
                        used += strlen(environ[i]) + 1 + sizeof(char *);
                }
        e->room_bytes = MIN(limit - MIN(used, limit), ROOM_BYTES_MAX);
        return 0;
}

void environment_done(struct environment *e) {
        e->variables = mem_free(e->variables);
        writer_done(&e->text);
}

static void end_variable(struct environment *e) {
        writer_put_byte(&e->text, '\0');
        e->n_added++;
}

/* Ends the variable that begins at @start, or drops it if it is too large. Returns whether it fits. */
static bool end_if_it_fits(struct environment *e, size_t start) {
        if (e->text.n - start >= VARIABLE_BYTES_MAX ||
            e->text.n + e->n_added * sizeof(char *) >= e->room_bytes) {
                e->text.n = start;
                return false;
        }
        end_variable(e);
        return true;
}

static void add_number(struct environment *e, const char *prefix, int64_t value) {
        writer_put_string(&e->text, prefix);
        writer_put_int(&e->text, value);
        end_variable(e);
}

static bool has_nul(const void *p, size_t n) {
        return n > 0 && memchr(p, '\0', n);
}

static void add_text(struct environment *e, const char *prefix, struct run_text text) {
        if (text.n == 0 || has_nul(text.p, text.n))
                return;
        writer_put_string(&e->text, prefix);
        writer_put(&e->text, text.p, text.n);
        end_variable(e);
}

static void add_metadata(struct environment *e, const struct shown *m) {
        writer_put_string(&e->text, "DRMQ_TOPIC=");
        writer_put_string(&e->text, m->topic);
        end_variable(e);
        add_number(e, "DRMQ_PARTITION=", m->partition);
        add_number(e, "DRMQ_OFFSET=", (int64_t) m->offset);
        add_number(e, "DRMQ_TIMESTAMP=", m->timestamp_ms);
        add_number(e, "DRMQ_DELIVERY=", m->delivery);
        add_number(e, "DRMQ_PRIORITY=", m->priority);
        if (!m->value)
                add_number(e, "DRMQ_TOMBSTONE=", 1);
        if (m->key && m->n_key <= VALUE_BYTES_MAX && !has_nul(m->key, m->n_key)) {
                const size_t start = e->text.n;

                writer_put_string(&e->text, "DRMQ_KEY=");
                writer_put(&e->text, m->key, m->n_key);
                (void) end_if_it_fits(e, start);
        }
}

/* Returns whether the headers fit. */
static bool add_headers_json(struct environment *e, const struct shown *m) {
        const size_t start = e->text.n;
        size_t least_bytes = 0;

        for (size_t i = 0; i < m->n_headers; i++)
                least_bytes += m->headers[i].n_value + strlen("\"\",");
        if (least_bytes >= VARIABLE_BYTES_MAX)
                return false;
        writer_put_string(&e->text, "DRMQ_HEADERS=");
        shown_print_headers_json(&e->text, m);
        return end_if_it_fits(e, start);
}

/* The shell drops variables whose names have other characters than these. */
static char variable_character(char c) {
        if (c >= 'a' && c <= 'z')
                return (char) (c - 'a' + 'A');
        if ((c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9'))
                return c;
        return '_';
}

static bool share_variable(const struct shown_header *a, const struct shown_header *b) {
        if (a->n_name != b->n_name)
                return false;
        for (size_t i = 0; i < a->n_name; i++)
                if (variable_character(a->name[i]) != variable_character(b->name[i]))
                        return false;
        return true;
}

/* Adds the variable of header @i, unless a later header replaces it or no variable can represent it.
 * Returns false if it is left out because of its size. */
static bool add_header(struct environment *e, const struct shown *m, size_t i) {
        const struct shown_header *h = &m->headers[i];
        const size_t start = e->text.n;

        if (h->n_name > HEADER_NAME_MAX)
                return false;
        for (size_t later = i + 1; later < m->n_headers; later++)
                if (share_variable(h, &m->headers[later]))
                        return true;
        if (h->n_value > VALUE_BYTES_MAX)
                return false;
        if (h->n_name == 0 || has_nul(h->value, h->n_value))
                return true;

        writer_put_string(&e->text, HEADER_PREFIX);
        for (size_t k = 0; k < h->n_name; k++)
                writer_put_byte(&e->text, variable_character(h->name[k]));
        writer_put_byte(&e->text, '=');
        writer_put(&e->text, h->value, h->n_value);
        return end_if_it_fits(e, start);
}

int environment_set(struct environment *e, const struct shown *m, const struct attempt *a) {
        const size_t first = m->n_headers - MIN(m->n_headers, (size_t) HEADER_VARIABLES_MAX);
        char **next = e->variables + e->n_inherited;
        bool is_complete;

        e->text.n = e->n_added = 0;
        e->text.error = 0;
        add_text(e, "DRMQ_JOB=", a->id);
        add_text(e, "DRMQ_TASK=", a->task);
        add_number(e, "DRMQ_ATTEMPT=", a->number);
        add_metadata(e, m);
        is_complete = add_headers_json(e, m) && first == 0;
        for (size_t i = first; i < m->n_headers; i++)
                is_complete = add_header(e, m, i) && is_complete;
        if (!is_complete)
                add_number(e, "DRMQ_HEADERS_INCOMPLETE=", 1);
        if (e->text.error < 0)
                return e->text.error;

        for (char *p = e->text.data; p < e->text.data + e->text.n; p += strlen(p) + 1)
                *next++ = p;
        *next = NULL;
        return 0;
}
