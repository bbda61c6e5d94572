/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqd/bucket.h"

#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "base/messages.h"
#include "base/optional-file.h"

/* Few, because the node reports an outage at once, and repeats its work later. */
#define ATTEMPTS 3u

int bucket_open(const struct config *c, bool is_check, struct io_bucket **ret) {
        static const char *const addressings[] = { NULL, "path", "virtual" };
        const char *directory = getenv("CREDENTIALS_DIRECTORY");
        struct s3_config config = {
                .url = c->cold.url,
                .addressing = addressings[c->cold.addressing],
                .region = c->cold.region,
                .credentials_file = c->cold.credentials_file,
                .profile = c->cold.profile,
                .ca_file = c->cold.ca_file,
                .timeout_usec = c->cold.timeout_usec,
                .n_attempts = ATTEMPTS,
                .may_lack_files = !is_check,
        };
        struct io_bucket_error error;
        _cleanup_(mem_freep) char *path = NULL;

        if (!config.url) {
                if (config.credentials_file)
                        log_event(
                                LOG_WARNING,
                                DRMQ_MESSAGE_CONFIG_PROBLEM,
                                /* fields= */ NULL,
                                "cold.credentials_file has no effect, because cold.url is not set");
                return EX_OK;
        }

        if (optional_file_find(config.credentials_file, directory, "cold-credentials", &path) < 0)
                return EX_CONFIG;
        config.credentials_file = path;
        if (c->is_drill)
                s3_config_from_environment(&config);
        if (s3_open(&config, ret, &error) >= 0) {
                (*ret)->is_read_only = c->is_drill;
                if (io_bucket_check_files(*ret, &error) < 0)
                        log_event(LOG_WARNING,
                                  DRMQ_MESSAGE_CONFIG_PROBLEM,
                                  /* fields= */ NULL,
                                  "Cold storage is unavailable until this is fixed: %s",
                                  error.text);
                return EX_OK;
        }

        log_event(LOG_ERR,
                  DRMQ_MESSAGE_START_FAILED,
                  /* fields= */ NULL,
                  "Cannot use cold.url: %s",
                  error.text);
        return EX_CONFIG;
}
