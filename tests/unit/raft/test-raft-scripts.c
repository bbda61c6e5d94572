/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Runs the scripts tests/raft/WHAT.txt against lib/raft. A script is a list of blocks: comments and
 * commands, a line "----", and all that must happen, up to an empty line. With REWRITE=1 in the
 * environment the scripts are written anew with what happened; the diff is to be reviewed.
 *
 * Nodes, their network and their disks are those of test-raft-world.h, whose checkers look at every
 * step. A message takes 1 ms, and so does a disk. Chance (timeouts) is the same in each run.
 *     nodes N [spare K]           n1 to nN are born as voters with entry 1; K more belong to nothing
 *     log N T,T,… [term=T] [vote=V] [commit=C]
 *                                 instead: what is on its disk, by the terms of the entries
 *     start [N]                   it, or all
 *     run MS                      time passes
 *     elect N                     time passes for it alone, until it leads
 *     propose N [COUNT]           entries
 *     withdraw N                  its log refused the last one
 *     read N                      a linearizable read
 *     change N V,V,… [L,L,…]      to these voters and learners
 *     transfer N [TO]             leadership
 *     cut A [B] · mute A [B]      nothing passes between them (or all); nothing from A to B
 *     heal                        all cuts
 *     link-down A B · link-up A B A is told so
 *     hold · deliver [A B [KIND]] messages wait; those (of that kind, from A to B) arrive
 *     drop [A B]                  messages under way are lost
 *     disk N hold|go · hardstate N · persist N [I]
 *                                 its disk does nothing; but this
 *     crash N [KEEP] · wipe N     what is not on disk is gone, but for KEEP entries; all is
 *     damage N [blind]            the end of its log, before its start; what it was is not known
 *     compact N                   what it has committed is only in a snapshot
 *     snapshots                   who needs one gets it
 *     batch N                     so many entries go with a message
 *     pause N · resume N          it does not run
 *     messages on|off             are told, heartbeats too
 *     state [N]                   says it
 */

#include "tests/unit/raft/test-raft-world.h"

#include <dirent.h>

#include "base/fs.h"

#define SCRIPTS "tests/raft"
#define WORDS_MAX 8

struct script {
        struct world *world;
        const char *path;
        unsigned line;
        char *out;
        size_t n_out;
};

static _printf_(2, 3) void say(struct world *w, const char *format, ...) {
        struct script *s = w->userdata;
        char line[512];
        va_list ap;
        int k;

        va_start(ap, format);
        k = vsnprintf(line, sizeof(line), format, ap);
        va_end(ap);
        ASSERT_LT((size_t) k + 1, sizeof(line));

        s->out = realloc(s->out, s->n_out + (size_t) k + 2);
        memcpy(s->out + s->n_out, line, (size_t) k);
        s->n_out += (size_t) k;
        s->out[s->n_out++] = '\n';
        s->out[s->n_out] = 0;
}

static _noreturn_ void wrong(const struct script *s, const char *what) {
        test_fail(__FILE__, __LINE__, "%s:%u: %s", s->path, s->line, what);
}

static uint64_t number(const struct script *s, const char *text) {
        char *end;
        uint64_t v;

        if (!text)
                wrong(s, "a number is missing");
        v = strtoull(text, &end, 10);
        if (end == text)
                wrong(s, "not a number");
        return v;
}

static struct node *node_of(const struct script *s, const char *text) {
        uint64_t id = number(s, text);

        if (!s->world || id == 0 || id > s->world->n_nodes)
                wrong(s, "no such node");
        return s->world->nodes + id;
}

static struct node *running(const struct script *s, const char *text) {
        struct node *n = node_of(s, text);

        if (!n->raft)
                wrong(s, "it is down");
        return n;
}

static void make_world(struct script *s, char **words) {
        uint64_t n = number(s, words[1]), n_spare = words[2] ? number(s, words[3]) : 0;
        struct raft_membership m = {};

        s->world = world_new(1, (unsigned) (n + n_spare));
        s->world->say = say;
        s->world->userdata = s;
        s->world->slow_disk_usec = USEC_PER_SEC;
        for (uint64_t i = 1; i <= n; i++)
                m.members[m.n++] = (struct raft_member){ i, 1, RAFT_VOTER };
        world_born(s->world, &m);
}

