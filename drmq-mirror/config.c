/* SPDX-License-Identifier: Apache-2.0 */
#include "drmq-mirror/config.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "cli/invisible.h"
#include "base/text/ini.h"
#include "base/logging.h"
#include "state/cluster/access.h"

#define TOPIC_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-*"

static _printf_(3, 4) int reject(struct config_file *f, unsigned line, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(f->error, sizeof(f->error), format, ap);
        va_end(ap);
        f->error_line = line;
        return -EINVAL;
}

static const struct option_spec *find_option(const struct program *program, const char *key) {
        char name[32];

        (void) snprintf(name, sizeof(name), "%s", key);
        for (char *c = name; (c = strchr(c, '_'));)
                *c = '-';
        for (size_t i = 0; i < program->n_options; i++)
                if (streq(program->options[i].name, name))
                        return program->options + i;
        return NULL;
}

static int on_line(void *userdata, const struct ini_line *line) {
        _cleanup_(mem_freep) char *value = NULL;
        struct config_file *f = userdata;
        const struct option_spec *option;

        if (line->kind == INI_MALFORMED)
                return reject(f, line->number, "%s", line->why);
        if (line->kind == INI_SECTION)
                return streq(line->section, "mirror")
                               ? 0
                               : reject(f,
                                        line->number,
                                        "Unknown section [%.64s], expected [mirror]",
                                        line->section);

        option = find_option(f->program, line->key);
        if (!option)
                return reject(f, line->number, "Unknown key '%.64s'", line->key);
        if (!option->argument || streq(option->name, "config"))
                return reject(f,
                              line->number,
                              "--%s can be given only on the command line",
                              option->name);
        for (size_t i = 0; i < f->n; i++)
                if (f->lines[i].option == option)
                        return reject(f,
                                      line->number,
                                      "%s is already set in line %u",
                                      line->key,
                                      f->lines[i].number);

        value = mem_strdup(line->value);
        if (!value)
                return -ENOMEM;
        (void) ini_cut_comment(value, /* is_list= */ streq(option->argument, "LIST"));
        /* In a list, each item may have its own quotes. */
        if (value[0] && strchr(value + 1, value[0]) == value + strlen(value) - 1)
                (void) ini_cut_quotes(value);
        if (!value[0])
                return reject(f, line->number, "%s has no value", line->key);

        f->lines[f->n] = (struct config_line){ option,
                                               mem_asprintf("--%s=%s", option->name, value),
                                               line->number };
        return f->lines[f->n++].argument ? 0 : -ENOMEM;
}

int config_file_parse(struct config_file *f,
                      const char *text,
                      size_t n,
                      const struct program *program) {
        f->program = program;
        return ini_parse(text, n, on_line, f);
}

int config_file_load(struct config_file *f, const char *path, const struct program *program) {
        _cleanup_(mem_freep) char *text = NULL;
        size_t n;
        int r;

        r = fs_read_file(path, INI_BYTES_MAX, &text, &n);
        if (r < 0)
                return log_error_errno(-EINVAL, "Cannot read %s: %s", path, strerror(-r));
        log_invisible_characters(path, text, n);
        r = config_file_parse(f, text, n, program);
        if (r == -EINVAL)
                return log_error_errno(
                        r, "%s:%u: %s; see drmq-mirror(1)", path, f->error_line, f->error);
        return r < 0 ? log_oom() : 0;
}

void config_file_done(struct config_file *f) {
        while (f->n > 0)
                mem_free(f->lines[--f->n].argument);
}

int patterns_parse(struct patterns *p, const char *list, bool is_topic) {
        _cleanup_(mem_freep) char *copy = mem_strdup(list);
        const char *separators = is_topic ? ", \t\n" : ",";
        const size_t n_before = p->n;
        char *rest;

        if (!copy)
                return -ENOMEM;
        for (char *item = strtok_r(copy, separators, &rest); item;
             item = strtok_r(NULL, separators, &rest)) {
                item += strspn(item, " \t");
                for (size_t n = strlen(item); n > 0 && strchr(" \t", item[n - 1]); n--)
                        item[n - 1] = '\0';
                (void) ini_cut_quotes(item);
                if (!item[0])
                        continue;
                if (is_topic &&
                    item[(item[0] == '!') + strspn(item + (item[0] == '!'), TOPIC_CHARACTERS)])
                        return -EINVAL;
                if (!grow(p->all, p->n_allocated, p->n + 1))
                        return -ENOMEM;
                p->all[p->n] = mem_strdup(item);
                if (!p->all[p->n])
                        return -ENOMEM;
                p->n++;
        }
        return p->n > n_before ? 0 : -EINVAL;
}

static bool any_matches(const struct patterns *p, const char *name, bool is_negated) {
        for (size_t i = 0; i < p->n; i++)
                if ((p->all[i][0] == '!') == is_negated &&
                    access_pattern_matches(p->all[i] + is_negated, name))
                        return true;
        return false;
}

bool patterns_exclude(const struct patterns *p, const char *name) {
        return any_matches(p, name, /* is_negated= */ true);
}

bool patterns_match(const struct patterns *p, const char *name) {
        return any_matches(p, name, /* is_negated= */ false) && !patterns_exclude(p, name);
}

bool patterns_are_none(const struct patterns *p) {
        return p->n == 1 && streq(p->all[0], "!*");
}

void patterns_done(struct patterns *p) {
        while (p->n > 0)
                mem_free(p->all[--p->n]);
        p->all = mem_free((void *) p->all);
}
