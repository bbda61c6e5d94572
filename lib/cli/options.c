/* SPDX-License-Identifier: Apache-2.0 */

/* Command lines from a table; getopt_long(3) does the splitting. */

#include "cli/options.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/text/format.h"
#include "base/logging.h"
#include "base/text/parse.h"
#include "cli/complete.h"
#include "cli/exit-code.h"
#include "cli/help.h"
#include "cli/verbs.h"

/* The id of the @i-th long option, if its table gives it none. */
#define OPTION_UNNAMED(i) OPTION_LONG(8192 + (int) (i))

static const struct option_spec *spec_by_id(const struct options *o, int id) {
        for (size_t i = 0; i < o->n_specs; i++)
                if (o->specs[i].id == id)
                        return &o->specs[i];
        return NULL;
}

static bool spec_has_letter(const struct option_spec *s) {
        return s->id < OPTION_LONG(0);
}

/* Makes an option known to getopt_long(). Returns its id, or 0 if the name is already known. */
static int add_name(struct options *o, int id, const char *name, const char *argument) {
        const int has_arg = option_needs_value(argument) ? required_argument
                            : argument                   ? optional_argument
                                                         : no_argument;
        size_t i;

        for (i = 0; o->long_options[i].name; i++)
                if (streq(o->long_options[i].name, name)) {
                        assert(o->long_options[i].has_arg == has_arg);
                        return 0;
                }
        assert(i < OPTION_NAMES_MAX);
        id = id ?: OPTION_UNNAMED(i);
        o->long_options[i] = (struct option){ .name = name, .has_arg = has_arg, .val = id };
        if (id < OPTION_LONG(0)) {
                char *end = strchr(o->short_options, '\0');

                end[0] = (char) id;
                end[1] = argument ? ':' : '\0';
        }
        return id;
}

static void add_spec(struct options *o, struct option_spec s) {
        assert(o->n_specs < OPTIONS_MAX);
        s.id = add_name(o, s.id, s.name, s.argument);
        if (s.id != 0)
                o->specs[o->n_specs++] = s;
}

/* @verb: optional. */
static void add_options(struct options *o, const struct verb *verb) {
        struct verb_option v;

        memset(o->long_options, 0, sizeof(o->long_options));
        memset(o->short_options, 0, sizeof(o->short_options));
        /* Only find_words() uses the "-". With ":", a missing value differs from an unknown option. */
        strcpy(o->short_options, "-:");
        o->n_specs = 0;

        while (verb && verb_option_at(verb, o->n_verb_options, &v)) {
                add_spec(o, (struct option_spec){ v.id, v.name, v.argument, v.help, v.completes });
                o->verb_options[o->n_verb_options++] = v;
                assert(o->n_specs == o->n_verb_options);
        }
        for (size_t i = 0; i < o->program->n_options; i++)
                add_spec(o, o->program->options[i]);
        for (size_t i = 0; (verb = verbs_at(o->program, i)); i++)
                for (size_t k = 0; verb_option_at(verb, k, &v); k++)
                        (void) add_name(o, v.id, v.name, v.argument);
        optind = 0; /* starts anew: getopt(3), "Notes" */
        opterr = 0;
}

/* Options may come before the verb that gives them their meaning. This looks ahead, without reordering argv. */
static void find_words(struct options *o) {
        int id;

        while ((id = getopt_long(o->argc, o->argv, o->short_options, o->long_options, NULL)) >= 0)
                if (id == 1 && o->n_words < ELEMENTSOF(o->words))
                        o->words[o->n_words++] = optarg;
        for (int i = optind; i < o->argc && o->n_words < ELEMENTSOF(o->words); i++)
                o->words[o->n_words++] = o->argv[i];
}

void options_init(struct options *o, const struct program *p, int argc, char **argv) {
        assert(o);
        assert(p);
        assert(argv);

        *o = (struct options){ .program = p, .argc = argc, .argv = argv };
        add_options(o, /* verb= */ NULL);
        if (p->n_groups == 0)
                return;
        find_words(o);
        add_options(o, verbs_match(p, o->words, o->n_words, /* ret_n_words= */ NULL));
}

int options_error(const struct options *o, const char *format, ...) {
        char text[LOG_TEXT_MAX / 2];
        const struct verb *v;
        va_list ap;

        assert(o);
        assert(format);

        va_start(ap, format);
        (void) vsnprintf(text, sizeof(text), format, ap);
        va_end(ap);

        if (o->origin) {
                const char *colon = strncmp(text, "Option ", strlen("Option ")) == 0
                                            ? strstr(text, ": ")
                                            : NULL;

                return log_error_errno(-EINVAL, "%s: %s", o->origin, colon ? colon + 2 : text);
        }
        v = verbs_match(o->program, (char **) o->words, o->n_words, /* ret_n_words= */ NULL);
        log_error("%s; see %s --help%s%s", text, o->program->name, v ? " " : "", v ? v->name : "");
        return -EINVAL;
}

/* The name by which a message calls an option. */
static void spec_name(const struct option_spec *s, char dest[static 64]) {
        if (spec_has_letter(s))
                (void) snprintf(dest, 64, "-%c/--%s", s->id, s->name);
        else
                (void) snprintf(dest, 64, "--%s", s->name);
}