/* Entries of one (index, term) are the same everywhere. */
static void put_log(struct script *s, char **words) {
        struct node *n = node_of(s, words[1]);
        const struct item born = n->disk[1];
        const char *p = words[2];

        n->disk_last = 0;
        while (p && *p) {
                uint64_t term = number(s, p);

                n->disk_last++;
                n->disk[n->disk_last] = (struct item){
                        .term = term,
                        .value = n->disk_last * 1000 + term,
                };
                if (n->disk_last == 1)
                        n->disk[1] = born;
                p += strcspn(p, ",");
                p += *p == ',';
        }
        n->disk_term = n->disk[n->disk_last].term;
        for (char **w = words + 3; *w; w++)
                if (strncmp(*w, "term=", 5) == 0)
                        n->disk_term = number(s, *w + 5);
                else if (strncmp(*w, "vote=", 5) == 0) {
                        n->disk_vote = number(s, *w + 5);
                        n->disk_vote_incarnation = 1;
                } else if (strncmp(*w, "commit=", 7) == 0)
                        n->disk_commit = number(s, *w + 7);
                else
                        wrong(s, "log: unknown argument");
        for (uint64_t i = s->world->n_committed + 1; i <= n->disk_commit; i++)
                s->world->committed[s->world->n_committed = i] = n->disk[i];
}

static void read_members(struct script *s, char *list, unsigned flags, struct raft_membership *m) {
        char *word;

        while ((word = strsep(&list, ","))) {
                const struct node *n = node_of(s, word);

                m->members[m->n++] = (struct raft_member){ n->id, n->incarnation, flags };
        }
        for (unsigned i = 1; i < m->n; i++)
                for (unsigned k = i; k > 0 && m->members[k].node_id < m->members[k - 1].node_id;
                     k--) {
                        struct raft_member t = m->members[k];

                        m->members[k] = m->members[k - 1];
                        m->members[k - 1] = t;
                }
}

static void change(struct script *s, char **words) {
        struct node *n = running(s, words[1]);
        struct raft_membership m = {};
        int r;

        if (!words[2])
                wrong(s, "who?");
        read_members(s, words[2], RAFT_VOTER, &m);
        if (words[3])
                read_members(s, words[3], RAFT_LEARNER, &m);
        r = raft_change(n->raft, s->world->now, &m);
        if (r != 0)
                say(s->world,
                    "n%" PRIu64 " refuses: %s",
                    n->id,
                    r > 0 ? "it is so" : strerrorname_np(-r));
        node_act(n);
}

static void set_cut(struct script *s, char **words, bool both) {
        struct world *w = s->world;
        uint64_t a = node_of(s, words[1])->id, b = words[2] ? node_of(s, words[2])->id : 0;

        for (unsigned i = 1; i <= w->n_nodes; i++)
                if (i != a && (b == 0 || b == i)) {
                        w->cut[a][i] = true;
                        w->cut[i][a] = w->cut[i][a] || both;
                }
        world_cut_changed(w);
}

/* Of what is under way now; what follows from it waits. */
static void take_packets(struct script *s, char **words, bool is_delivered) {
        struct world *w = s->world;
        struct packet *taken[PACKETS_MAX];
        size_t n_taken = 0, k = 0;

        for (size_t i = 0; i < w->n_packets; i++) {
                struct packet *p = w->packets[i];

                if (words[1] &&
                    (p->m.from != number(s, words[1]) || p->m.to != number(s, words[2]) ||
                     (words[3] && !streq(words[3], message_names[p->m.kind]))))
                        w->packets[k++] = p;
                else
                        taken[n_taken++] = p;
        }
        w->n_packets = k;
        for (size_t i = 0; i < n_taken; i++)
                if (is_delivered)
                        deliver(w, taken[i]);
                else
                        free(taken[i]);
}

static void elect(struct script *s, struct node *n) {
        struct world *w = s->world;
        usec_t until = w->now + 10 * USEC_PER_SEC;

        w->only_ticks = n->id;
        while (raft_role(n->raft) != RAFT_LEADER && world_step(w, until))
                ;
        if (raft_role(n->raft) != RAFT_LEADER)
                say(w, "n%" PRIu64 " is not elected", n->id);
        w->only_ticks = 0;
}

