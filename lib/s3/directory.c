/* SPDX-License-Identifier: Apache-2.0 */

/*
 * The bucket operations on a directory, which several nodes may share over a network.
 *
 *  I1  The directory is opened for each operation and never created, so a missing one is an outage.
 *  I2  An object is written under a temporary name, synced, and then renamed.
 *  I3  A system call on a network file system can block for ever. Each step therefore runs on a thread of
 *      its own and touches only its task. If the caller stops waiting, that thread frees the task.
 */

#include <dirent.h>
#include <fcntl.h>
#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/fs.h"
#include "s3/backend.h"

#define TEMPORARY_PREFIX ".drmq-upload-"
/* A temporary file that has not been written for this long was left by a crash. */
#define TEMPORARY_AGE_SEC 3600
#define CHUNK_BYTES (2u << 20)
#define BLOCKED_THREADS_MAX 32u

struct directory {
        struct s3_backend backend;
        usec_t timeout_usec;
};

struct task {
        char root[S3_URL_MAX], key[IO_BUCKET_KEY_MAX], after[IO_BUCKET_KEY_MAX];
        char temporary[sizeof(TEMPORARY_PREFIX) + 16]; /* empty if there is no such file */
        usec_t timeout_usec;
        int root_fd, fd;
        void *buffer;
        size_t n;
        uint64_t pos, size_bytes;
        bool is_exclusive;
        struct io_bucket_page page; /* its objects are in the buffer */

        int (*step)(struct task *t);
        const char *verb;
        pthread_mutex_t mutex; /* guards the rest */
        pthread_cond_t cond;
        int result;
        bool is_running, is_abandoned;
};

/* A task that may be lost in a step. */
struct upload {
        struct task *task;
        uint64_t size_bytes;
};

static atomic_uint n_blocked_threads;

/* ---- Steps: they return a negative errno ---- */