/* What getopt_long() did not like. */
static int bad_option(const struct options *o, bool is_argument_missing) {
        const struct option_spec *s = optopt ? spec_by_id(o, optopt) : NULL;
        char name[64];

        if (s) {
                spec_name(s, name);
                if (is_argument_missing)
                        return options_error(o, "Option %s needs %s", name, s->argument);
                return options_error(o, "Option %s takes no value", name);
        }
        if (optopt)
                return options_error(o, "Unknown option -%c", optopt);
        return options_error(o, "Unknown option %s", o->argv[optind - 1]);
}

static int print_help(struct options *o) {
        const size_t skip = o->n_words > 0 && streq(o->words[0], "help");

        return help_print(o->program, o->words + skip, o->n_words - skip);
}

/* Notes an option that only other verbs take. verbs_find() reports it, unless --help follows. */
static bool skip_foreign(struct options *o, int id) {
        for (const struct option *l = o->long_options + o->n_specs; l->name; l++)
                if (l->val == id) {
                        o->foreign = o->foreign ?: l->name;
                        return true;
                }
        return false;
}

static int check_exclusions(const struct options *o) {
        for (size_t i = 0; i < o->n_verb_options; i++)
                for (size_t k = 0; o->verb_options[i].excludes && k < o->n_specs; k++)
                        if (streq(o->specs[k].name, o->verb_options[i].excludes) &&
                            options_exclude(o, o->specs[i].id, o->specs[k].id) < 0)
                                return -EINVAL;
        return 0;
}

int options_refuse_change(const struct options *o, const char *value) {
        const char *first = o->first_values[o->current - o->specs];

        if (!first || streq(first, value))
                return 0;
        return options_error(o,
                             "Option --%s takes only one value, but was given '%s' and '%s'",
                             o->current->name,
                             first,
                             value);
}

/* Stores the value of the current option where its verb wants it. Returns 1, 0 if the option is the caller's to
 * handle, or a negative errno. */
static int store(const struct options *o, const char *value) {
        const struct verb_option *v = &o->verb_options[o->current - o->specs];
        uint64_t n = 0;
        int r = 0;

        if (v->selects && options_refuse_change(o, value) < 0)
                return -EINVAL;
        if (v->flag)
                *v->flag = true;
        if (v->text)
                *v->text = value;
        else if (v->parse)
                r = v->parse(o, v->key, value);
        else if (v->u64)
                r = options_uint(o, value, v->min, v->max ?: UINT64_MAX, v->u64);
        else if (v->u32) {
                r = options_uint(o, value, v->min, v->max ?: UINT32_MAX, &n);
                *v->u32 = (uint32_t) n;
        } else if (!v->flag)
                return 0;
        return r < 0 ? r : 1;
}

void options_select(struct options *o, int id) {
        o->current = spec_by_id(o, id);
        assert(o->current);
        o->is_seen[o->current - o->specs] = true;
}

static int next_option(struct options *o, const char **ret_value) {
        int id;

        assert(o);
        assert(ret_value);

        do
                id = getopt_long(o->argc, o->argv, o->short_options + 1, o->long_options, NULL);
        while (skip_foreign(o, id == '?' || id == ':' ? optopt : id));
        if (id == '?' || id == ':')
                return bad_option(o, /* is_argument_missing= */ id == ':');

        if (id < 0) {
                o->args = o->argv + optind;
                o->n_args = (size_t) (o->argc - optind);
                o->current = NULL;
                return check_exclusions(o);
        }

        options_select(o, id);

        if (id == 'h')
                return print_help(o);
        if (id == OPTION_VERSION)
                return help_print_version(o->program);

        if (!o->first_values[o->current - o->specs])
                o->first_values[o->current - o->specs] = optarg;
        *ret_value = optarg;
        return id;
}

static bool have_tls;

bool options_have_tls(void) {
        return have_tls;
}

const char *options_variable(int id) {
        switch (id) {
        case OPTION_USER:
                return "DRMQ_USER";
        case OPTION_PASSWORD_FILE:
                return "DRMQ_PASSWORD_FILE";
        case OPTION_TOKEN_FILE:
                return "DRMQ_TOKEN_FILE";
        case OPTION_CA:
                return "DRMQ_CA";
        case OPTION_CERT:
                return "DRMQ_CERT";
        case OPTION_CERT_KEY:
                return "DRMQ_CERT_KEY";
        default:
                return NULL;
        }
}

int options_export(const struct options *o, int id, const char *value) {
        if (!*value)
                return options_error(
                        o, "Option --%s needs %s", o->current->name, o->current->argument);
        if ((id == OPTION_USER || id == OPTION_TOKEN_FILE) &&
            options_exclude(o, OPTION_USER, OPTION_TOKEN_FILE) < 0)
                return -EINVAL;
        if (id == OPTION_TOKEN_FILE)
                (void) unsetenv("DRMQ_USER"); /* which would take precedence */
        if (setenv(options_variable(id), value, /* overwrite= */ 1) < 0)
                return log_oom();
        have_tls = have_tls || (id >= OPTION_CA && id <= OPTION_CERT_KEY);
        return 0;
}

