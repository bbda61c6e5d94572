/* SPDX-License-Identifier: Apache-2.0 */

/*
 * Serves the dashboard, which is built from web/. Its files are in ../share/drmq/dashboard relative to the
 * program, both in the build directory and after installation. Only the files in the table are served.
 */

#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fs.h"

#include "drmq-gateway/server/areas.h"

/* No inline code and nothing from another host, so text that ends up in the page can never run. */
#define POLICY                                                                                     \
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "                \
        "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "        \
        "require-trusted-types-for 'script'"

static const struct {
        const char *name, *type;
} files[] = {
        { "index", "text/html; charset=utf-8" },
        { "main.js", "text/javascript; charset=utf-8" },
        { "main.css", "text/css; charset=utf-8" },
        { "icon.svg", "image/svg+xml" },
};

static const char instructions[] =
        "The DRMQ dashboard is not installed.\n"
        "\n"
        "Building it needs Node.js 26 or later and npm. In the source directory, run:\n"
        "\n"
        "    make dashboard\n"
        "\n"
        "If this gateway was installed, also run \"sudo make install\". Then reload this page.\n"
        "The HTTP API works without the dashboard, and is described at /openapi.json.\n";

static char directory[PATH_MAX];

static int reply_not_installed(struct http_request *q) {
        struct MHD_Response *response = MHD_create_response_from_buffer(
                sizeof(instructions) - 1, (void *) instructions, MHD_RESPMEM_PERSISTENT);

        if (response)
                (void) MHD_add_response_header(
                        response, "Content-Type", "text/plain; charset=utf-8");
        return http_reply_response(q, 404, response);
}

static int reply_with_file(struct http_request *q, const char *name, const char *type) {
        char path[PATH_MAX + 32], tag[64];
        struct MHD_Response *response;
        struct stat st;
        int fd;

        (void) snprintf(path, sizeof(path), "%s/%s", directory, name);
        fd = open(path, O_RDONLY | O_CLOEXEC);
        if (fd < 0 && errno == ENOENT)
                return reply_not_installed(q);
        if (fd < 0 || fstat(fd, &st) < 0) {
                (void) http_fail(q, 500, "Cannot read the dashboard's file %s: %m", name);
                fd_close(fd);
                return 0;
        }

        response = MHD_create_response_from_fd64((uint64_t) st.st_size, fd);
        if (!response) {
                fd_close(fd);
                return http_reply_response(q, 200, NULL);
        }
        /* A package upgrade may keep the time and the size, but it replaces the file. */
        (void) snprintf(tag,
                        sizeof(tag),
                        "\"%" PRIx64 "-%" PRIx64 "\"",
                        (uint64_t) st.st_ctim.tv_sec,
                        (uint64_t) st.st_ctim.tv_nsec);
        (void) MHD_add_response_header(response, "ETag", tag);
        (void) MHD_add_response_header(response, "Cache-Control", "no-cache");
        (void) MHD_add_response_header(response, "Content-Type", type);
        (void) MHD_add_response_header(response, "Content-Security-Policy", POLICY);
        (void) MHD_add_response_header(response, "Referrer-Policy", "no-referrer");
        return http_reply_response(
                q, streq(http_header(q, "If-None-Match") ?: "", tag) ? 304 : 200, response);
}

static int get_page(struct http_request *q) {
        return reply_with_file(q, files[0].name, files[0].type);
}

static int get_file(struct http_request *q) {
        for (size_t i = 1; i < ELEMENTSOF(files); i++)
                if (streq(http_param(q, "file"), files[i].name))
                        return reply_with_file(q, files[i].name, files[i].type);
        return http_fail(q, 404, "The dashboard has no such file.");
}

static int start(_unused_ struct gateway *g) {
        static const char suffix[] = "/../share/drmq/dashboard";
        const ssize_t n = readlink("/proc/self/exe", directory, sizeof(directory) - sizeof(suffix));
        char *slash = n > 0 ? strrchr(directory, '/') : NULL;

        if (slash)
                memcpy(slash, suffix, sizeof(suffix));
        else
                (void) snprintf(directory, sizeof(directory), "/usr/bin%s", suffix);
        return 0;
}

static const struct route routes[] = {
        { "GET", "/", .handle = get_page, .is_undocumented = true, .is_open = true },
        { "GET",
          "/dashboard/{file}",
          .handle = get_file,
          .is_undocumented = true,
          .is_open = true },
        {},
};

const struct area dashboard_area = { .routes = routes, .start = start };