static int open_root(struct task *t) {
        t->root_fd = open(t->root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        return t->root_fd < 0 ? -errno : 0;
}

static int step_close(struct task *t) {
        t->fd = fd_close(t->fd);
        if (t->temporary[0])
                (void) unlinkat(t->root_fd, t->temporary, 0);
        t->temporary[0] = '\0';
        t->root_fd = fd_close(t->root_fd);
        return 0;
}

/* Returns NULL and sets errno on failure. */
static DIR *open_listing(int root_fd, const char *path) {
        const int fd = openat(root_fd, path[0] ? path : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        DIR *d = fd < 0 ? NULL : fdopendir(fd);

        if (fd >= 0 && !d) {
                fd_close(fd);
                errno = ENOMEM;
        }
        return d;
}

static void remove_stale_temporaries(int root_fd) {
        DIR *d = open_listing(root_fd, "");
        struct stat st;

        if (!d)
                return;
        for (const struct dirent *e; (e = readdir(d));)
                if (strncmp(e->d_name, TEMPORARY_PREFIX, strlen(TEMPORARY_PREFIX)) == 0 &&
                    fstatat(root_fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW) >= 0 &&
                    st.st_mtime < time(NULL) - TEMPORARY_AGE_SEC)
                        (void) unlinkat(root_fd, e->d_name, 0);
        closedir(d);
}

static int step_create(struct task *t) {
        char name[sizeof(t->temporary)];
        uint64_t id;
        int r;

        r = open_root(t);
        if (r < 0)
                return r;
        remove_stale_temporaries(t->root_fd);
        if (getrandom(&id, sizeof(id), 0) < 0)
                return -errno;

        (void) snprintf(name, sizeof(name), TEMPORARY_PREFIX "%016" PRIx64, id);
        t->fd = fs_open_at(t->root_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0640);
        if (t->fd < 0)
                return t->fd;
        memcpy(t->temporary, name, sizeof(name));
        return 0;
}

static int step_write(struct task *t) {
        const int r = fd_pwrite_full(t->fd, t->buffer, t->n, t->pos);

        /* Writing back as we go keeps the final sync within the timeout. */
        if (r >= 0 &&
            sync_file_range(t->fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) < 0 &&
            errno != ENOSYS)
                return -errno;
        return r;
}

/* Syncs the directory whose path is the first @n bytes of the key. */
static int sync_parent(const struct task *t, size_t n) {
        char path[IO_BUCKET_KEY_MAX + 2];
        _cleanup_(fd_closep) int fd = -EBADF;

        (void) snprintf(path, sizeof(path), "./%.*s", (int) n, t->key);
        fd = openat(t->root_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        return fd < 0 || fsync(fd) < 0 ? -errno : 0;
}

static int publish(struct task *t) {
        const unsigned flags = t->is_exclusive ? RENAME_NOREPLACE : 0;

        if (renameat2(t->root_fd, t->temporary, t->root_fd, t->key, flags) >= 0) {
                t->temporary[0] = '\0';
                return 0;
        }
        if (!t->is_exclusive || errno != EINVAL)
                return -errno;

        /* NFS lacks the flag, but has hard links. */
        if (linkat(t->root_fd, t->temporary, t->root_fd, t->key, 0) >= 0)
                return 0;
        return errno == EPERM || errno == ENOSYS ? -EOPNOTSUPP : -errno;
}

static int step_commit(struct task *t) {
        size_t n_parent = 0;
        int r;

        if (fdatasync(t->fd) < 0)
                return -errno;

        /* A directory that exists is synced too, because its creator may not have got that far. */
        for (char *slash = t->key; (slash = strchr(slash, '/')); slash++) {
                *slash = '\0';
                r = fs_mkdir_at(t->root_fd, t->key, 0750);
                *slash = '/';
                if (r >= 0 || r == -EEXIST)
                        r = sync_parent(t, n_parent);
                if (r < 0)
                        return r;
                n_parent = (size_t) (slash - t->key);
        }

        /* An object that exists may come from an attempt that failed before this sync. */
        r = publish(t);
        if (r < 0 && r != -EEXIST)
                return r;
        return sync_parent(t, n_parent) ?: r ?: step_close(t);
}

static int step_get(struct task *t) {
        struct stat st;
        ssize_t k;

        k = open_root(t);
        if (k < 0)
                return (int) k;
        t->fd = openat(t->root_fd, t->key, O_RDONLY | O_CLOEXEC);
        if (t->fd < 0 || fstat(t->fd, &st) < 0)
                return errno == ENOTDIR ? -ENOENT : -errno;
        if (!S_ISREG(st.st_mode))
                return -ENOENT;

        t->size_bytes = (uint64_t) st.st_size;
        t->n = (size_t) MIN((uint64_t) t->n, t->size_bytes - MIN(t->pos, t->size_bytes));
        k = fd_pread_full(t->fd, t->buffer, t->n, t->pos);
        return k < 0 ? (int) k : (size_t) k < t->n ? -ENODATA : step_close(t);
}

static int step_remove(struct task *t) {
        const char *slash = strrchr(t->key, '/');
        int r;

        r = open_root(t);
        if (r < 0)
                return r;
        if (unlinkat(t->root_fd, t->key, 0) < 0 && errno != ENOENT)
                return errno == ENOTDIR || errno == EISDIR ? step_close(t) : -errno;
        r = sync_parent(t, slash ? (size_t) (slash - t->key) : 0);
        return r < 0 && r != -ENOENT ? r : step_close(t);
}

/* Whether the listing includes @path, or could include something below it if it ends in "/". */
static bool is_listed(const struct task *t, const char *path) {
        const size_t n = strlen(path), n_prefix = strlen(t->key);

        if (path[n - 1] == '/')
                return strncmp(path, t->key, MIN(n, n_prefix)) == 0 &&
                       strncmp(path, t->after, n) >= 0;
        return strncmp(path, t->key, n_prefix) == 0 && strcmp(path, t->after) > 0;
}

/* Collects the paths of the entries that is_listed() accepts. */
static int read_paths(const struct task *t, DIR *d, const char *parent, char ***paths, size_t *n) {
        size_t n_allocated = 0;

        for (;;) {
                char path[2 * IO_BUCKET_KEY_MAX + 2];
                const struct dirent *e;
                struct stat st;
                int length;

                errno = 0;
                e = readdir(d);
                if (!e)
                        return -errno;

                length = snprintf(path, sizeof(path) - 1, "%s%s", parent, e->d_name);
                if (!io_bucket_key_is_valid(path))
                        continue;
                if (e->d_type == DT_DIR ||
                    (e->d_type != DT_REG && fstatat(t->root_fd, path, &st, 0) >= 0 &&
                     S_ISDIR(st.st_mode)))
                        memcpy(path + length, "/", 2);
                if (!is_listed(t, path))
                        continue;

                if (!grow(*paths, n_allocated, *n + 1))
                        return -ENOMEM;
                (*paths)[*n] = mem_strdup(path);
                if (!(*paths)[(*n)++])
                        return -ENOMEM;
        }
}

static int list_file(struct task *t, const char *path) {
        struct io_bucket_object *o = t->page.objects + t->page.n_objects;
        struct stat st;

        if (fstatat(t->root_fd, path, &st, 0) < 0)
                return errno == ENOENT ? 0 : -errno;
        if (!S_ISREG(st.st_mode))
                return 0;

        t->page.has_more = t->page.n_objects == IO_BUCKET_PAGE_MAX;
        if (t->page.has_more)
                return 0;
        (void) snprintf(o->key, sizeof(o->key), "%s", path);
        o->size_bytes = (uint64_t) st.st_size;
        o->modified_ms = (int64_t) st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000;
        t->page.n_objects++;
        return 0;
}

static int compare_paths(const void *a, const void *b) {
        return strcmp(*(char *const *) a, *(char *const *) b);
}

/* The length of a key limits the depth of the recursion. */
static int list_directory(struct task *t, const char *parent) {
        char **paths = NULL;
        size_t n = 0;
        DIR *d = open_listing(t->root_fd, parent);
        int r;

        if (!d)
                return -errno;
        r = read_paths(t, d, parent, &paths, &n);
        closedir(d);

        if (r >= 0 && n > 0)
                qsort(paths, n, sizeof(paths[0]), compare_paths);
        for (size_t i = 0; r >= 0 && i < n && !t->page.has_more; i++)
                r = paths[i][strlen(paths[i]) - 1] == '/' ? list_directory(t, paths[i])
                                                          : list_file(t, paths[i]);
        io_names_free(paths, n);
        return r;
}

static int step_list(struct task *t) {
        return open_root(t) ?: list_directory(t, "") ?: step_close(t);
}

/* ---- Tasks ---- */

static struct task *task_new(struct io_bucket *b, const char *key, size_t n_buffer) {
        const struct directory *d = CONTAINER_OF(b, struct directory, backend.bucket);
        struct task *t = new0(struct task, 1);

        if (!t)
                return NULL;
        t->buffer = mem_alloc(n_buffer + 1);
        if (!t->buffer)
                return mem_free(t);

        memcpy(t->root, d->backend.url.directory, sizeof(t->root));
        (void) snprintf(t->key, sizeof(t->key), "%s", key);
        t->timeout_usec = d->timeout_usec;
        t->root_fd = t->fd = -EBADF;
        pthread_mutex_init(&t->mutex, NULL);
        pthread_cond_init(&t->cond, NULL);
        return t;
}

static void task_destroy(struct task *t) {
        step_close(t);
        pthread_cond_destroy(&t->cond);
        pthread_mutex_destroy(&t->mutex);
        mem_free(t->buffer);
        mem_free(t);
}

static void *task_main(void *userdata) {
        struct task *t = userdata;
        const int r = t->step(t);
        bool is_abandoned;

        pthread_mutex_lock(&t->mutex);
        t->result = r;
        t->is_running = false;
        is_abandoned = t->is_abandoned;
        pthread_cond_signal(&t->cond);
        pthread_mutex_unlock(&t->mutex);

        if (is_abandoned) {
                task_destroy(t);
                n_blocked_threads--;
        }
        return NULL;
}

/* Returns false if it has abandoned the task. */
static bool task_wait(struct task *t) {
        const usec_t deadline_usec = usec_add(now_monotonic_usec(), t->timeout_usec);
        bool is_abandoned = false;

        pthread_mutex_lock(&t->mutex);
        while (t->is_running && !is_abandoned) {
                const usec_t usec = now_monotonic_usec() + S3_CANCEL_CHECK_MS * USEC_PER_MSEC;
                const struct timespec until = {
                        .tv_sec = (time_t) (usec / USEC_PER_SEC),
                        .tv_nsec = (long) (usec % USEC_PER_SEC * 1000),
                };

                (void) pthread_cond_clockwait(&t->cond, &t->mutex, CLOCK_MONOTONIC, &until);
                is_abandoned = t->is_running && (io_job_is_cancelled() || usec >= deadline_usec);
        }
        t->is_abandoned = is_abandoned;
        n_blocked_threads += is_abandoned;
        pthread_mutex_unlock(&t->mutex);
        return !is_abandoned;
}

static int task_failed(const struct task *t, int r, struct io_bucket_error *error) {
        const bool is_denied = r == -EACCES || r == -EPERM || r == -EROFS;
        const char *hint = "";

        if (getenv("INVOCATION_ID") && (r == -EROFS || t->root_fd < 0))
                hint = " (under systemd, the directory must be listed in ReadWritePaths=)";
        if (t->root_fd < 0)
                return io_bucket_fail(error,
                                      is_denied ? IO_BUCKET_DENIED : IO_BUCKET_NO_BUCKET,
                                      "Cannot open the directory %s: %s%s",
                                      t->root,
                                      strerrordesc_np(-r),
                                      hint);
        return io_bucket_fail(error,
                              is_denied                             ? IO_BUCKET_DENIED
                              : r == -ENOENT && t->step == step_get ? IO_BUCKET_NO_KEY
                                                                    : IO_BUCKET_SERVICE,
                              "Cannot %s %s/%s: %s%s",
                              t->verb,
                              t->root,
                              t->key,
                              strerrordesc_np(-r),
                              hint);
}

/* Runs one step (I3). If that takes too long, *@task becomes NULL. */
static int task_run(struct task **task,
                    int (*step)(struct task *t),
                    const char *verb,
                    struct io_bucket_error *error) {
        struct task *t = *task;
        struct io_bucket_error timeout;
        sigset_t all, before;
        pthread_t thread;
        int r;

        if (!t)
                return s3_out_of_memory(error);
        io_bucket_fail(&timeout, IO_BUCKET_TIMEOUT, "The directory %s does not respond", t->root);
        if (n_blocked_threads >= BLOCKED_THREADS_MAX && step != step_close) {
                *error = timeout;
                return IO_BUCKET_FAILED;
        }

        t->step = step;
        t->verb = verb;
        t->is_running = true;
        sigfillset(&all);
        pthread_sigmask(SIG_SETMASK, &all, &before);
        r = pthread_create(&thread, NULL, task_main, t);
        pthread_sigmask(SIG_SETMASK, &before, NULL);
        if (r > 0)
                return io_bucket_fail(
                        error, IO_BUCKET_LOCAL, "Cannot start a thread: %s", strerrordesc_np(r));

        if (!task_wait(t)) {
                pthread_detach(thread);
                *task = NULL;
                *error = timeout;
                return s3_check_cancelled(error) ?: IO_BUCKET_FAILED;
        }
        pthread_join(thread, NULL);
        r = t->result < 0 ? task_failed(t, t->result, error) : 0;
        return t->is_exclusive && (t->result == -EEXIST || t->result == -EOPNOTSUPP) ? t->result
                                                                                     : r;
}

static void task_freep(struct task **task) {
        struct io_bucket_error ignored;

        if (*task && (*task)->root_fd >= 0)
                (void) task_run(task, step_close, "close", &ignored);
        if (*task)
                task_destroy(TAKE_PTR(*task));
}

/* ---- Operations ---- */

static int
upload_begin(struct s3_backend *b, const char *key, void **ret, struct io_bucket_error *error) {
        _cleanup_(task_freep) struct task *t = task_new(&b->bucket, key, CHUNK_BYTES);
        struct upload *u;
        int r;

        r = task_run(&t, step_create, "write", error);
        if (r < 0)
                return r;
        u = new0(struct upload, 1);
        if (!u)
                return s3_out_of_memory(error);

        u->task = TAKE_PTR(t);
        *ret = u;
        return 0;
}

/* After a failed write or sync the file's contents are unknown, so the upload cannot go on. */
static int
upload_step(struct upload *u, int (*step)(struct task *t), struct io_bucket_error *error) {
        const int r = s3_check_cancelled(error) ?: task_run(&u->task, step, "write", error);

        if (r < 0)
                task_freep(&u->task);
        return r;
}

static int
upload_part(void *upload, const struct io_bucket_source *source, struct io_bucket_error *error) {
        struct upload *u = upload;

        for (uint64_t pos = 0; pos < source->size_bytes; pos += CHUNK_BYTES) {
                struct task *t = u->task;
                int r;

                t->n = (size_t) MIN(source->size_bytes - pos, (uint64_t) CHUNK_BYTES);
                t->pos = u->size_bytes + pos;
                r = io_bucket_source_read(source, t->buffer, t->n, pos, error)
                            ?: upload_step(u, step_write, error);
                if (r != 0)
                        return r;
        }
        u->size_bytes += source->size_bytes;
        return 0;
}

static int upload_finish(void *upload, struct io_bucket_error *error) {
        return upload_step(upload, step_commit, error);
}

static void upload_free(void *upload) {
        task_freep(&((struct upload *) upload)->task);
        mem_free(upload);
}

static int directory_put(struct io_bucket *b,
                         const char *key,
                         const struct io_bucket_source *source,
                         struct io_bucket_error *error) {
        void *upload = NULL;
        int r;

        r = upload_begin(CONTAINER_OF(b, struct s3_backend, bucket), key, &upload, error);
        if (!upload)
                return r;
        ((struct upload *) upload)->task->is_exclusive = source->is_exclusive;
        r = upload_part(upload, source, error) ?: upload_finish(upload, error);
        upload_free(upload);
        return r;
}

static int directory_get(struct io_bucket *b,
                         const char *key,
                         void *p,
                         size_t n,
                         uint64_t pos,
                         uint64_t *ret_size,
                         struct io_bucket_error *error) {
        _cleanup_(task_freep) struct task *t = task_new(b, key, n);

        if (!t)
                return s3_out_of_memory(error);

        t->n = n;
        t->pos = pos;
        if (task_run(&t, step_get, "read", error) < 0 || !t)
                return IO_BUCKET_FAILED;
        memcpy(p, t->buffer, t->n);
        *ret_size = t->size_bytes;
        return 0;
}

static int directory_remove(struct io_bucket *b, const char *key, struct io_bucket_error *error) {
        _cleanup_(task_freep) struct task *t = task_new(b, key, 0);

        return task_run(&t, step_remove, "delete", error);
}

static int directory_list(struct io_bucket *b,
                          const char *prefix,
                          const char *after,
                          struct io_bucket_page *page,
                          struct io_bucket_error *error) {
        _cleanup_(task_freep) struct task *t =
                task_new(b, prefix, IO_BUCKET_PAGE_MAX * sizeof(page->objects[0]));

        if (!t)
                return s3_out_of_memory(error);

        t->page.objects = t->buffer;
        (void) snprintf(t->after, sizeof(t->after), "%s", after);
        if (task_run(&t, step_list, "list", error) < 0 || !t)
                return IO_BUCKET_FAILED;
        memcpy(page->objects, t->page.objects, t->page.n_objects * sizeof(page->objects[0]));
        page->n_objects = t->page.n_objects;
        page->has_more = t->page.has_more;
        return 0;
}

static void directory_free(struct s3_backend *b) {
        mem_free(CONTAINER_OF(b, struct directory, backend));
}

int s3_directory_new(const struct s3_config *config,
                     struct s3_backend **ret,
                     struct io_bucket_error *error) {
        static const struct s3_backend_ops ops = {
                .bucket.put = directory_put,
                .bucket.get = directory_get,
                .bucket.remove = directory_remove,
                .bucket.list = directory_list,
                .upload_begin = upload_begin,
                .upload_part = upload_part,
                .upload_finish = upload_finish,
                .upload_free = upload_free,
                .free = directory_free,
        };
        struct directory *d = new0(struct directory, 1);

        if (!d)
                return s3_out_of_memory(error);

        d->backend.bucket.ops = &ops.bucket;
        d->timeout_usec = config->timeout_usec;
        *ret = &d->backend;
        return 0;
}