int options_next(struct options *o, const char **ret_value) {
        if (o->argc > 2 && streq(o->argv[1], "--complete"))
                return complete_print(o->program, o->argc - 1, o->argv + 1);

        for (;;) {
                const char *value = "";
                const int id = next_option(o, &value);
                int r = id > 0 ? store(o, value) : 0;

                if (r < 0)
                        return r;
                if (r > 0)
                        continue;
                if (!options_variable(id)) {
                        if (id > 0)
                                *ret_value = value;
                        return id;
                }
                r = options_export(o, id, value);
                if (r < 0)
                        return r;
        }
}

int options_exit_code(int r) {
        switch (r) {
        case -ECANCELED:
                return EXIT_DONE;
        case -EINVAL:
                return EXIT_USAGE;
        default:
                return exit_code_of(r);
        }
}

bool options_has(const struct options *o, int id) {
        const struct option_spec *s = spec_by_id(o, id);

        return s && o->is_seen[s - o->specs];
}

int options_exclude(const struct options *o, int a, int b) {
        char name_a[64], name_b[64];

        if (!options_has(o, a) || !options_has(o, b))
                return 0;

        spec_name(spec_by_id(o, a), name_a);
        spec_name(spec_by_id(o, b), name_b);
        return options_error(o, "%s and %s cannot be used together", name_a, name_b);
}

static int bad_value(const struct options *o, const char *value, const char *what) {
        char name[64];

        spec_name(o->current, name);
        return options_error(o, "Option %s: '%s' is not %s", name, value, what);
}

/* Returns @value without the white space around it, such as the CR of a script that was saved on Windows. */
static const char *trim(const char *value, char copy[static 128]) {
        size_t n;

        value += strspn(value, " \t");
        for (n = strlen(value); n > 0 && strchr(" \t\r\n", value[n - 1]);)
                n--;
        if (n >= 128)
                return value;
        memcpy(copy, value, n);
        copy[n] = '\0';
        return copy;
}

int options_uint(
        const struct options *o, const char *value, uint64_t min, uint64_t max, uint64_t *ret) {

        char what[96], copy[128];
        int r;

        r = parse_uint64_range(trim(value, copy), min, max, ret);
        if (r >= 0)
                return 0;

        if (max == UINT64_MAX)
                (void) snprintf(
                        what, sizeof(what), "a number of at least %llu", (unsigned long long) min);
        else
                (void) snprintf(what,
                                sizeof(what),
                                "a number from %llu to %llu",
                                (unsigned long long) min,
                                (unsigned long long) max);
        return bad_value(o, value, what);
}

int options_size(const struct options *o,
                 const char *value,
                 uint64_t min,
                 uint64_t max,
                 uint64_t *ret_bytes) {

        char low[FORMAT_MAX], high[FORMAT_MAX], what[64 + 2 * FORMAT_MAX], copy[128];
        uint64_t n;
        int r;

        r = parse_size(trim(value, copy), &n);
        if (r >= 0 && n >= min && n <= max) {
                *ret_bytes = n;
                return 0;
        }

        (void) snprintf(what,
                        sizeof(what),
                        "a size from %s to %s",
                        format_bytes(low, min),
                        format_bytes(high, max));
        return bad_value(o, value, what);
}

void options_check_unit(const struct options *o, const char *value, usec_t min_usec) {
        char text[FORMAT_MAX];
        usec_t usec;

        if (duration_lacks_unit(value) && parse_duration(value, &usec) >= 0 && usec >= min_usec)
                log_warning(
                        "Option --%s: '%s' has no unit and is read as seconds (%s). Write %ss or %sms",
                        o->current->name,
                        value,
                        format_duration(text, usec),
                        value,
                        value);
}

static int
read_duration(const struct options *o, const char *value, usec_t unitless_usec, usec_t *ret_usec) {
        char copy[128];

        value = trim(value, copy);
        if (parse_duration(value, ret_usec) < 0)
                return bad_value(o, value, "a duration such as 30s, 5min or 100ms");
        options_check_unit(o, value, unitless_usec);
        return 0;
}

int options_duration(const struct options *o, const char *value, usec_t *ret_usec) {
        return read_duration(o, value, OPTIONS_UNITLESS_USEC, ret_usec);
}

int options_delay(const struct options *o, const char *value, usec_t *ret_usec) {
        return read_duration(o, value, /* unitless_usec= */ 1, ret_usec);
}

int options_choice(const struct options *o,
                   const char *value,
                   const char *const *names,
                   unsigned *ret) {

        char what[256] = "one of";
        size_t n = strlen(what);

        for (unsigned i = 0; names[i]; i++) {
                if (word_is(value, names[i])) {
                        *ret = i;
                        return 0;
                }
                n += (size_t) snprintf(
                        what + n, sizeof(what) - n, "%s %s", i > 0 ? "," : "", names[i]);
                assert(n < sizeof(what));
        }
        return bad_value(o, value, what);
}