static void say_state(struct world *w, const struct node *n) {
        char log[256] = "";
        size_t k = 0;

        for (uint64_t i = 1; i <= n->last && k + 8 < sizeof(log); i++)
                k += (size_t) snprintf(
                        log + k, sizeof(log) - k, "%s%" PRIu64, i > 1 ? "," : "", n->log[i].term);
        if (!n->raft)
                say(w, "n%" PRIu64 " is down, log=%s", n->id, log);
        else
                say(w,
                    "n%" PRIu64 " %s term=%" PRIu64 " leader=%" PRIu64 " commit=%" PRIu64 " log=%s",
                    n->id,
                    raft_role_name(raft_role(n->raft)),
                    raft_term(n->raft),
                    raft_leader(n->raft),
                    n->commit_index,
                    log);
        if (!n->raft || raft_role(n->raft) != RAFT_LEADER)
                return;
        for (unsigned i = 0; i < raft_n_members(n->raft); i++) {
                struct raft_member_status m;

                raft_member_status(n->raft, i, &m);
                if (m.member.node_id != n->id)
                        say(w,
                            "   n%" PRIu64 " %s match=%" PRIu64 " next=%" PRIu64 "%s%s",
                            m.member.node_id,
                            raft_progress_state_name(m.state),
                            m.match_index,
                            m.next_index,
                            m.is_active ? "" : " silent",
                            m.wants_snapshot ? " wants-snapshot" : "");
        }
}

static void complete_disk(struct script *s, char **words) {
        struct node *n = running(s, words[1]);

        if (streq(words[0], "hardstate")) {
                if (!n->is_saving)
                        wrong(s, "nothing is being saved");
                n->save_due_usec = s->world->now;
        } else {
                n->persist_to = words[2] ? number(s, words[2]) : n->last;
                n->persist_due_usec = s->world->now;
        }
        disk_complete(n);
}

static void run_node_command(struct script *s, char **words) {
        struct world *w = s->world;
        struct node *n = node_of(s, words[1]);
        const char *command = words[0];

        if (streq(command, "start"))
                node_start(n);
        else if (streq(command, "crash"))
                node_crash(n, words[2] ? number(s, words[2]) : 0);
        else if (streq(command, "wipe")) {
                node_crash(n, 0);
                n->incarnation++;
                n->disk_term = n->disk_vote = n->disk_vote_incarnation = 0;
                n->disk_last = n->disk_commit = n->last = 0;
                n->first_index = 1;
                n->disk_floor = (struct raft_floor){};
        } else if (streq(command, "damage")) {
                n->is_damaged = true;
                n->cannot_vote = words[2] != NULL;
        } else if (streq(command, "compact"))
                n->first_index = (n->disk_commit = MIN(n->commit_index, n->disk_last)) + 1;
        else if (streq(command, "disk"))
                n->is_disk_held = words[2] && streq(words[2], "hold");
        else if (streq(command, "pause"))
                n->is_paused = true;
        else if (streq(command, "resume"))
                n->is_paused = false;
        else if (streq(command, "elect"))
                elect(s, running(s, words[1]));
        else if (streq(command, "propose")) {
                uint64_t k = words[2] ? number(s, words[2]) : 1;

                for (int r = 0; k > 0 && r == 0; k--) {
                        r = node_propose(n);
                        if (r < 0)
                                say(w, "n%" PRIu64 " refuses: %s", n->id, strerrorname_np(-r));
                }
        } else if (streq(command, "withdraw")) {
                raft_withdraw(n->raft, n->last);
                n->last--;
                node_act(n);
        } else if (streq(command, "read")) {
                int r = node_read(running(s, words[1]));

                if (r < 0)
                        say(w, "n%" PRIu64 " refuses: %s", n->id, strerrorname_np(-r));
        } else if (streq(command, "transfer")) {
                int r = raft_transfer(
                        running(s, words[1])->raft, w->now, words[2] ? number(s, words[2]) : 0);

                if (r < 0)
                        say(w, "n%" PRIu64 " refuses: %s", n->id, strerrorname_np(-r));
                node_act(n);
        } else if (streq(command, "link-down")) {
                raft_on_link_down(running(s, words[1])->raft, w->now, number(s, words[2]));
                node_act(n);
        } else if (streq(command, "link-up")) {
                raft_on_link_up(running(s, words[1])->raft, w->now, number(s, words[2]));
                node_act(n);
        } else if (streq(command, "hardstate") || streq(command, "persist"))
                complete_disk(s, words);
        else if (streq(command, "state"))
                say_state(w, n);
        else
                wrong(s, "unknown command");
}

