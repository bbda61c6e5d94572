/* SPDX-License-Identifier: Apache-2.0 */

/* Finds verbs in their table, and says what there is where it finds none. */

#include "cli/verbs.h"

#include <stdio.h>

#include "cli/help.h"

const struct verb *verbs_at(const struct program *p, size_t i) {
        for (size_t g = 0; g < p->n_groups; g++)
                for (size_t t = 0; t < ELEMENTSOF(p->groups[g].tables); t++)
                        for (const struct verb *v = p->groups[g].tables[t]; v && v->name; v++)
                                if (i-- == 0)
                                        return v;
        return NULL;
}

bool verb_option_at(const struct verb *v, size_t i, struct verb_option *ret) {
        for (const struct verb_option *o = v->options; o && o->name; o++)
                if (i-- == 0) {
                        *ret = *o;
                        return true;
                }
        return v->option_at && v->option_at(i, ret);
}

int verbs_new_noun(const struct program *p, const struct verb *v) {
        const size_t n = strcspn(v->name, " ");
        const struct verb *other;

        for (size_t i = 0; (other = verbs_at(p, i)) != v; i++)
                if (strcspn(other->name, " ") == n && memcmp(other->name, v->name, n) == 0)
                        return 0;
        return (int) n;
}

/* How many of the arguments the name of @v is: its words, or 0. */
static size_t words_matched(const struct verb *v, char **args, size_t n_args) {
        const char *name = v->name;
        size_t i = 0;

        for (;;) {
                size_t n = strcspn(name, " ");

                if (i >= n_args || strlen(args[i]) != n || memcmp(args[i], name, n) != 0)
                        return 0;
                i++;
                if (!name[n])
                        return i;
                name += n + 1;
        }
}

const struct verb *
verbs_match(const struct program *p, char **args, size_t n_args, size_t *ret_n_words) {
        const struct verb *found = NULL, *v;
        size_t n_words = 0;

        /* The longest name: there are "shards" and "shards add". */
        for (size_t i = 0; (v = verbs_at(p, i)); i++) {
                size_t n = words_matched(v, args, n_args);

                if (n > n_words) {
                        n_words = n;
                        found = v;
                }
        }
        if (ret_n_words)
                *ret_n_words = n_words;
        return found;
}

bool verb_is_in_family(const struct verb *v, const char *family) {
        size_t n = strlen(family);

        return strncmp(v->name, family, n) == 0 && v->name[n] == ' ';
}

bool verbs_has_family(const struct program *p, const char *family) {
        const struct verb *v;

        for (size_t i = 0; (v = verbs_at(p, i)); i++)
                if (verb_is_in_family(v, family))
                        return true;
        return false;
}

/* Second words of verbs whose first is @noun: "list, create, …"; "" where there is no such noun. */
static void list_below(const struct program *p, const char *noun, char *dest, size_t n_dest) {
        size_t n_noun = strlen(noun), n = 0;
        const struct verb *v;

        *dest = '\0';
        for (size_t i = 0; (v = verbs_at(p, i)); i++) {
                const char *name = v->name;
                int k;

                if (!verb_is_in_family(v, noun))
                        continue;
                k = snprintf(dest + n, n_dest - n, "%s%s", n > 0 ? ", " : "", name + n_noun + 1);
                assert(k >= 0 && (size_t) k < n_dest - n);
                n += (size_t) k;
        }
}

/* Returns a verb with the second word @word that shares its line of the overview with @family, or NULL. */
static const struct verb *
find_related(const struct program *p, const char *family, const char *word) {
        for (const struct verb_group *g = p->groups; g < p->groups + p->n_groups; g++) {
                const struct verb *found = nullptr;
                bool has_family = false;

                for (size_t t = 0; t < ELEMENTSOF(g->tables); t++)
                        for (const struct verb *v = g->tables[t]; v && v->name; v++) {
                                const char *blank = strchr(v->name, ' ');

                                has_family |= verb_is_in_family(v, family);
                                if (blank && streq(blank + 1, word))
                                        found = v;
                        }
                if (has_family && found)
                        return found;
        }
        return nullptr;
}

static int not_found(const struct options *o, char **args, size_t n_args) {
        const struct verb *related;
        char list[512];

        list_below(o->program, args[0], list, sizeof(list));
        if (!*list)
                return options_error(o, "Unknown verb '%s'", args[0]);
        if (n_args == 1)
                return options_error(o, "'%s' needs one of %s", args[0], list);
        related = find_related(o->program, args[0], args[1]);
        if (related)
                return options_error(o,
                                     "'%s' has no verb '%s'; use '%s' to %s",
                                     args[0],
                                     args[1],
                                     related->name,
                                     related->help);
        return options_error(o, "'%s' has no verb '%s'; use one of %s", args[0], args[1], list);
}

static void count_arguments(const struct verb *v, size_t *ret_min, size_t *ret_max) {
        *ret_min = *ret_max = 0;
        for (const char *s = v->arguments; *s; s++)
                if (s == v->arguments || s[-1] == ' ') {
                        *ret_min += *s != '[';
                        *ret_max += 1;
                }
        if (strstr(v->arguments, "..."))
                *ret_max = SIZE_MAX;
}

/* The verb "help". Unlike --help, it rejects a verb that does not exist. */
static int run_help(const struct options *o) {
        char **words = o->args + 1;
        size_t n_words = o->n_args - 1;

        if (n_words > 0 && !verbs_match(o->program, words, n_words, /* ret_n_words= */ NULL) &&
            !(n_words == 1 && (streq(words[0], "help") || streq(words[0], "all") ||
                               verbs_has_family(o->program, words[0]))))
                return not_found(o, words, n_words);
        return help_print(o->program, words, n_words);
}

int verbs_find(const struct options *o,
               const struct verb **ret,
               char ***ret_args,
               size_t *ret_n_args) {

        const struct verb *found;
        size_t n_words, n_args, n_min, n_max;

        assert(o);
        assert(o->args);
        assert(ret);
        assert(ret_args);
        assert(ret_n_args);

        if (o->n_args == 0)
                return options_error(o, "No verb given");
        if (streq(o->args[0], "help"))
                return run_help(o);

        found = verbs_match(o->program, o->args, o->n_args, &n_words);
        if (!found)
                return not_found(o, o->args, o->n_args);

        if (o->foreign)
                return options_error(o, "'%s' does not accept --%s", found->name, o->foreign);

        count_arguments(found, &n_min, &n_max);
        n_args = o->n_args - n_words;
        if (n_args < n_min)
                return options_error(o, "'%s' needs %s", found->name, found->arguments);
        if (n_args > n_max)
                return options_error(
                        o, "'%s': unexpected argument '%s'", found->name, o->args[n_words + n_max]);

        *ret = found;
        *ret_args = o->args + n_words;
        *ret_n_args = n_args;
        return 0;
}
