/* SPDX-License-Identifier: Apache-2.0 */
#include "drmqctl/offline/from-bucket.h"

#include <inttypes.h>

#include "base/alloc.h"
#include "base/logging.h"
#include "log/datadir.h"
#include "s3/s3.h"

static int fail(const struct from_bucket *b) {
        return log_error_errno(IO_BUCKET_FAILED, "Cannot use the bucket: %s", b->error.text);
}

int from_bucket_open(struct from_bucket *b, const char *url, struct io *io, const char *data_dir) {
        _cleanup_(mem_freep) struct datadir_info *info = NULL;
        struct s3_config config = { .url = url };

        if (!url || streq(url, "none"))
                return 0;
        s3_config_from_environment(&config);
        if (s3_open(&config, &b->bucket, &b->error) < 0 ||
            cold_marker_load(b->bucket, &b->marker, &b->error) < 0)
                return fail(b);

        info = new0(struct datadir_info, 1);
        if (!info)
                return log_oom();
        /* A salvage also works if the identity is lost. */
        if (datadir_read(io, data_dir, info) >= 0 && !info->is_guessed &&
            memcmp(info->identity.cluster_id, b->marker.ids[0], sizeof(b->marker.ids[0])) != 0)
                return log_error_errno(IO_BUCKET_FAILED,
                                       "%s belongs to another cluster than %s",
                                       b->bucket->url,
                                       data_dir);
        return 0;
}

void from_bucket_done(struct from_bucket *b) {
        b->bucket = s3_close(b->bucket);
}

int from_bucket_load(struct from_bucket *b, uint64_t shard, struct catalog *ret) {
        _cleanup_(leftovers_done) struct leftovers l = { 0 };
        int r;

        *ret = (struct catalog){
                .bucket = b->bucket, .marker = &b->marker, .shard = shard, .error = &b->error
        };
        if (!b->bucket)
                return 0;
        r = catalog_load(ret);
        if (r > 0)
                r = leftovers_find(ret, ret->state, &l) ?: 1;
        if (r < 0)
                return r == IO_BUCKET_FAILED ? fail(b) : log_oom();
        if (r == 0 || ret->may_be_stale)
                log_warning("The last saved state of shard %" PRIu64
                            " in the bucket is missing or corrupt",
                            shard);
        if (l.has_conflict)
                log_warning(
                        "Two copies of the cluster have written to the bucket, so the saved state of shard %" PRIu64
                        " may be old, or the wrong copy's",
                        shard);
        if (l.n > 0)
                log_warning("The saved state of shard %" PRIu64
                            " lacks the messages of %zu object(s) in the bucket",
                            shard,
                            l.n);
        return r;
}
