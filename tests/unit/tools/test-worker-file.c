/* SPDX-License-Identifier: Apache-2.0 */

/* The reader of a worker's file keeps any command as it is written, and the scanner finds how that uses $1. */

#include <stdio.h>

#include "base/random.h"
#include "drmq-recv/commands/argument-use.h"
#include "drmq-recv/worker-file.h"
#include "tests/lib/test.h"

TEST(a_random_command_is_read_as_written) {
        static const char bytes[] = "a \t\"'`$%\\#;=[]{}()|&<>,\xc3\xa4";
        struct random rng;

        random_init(&rng, 1);
        for (unsigned run = 0; run < 10000; run++) {
                _cleanup_(worker_file_done) struct worker_file f = {};
                const size_t n = random_between(&rng, 2, 60);
                char command[64] = "", text[128];

                /* White space around a value is dropped, and a backslash at its end joins lines. */
                for (size_t i = 0; i < n; i++)
                        do
                                command[i] = bytes[random_below(&rng, strlen(bytes))];
                        while ((i == 0 || i == n - 1) && strchr(" \t\\", command[i]));
                (void) snprintf(text, sizeof(text), "topic=a, b\ncommand = %s\r\ngroup=g", command);

                ASSERT_OK(worker_file_parse(&f, text, strlen(text)));
                ASSERT_STREQ(f.settings[WORKER_COMMAND].value, command);
                ASSERT_STREQ(f.settings[WORKER_GROUP].value, "g");
                ASSERT_EQ(f.n_topics, 2);
        }
}

TEST(comments_and_quotes_are_ignored) {
        static const char text[] = "[Worker]\n"
                                   "topic=\"a\", 'b*' # two\n"
                                   "Group='g'\n"
                                   "command=\"a b\" # kept\n"
                                   "parallelism=4  # four\n"
                                   "per-key=\"1\" ; one\n"
                                   "brokers=unix:/a # b\n";
        _cleanup_(worker_file_done) struct worker_file f = {};

        ASSERT_OK(worker_file_parse(&f, text, strlen(text)));
        ASSERT_EQ(f.n_topics, 2);
        ASSERT_STREQ(f.topics[0], "a");
        ASSERT_STREQ(f.topics[1], "b*");
        ASSERT_STREQ(f.settings[WORKER_GROUP].value, "g");
        ASSERT_STREQ(f.settings[WORKER_COMMAND].value, "\"a b\" # kept");
        ASSERT_STREQ(f.settings[WORKER_PARALLELISM].value, "4");
        ASSERT_STREQ(f.settings[WORKER_SETTING + DRMQ_GROUP_PER_KEY].value, "1");
        ASSERT_STREQ(f.settings[WORKER_BROKERS].value, "unix:/a # b");
}

TEST(running_out_of_memory_is_reported) {
        static const char text[] = "topic=a b\ngroup=g\ncommand=true\n";

        FAULT_SWEEP {
                _cleanup_(worker_file_done) struct worker_file f = {};
                const int r = worker_file_parse(&f, text, strlen(text));

                if (r == -ENOMEM)
                        continue;
                ASSERT_OK(r);
                ASSERT_STREQ(f.topics[1], "b");
        }
}

/* Returns A if the command needs $1, U if it may use it in another way, B for a {}, and otherwise N. */
static int kind_of(const char *command) {
        const struct argument_use u = argument_use_of(command);

        return u.needs ? 'A' : u.may_use ? 'U' : u.has_braces ? 'B' : 'N';
}

