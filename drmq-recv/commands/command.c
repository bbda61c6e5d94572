/* SPDX-License-Identifier: Apache-2.0 */

/* Starts commands. This is done thousands of times a second: posix_spawn(3) copies no page tables. */

#include "drmq-recv/commands/command.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"

int command_init(struct command *c, const char *text, enum feed feed, const sigset_t *mask) {
        sigset_t defaults;
        struct stat st;

        assert(c);
        assert(text);
        assert(mask);

        *c = (struct command){ .argv = { (char *) "sh",
                                         (char *) "-c",
                                         (char *) text,
                                         feed == FEED_ARG ? (char *) "sh" : NULL },
                               .feed = feed };
        c->files = command_files_of(text);
        c->had_script = stat(c->files.script, &st) >= 0 && S_ISREG(st.st_mode);
        if (environment_init(&c->environment,
                             strlen(text) + (feed == FEED_ARG ? ARGUMENT_BYTES_MAX : 0)) < 0)
                return -ENOMEM;

        /* Handlers end with exec; what is ignored would stay so. */
        (void) sigemptyset(&defaults);
        (void) sigaddset(&defaults, SIGPIPE);
        (void) sigaddset(&defaults, SIGTTIN);
        (void) sigaddset(&defaults, SIGTTOU);
        if (posix_spawnattr_init(&c->attributes) != 0 ||
            posix_spawnattr_setsigdefault(&c->attributes, &defaults) != 0 ||
            posix_spawnattr_setsigmask(&c->attributes, mask) != 0 ||
            posix_spawnattr_setpgroup(&c->attributes, 0) != 0 ||
            posix_spawnattr_setflags(&c->attributes,
                                     POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK |
                                             POSIX_SPAWN_SETPGROUP) != 0)
                return -ENOMEM;
        return 0;
}

void command_done(struct command *c) {
        if (!c->environment.variables)
                return;
        (void) posix_spawnattr_destroy(&c->attributes);
        environment_done(&c->environment);
}

const char *command_broken_program(const struct command *c, int *ret_error) {
        for (size_t i = 0; i < c->files.n_programs; i++) {
                const char *path = c->files.programs[i];
                struct stat st;

                if (stat(path, &st) < 0 || access(path, X_OK) < 0)
                        *ret_error = errno == ENOTDIR ? -ENOENT : -errno;
                else
                        *ret_error = S_ISREG(st.st_mode) ? 0 : -EACCES;
                if (*ret_error == -ENOENT || *ret_error == -EACCES)
                        return path;
        }
        return nullptr;
}

bool command_lacks_script(const struct command *c) {
        const char *path = c->files.script;

        return path[0] && access(path, F_OK) < 0 && (errno == ENOENT || errno == ENOTDIR);
}

/* The value as a file that is read from its beginning. Return: a descriptor, new; negative errno. */
static int open_value(const void *p, size_t n) {
        _cleanup_(fd_closep) int fd = -EBADF;
        size_t done = 0;

        fd = memfd_create("drmq-message", MFD_CLOEXEC);
        if (fd < 0)
                return -errno;
        while (done < n) {
                ssize_t k = pwrite(fd, (const char *) p + done, n - done, (off_t) done);

                if (k < 0 && errno == EINTR)
                        continue;
                if (k <= 0)
                        return k < 0 ? -errno : -EIO;
                done += (size_t) k;
        }
        return TAKE_FD(fd);
}

static int spawn(struct command *c, int input, int output, int error, pid_t *ret) {
        posix_spawn_file_actions_t actions;
        int r;

        r = posix_spawn_file_actions_init(&actions);
        if (r != 0)
                return -r;
        r = posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO);
        if (r == 0)
                r = posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO);
        if (r == 0)
                r = posix_spawn_file_actions_adddup2(&actions, error, STDERR_FILENO);
        if (r == 0)
                r = posix_spawn(ret,
                                "/bin/sh",
                                &actions,
                                &c->attributes,
                                c->argv,
                                c->environment.variables);
        (void) posix_spawn_file_actions_destroy(&actions);
        return -r;
}

int command_start(struct command *c,
                  const struct shown *m,
                  const struct attempt *a,
                  int error_fd,
                  pid_t *ret_pid,
                  int *ret_output) {
        _cleanup_(fd_closep) int input = -EBADF, reader = -EBADF, writer = -EBADF;
        _cleanup_(mem_freep) char *argument = NULL;
        int fds[2], r;

        assert(c);
        assert(m);
        assert(ret_pid);
        assert(ret_output);

        if (c->feed == FEED_ARG) {
                assert(m->n_value > 0 && m->n_value < ARGUMENT_BYTES_MAX);
                c->argv[4] = argument = mem_strndup(m->value, m->n_value);
                if (!argument)
                        return -ENOMEM;
        }
        r = environment_set(&c->environment, m, a);
        if (r < 0)
                return r;

        input = open_value(m->value, c->feed == FEED_ARG ? 0 : m->n_value);
        if (input < 0)
                return input;
        if (c->feed == FEED_LINE &&
            (m->n_value == 0 || ((const char *) m->value)[m->n_value - 1] != '\n') &&
            pwrite(input, "\n", 1, (off_t) m->n_value) < 0)
                return -errno;
        if (pipe2(fds, O_CLOEXEC) < 0)
                return -errno;
        reader = fds[0];
        writer = fds[1];
        if (fcntl(reader, F_SETFL, O_NONBLOCK) < 0)
                return -errno;

        r = spawn(c, input, writer, error_fd, ret_pid);
        if (r < 0)
                return r;
        *ret_output = TAKE_FD(reader);
        return 0;
}