static void run_command(struct script *s, char *line) {
        char *words[WORDS_MAX] = {};
        const char *command;
        unsigned n = 0;
        struct world *w = s->world;

        while (n < WORDS_MAX - 1 && (words[n] = strsep(&line, " ")))
                n += words[n][0] != 0;
        words[n] = NULL;
        command = words[0];

        if (streq(command, "nodes"))
                make_world(s, words);
        else if (!w)
                wrong(s, "nodes come first");
        else if (streq(command, "log"))
                put_log(s, words);
        else if (streq(command, "run"))
                world_run(w, number(s, words[1]) * USEC_PER_MSEC);
        else if (streq(command, "change"))
                change(s, words);
        else if (streq(command, "cut") || streq(command, "mute"))
                set_cut(s, words, streq(command, "cut"));
        else if (streq(command, "heal")) {
                memset(w->cut, 0, sizeof(w->cut));
                world_cut_changed(w);
        } else if (streq(command, "hold"))
                w->is_network_held = true;
        else if (streq(command, "deliver")) {
                take_packets(s, words, true);
                if (!words[1])
                        w->is_network_held = false;
        } else if (streq(command, "drop"))
                take_packets(s, words, false);
        else if (streq(command, "batch"))
                w->append_items_max = number(s, words[1]);
        else if (streq(command, "snapshots"))
                w->takes_snapshots = true;
        else if (streq(command, "messages"))
                w->says_messages = words[1] && streq(words[1], "on");
        else if (!words[1] && (streq(command, "start") || streq(command, "state")))
                for (unsigned i = 1; i <= w->n_nodes; i++) {
                        if (streq(command, "state"))
                                say_state(w, w->nodes + i);
                        else
                                node_start(w->nodes + i);
                }
        else
                run_node_command(s, words);
        check_logs(s->world);
}

static void append(char **text, size_t *n, const char *p, size_t k) {
        *text = realloc(*text, *n + k + 1);
        if (k > 0)
                memcpy(*text + *n, p, k);
        *n += k;
        (*text)[*n] = 0;
}

/* Return: the script with what happened in the place of what was expected; free(). */
static char *run_script(const char *path, char *text) {
        struct script s = { .path = path };
        bool is_expected = false; /* between ---- and the empty line */
        char *whole = NULL, *line;
        size_t n_whole = 0;

        while ((line = strsep(&text, "\n")) && (text || *line)) {
                s.line++;
                if (is_expected && *line)
                        continue;

                append(&whole, &n_whole, line, strlen(line));
                append(&whole, &n_whole, "\n", 1);
                is_expected = streq(line, "----");
                if (is_expected) {
                        append(&whole, &n_whole, s.out, s.n_out);
                        s.n_out = 0;
                } else if (*line && *line != '#')
                        run_command(&s, line);
        }

        if (s.n_out > 0)
                test_fail(__FILE__, __LINE__, "%s: commands without ---- at the end", path);
        free(s.out);
        if (s.world)
                world_free(s.world);
        return whole;
}

static int is_script(const struct dirent *e) {
        size_t n = strlen(e->d_name);

        return n > 4 && streq(e->d_name + n - 4, ".txt");
}

TEST(every_script_says_what_it_should) {
        struct dirent **entries;
        int n = scandir(SCRIPTS, &entries, is_script, alphasort);
        bool is_rewriting = getenv("REWRITE") != NULL;

        if (n < 0)
                test_fail(__FILE__,
                          __LINE__,
                          "no folder %s: run it from the top of the tree",
                          SCRIPTS);
        ASSERT_GT(n, 0);

        for (int i = 0; i < n; i++) {
                char path[512];
                char *text, *copy, *whole;
                size_t size;

                (void) snprintf(path, sizeof(path), "%s/%s", SCRIPTS, entries[i]->d_name);
                ASSERT_OK(fs_read_file(path, 1 << 20, &text, &size));
                copy = mem_strdup(text);
                ASSERT_NOT_NULL(copy);
                whole = run_script(path, copy);
                if (is_rewriting) {
                        FILE *f = fopen(path, "we");

                        ASSERT_NOT_NULL(f);
                        ASSERT_EQ(fwrite(whole, 1, strlen(whole), f), strlen(whole));
                        ASSERT_EQ(fclose(f), 0);
                } else if (!streq(whole, text)) {
                        size_t at = 0, line = 1;

                        for (; whole[at] == text[at]; at++)
                                line += whole[at] == '\n';
                        test_fail(__FILE__,
                                  __LINE__,
                                  "%s:%zu differs; it says now:\n%s",
                                  path,
                                  line,
                                  whole);
                }
                free(whole);
                mem_free(copy);
                mem_free(text);
                free(entries[i]);
        }
        free(entries);
}