TEST(the_use_of_the_argument_is_found) {
        static const struct {
                char kind;
                const char *command;
        } cases[] = {
                { 'A', "rm -rf \"uploads/$1\"" },
                { 'A', "rm -rf uploads/${1}" },
                { 'A', "cd \"$1\" && rm ./*" },
                { 'A', "rm -rf \"uploads/${1:?}\"" },
                { 'A', "rm -rf \"$1\"/*" },
                { 'A', "rm -rf \"$dir/$@\"" },
                { 'A', "set -euo pipefail; flac -o \"${1%.wav}.flac\"" },
                { 'A', "cp -- \"in/$1\" ." },
                { 'A', "find . -name \"x$1\"" },
                { 'A', "echo eval set; x=\"$(cat \"in/$1\")\"" },
                { 'A', "echo `cat in/$1`" },
                { 'A', "tool --file=$1" },
                { 'A', "echo \"it's $1\"" },
                { 'A', "case $x in a) rm \"u/$1\";; esac" },
                { 'A', "cat <<E | tee \"u/$1\"\nit's\nE\ntrue" },
                { 'A', "rm -f \"$*\"*" },
                { 'A', "[ -d \"u/$1\" ] && rm -rf \"u/$1\"" },
                { 'A', "[ \"$1\" != keep ] && rm -rf \"u/$1\"" },
                { 'A', "echo -n \"$1\"; rm \"u/$1\"" },
                { 'A', "echo \"${#x} $* $1\"" },
                { 'A', "logger \"$0 $*: started\"; exec tool" },
                { 'A', "tool --options=\"${@}\"" },
                { 'A', "if [ -n \"$1\" ]; then cat \"in/$1\"; else cat; fi" },
                { 'A', "test -z \"$1\" || cd \"jobs/$1\"; make" },
                { 'A', "[ \"$1\" = \"\" ] || cd \"jobs/$1\"; make" },
                { 'A', "if [ \"x$1\" = x ]; then cat; else cat \"$1\"; fi" },
                { 'A', "[ $# -eq 0 ] || cd \"jobs/$1\"; make" },
                { 'A', "[ ${#} -eq 0 ] || cd \"jobs/$1\"; make" },
                { 'A', "gzip -- \"$1\"" },
                { 'A', "gzip \"\"$1 >\"$1\"" },
                { 'A', "file=$1; test -n \"$file\"" },
                { 'A', "exec tool \"$@\"" },
                { 'A', "echo \"$(basename \"$1\")\"" },
                { 'A', "cat <<-E\n\tu/$1\n\tE" },
                { 'U', "rm \"u/${1:-none}\" \"u/${1-x}\" ${1:+\"-f$1\"} \"u/${x:-$1}\"" },
                { 'U', "f() { rm \"u/$1\"; }; f \"$(cat)\"" },
                { 'U', "function f { rm \"u/$1\"; }" },
                { 'U', "set -- $(cat); rm \"u/$1\"" },
                { 'U', "set -e $(cat); rm \"u/$1\"" },
                { 'U', "read x && set \"$x\" && rm \"u/$1\"" },
                { 'U', "if x=1 eval \"$(cat)\"; then rm \"u/$1\"; fi" },
                { 'U', ". ./args; rm \"u/$1\"" },
                { 'U', "for f; do gzip \"$f\"; done" },
                { 'U', "echo \"$(case x in x) echo 'u/$1';; esac)\"" },
                { 'U', "echo \"u/$1" },
                { 'N', "awk '{ print \"u/\" $1 }'" },
                { 'N', "xargs sh -c 'rm \"u/$1\"' sh" },
                { 'N', "echo \"u/\\$1\" $$1 # u/$1" },
                { 'N', "cat <<'E'\nu/$1\nE" },
                { 'N', "for f in a b; do gzip $f; done" },
                { 'N', "find . -exec gzip {} +" },
                { 'N', "echo {}" },
                { 'B', "gzip {}" },
                { 'B', "cp {} {}.old" },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                char got[128], wanted[128];

                (void) snprintf(
                        got, sizeof(got), "%c %s", kind_of(cases[i].command), cases[i].command);
                (void) snprintf(wanted, sizeof(wanted), "%c %s", cases[i].kind, cases[i].command);
                ASSERT_STREQ(got, wanted);
        }
}

TEST(the_files_of_a_command_are_found) {
        static const struct {
                const char *files; /* the first two programs, and the script */
                const char *command;
        } cases[] = {
                { ",,job.py", "python3 job.py" },
                { ",,my job.py", "set -e; X=1 exec python3 -u 'my job.py' a.txt # b | c" },
                { ",,/a/job.sh", "read -r x && 2>&1 <in.txt sh \\\n /a/job.sh;\n" },
                { "./a,,", "./a | tee -a job.log" },
                { "./a,/b,", "./a \"$1\" 2>&1 | jq '(.)' |\n\"/b\" | ./c" },
                { "./a,,", "./a; echo done" },
                { "./a,,", "{ ./a; echo; } | tee log" },
                { "./a,,", "./a | ./b || true" },
                { "./a,,", "./a | while read -r x; do ./b | cat; done" },
                { ",,", "./a" },
                { ",,", "./a || ./b" },
                { ",,", "cat >out.txt" },
                { ",,", "make all" },
                { ",,", "rm old.txt; sh job.sh" },
                { ",,", "sh \"$1\" a.txt" },
                { ",,", "sh *.sh" },
                { ",,", "cd dir && ./a | tee log" },
                { ",,", "make; ./a | tee log" },
                { ",,", "x=$(make); ./a | tee log" },
                { ",,", "X=`make` ./a | tee log" },
                { ",,", "$dir/a | ~/b | /dev/stdin | tee log" },
                { ",,", "if cat | ./a; then true; fi" },
                { ",,", "case $x in a|./b|c) true;; esac" },
                { ",,", "read x <<E\n./a | b\nE" },
        };

        for (size_t i = 0; i < ELEMENTSOF(cases); i++) {
                const struct command_files f = command_files_of(cases[i].command);
                char got[256], wanted[256];

                (void) snprintf(got,
                                sizeof(got),
                                "%.30s,%.30s,%.30s %.100s",
                                f.programs[0],
                                f.programs[1],
                                f.script,
                                cases[i].command);
                (void) snprintf(wanted, sizeof(wanted), "%s %s", cases[i].files, cases[i].command);
                ASSERT_STREQ(got, wanted);
        }
}

TEST(random_text_in_single_quotes_changes_nothing) {
        static const char bytes[] = "a1$$@ \n\"`\\#;={}():-<<|";
        struct random rng;

        random_init(&rng, 1);
        for (unsigned run = 0; run < 20000; run++) {
                char text[32] = "", command[64];
                struct argument_use use;

                for (size_t n = random_between(&rng, 0, sizeof(text) - 1); n-- > 0;)
                        text[n] = bytes[random_between(&rng, 0, sizeof(bytes) - 2)];
                use = argument_use_of(text);
                ASSERT_TRUE(use.may_use || !use.needs);
                (void) snprintf(command, sizeof(command), "rm '%s'", text);
                ASSERT_EQ(kind_of(command), 'N');
                (void) snprintf(command, sizeof(command), "rm '%s' u/$1", text);
                ASSERT_EQ(kind_of(command), 'A');
        }
}
