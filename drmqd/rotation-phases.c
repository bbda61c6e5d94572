/* SPDX-License-Identifier: Apache-2.0 */
/* The phases of a rotation, which change the key files. */
#include "drmqd/rotation.h"

#include <libgen.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "auth/authority.h"
#include "base/alloc.h"
#include "base/fs.h"
#include "base/replace-file.h"

static const char *_printf_(2, 3) fail(struct rotation *r, const char *format, ...) {
        va_list ap;

        va_start(ap, format);
        (void) vsnprintf(r->error, sizeof(r->error), format, ap);
        va_end(ap);
        return r->error;
}

static const char *write_failed(struct rotation *r, const char *path, int error) {
        return fail(
                r,
                "Cannot change %s: %s%s",
                path,
                strerrordesc_np(-error),
                error == -EROFS || error == -EACCES || error == -EPERM
                        ? ". If \"drmqctl cluster\" has set up that machine, run \"drmqctl cluster rotate --prepare\" on it once. "
                          "Otherwise see \"Rotate keys\" in tls.md in the manual"
                        : "");
}

/* @text is NULL if memory has run out. */
static const char *put(struct rotation *r, const char *path, const char *text, mode_t mode) {
        _cleanup_(mem_freep) char *old = NULL;
        char real[PATH_MAX];
        int k;

        if (text && fs_read_file(path, PEM_BYTES_MAX, &old, NULL) >= 0 && streq(old, text))
                return NULL;
        k = text ? replace_file(realpath(path, real) ?: path, text, mode, OWNER_UNCHANGED)
                 : -ENOMEM;
        return k < 0 ? write_failed(r, path, k) : NULL;
}

static const char *discard(struct rotation *r, const char *path) {
        char copy[PATH_MAX];
        int k;

        if (access(path, F_OK) < 0 && errno == ENOENT)
                return NULL;
        (void) snprintf(copy, sizeof(copy), "%s", path);
        k = unlink(path) < 0 ? -errno : fs_sync_dir(dirname(copy));
        return k < 0 ? write_failed(r, path, k) : NULL;
}

/* The id of the key in use. For a CA, that is the one which has signed the node's certificate. */
static const char *current_id(const struct rotation *r, enum key_kind kind) {
        const struct key_ring *ring = r->rings + kind;
        _cleanup_(mem_freep) char *chain = NULL;
        const char *incoming = (char *) ring->keys[SLOT_INCOMING].bytes;
        const bool is_signed =
                kind == KEY_CA && incoming &&
                fs_read_file(tls_context_config(r->certificates->nodes)->certificate_file,
                             PEM_BYTES_MAX,
                             &chain,
                             NULL) >= 0 &&
                !certificate_check(chain, /* key= */ NULL, incoming);

        return ring->ids[is_signed ? SLOT_INCOMING : SLOT_CURRENT];
}

/* What tls.ca_file gets of a new CA. */
static char *public_part(const char *pem) {
        return strstr(pem, "PRIVATE KEY") ? certificate_first(pem) : mem_strdup(pem);
}

static const char *trust_ca(struct rotation *r, const struct key_ring *ring) {
        _cleanup_(mem_freep) char *added = public_part(r->incoming_text), *both = NULL;
        const struct secret *old = ring->keys + SLOT_CURRENT;

        if (added && strstr((char *) old->bytes, added))
                return NULL;
        both = added ? mem_asprintf("%s%s%s",
                                    old->bytes,
                                    old->bytes[old->n - 1] == '\n' ? "" : "\n",
                                    added)
                     : NULL;
        return put(r, ring->paths[SLOT_CURRENT], both, 0644);
}

static bool signs_certificate(const struct rotation *r) {
        return r->config->tls.issuer_file && strstr(r->incoming_text, "PRIVATE KEY");
}

/* The key's directory must be writable. The first phase checks this, so that the last does not fail. */
static const char *check_key_directory(struct rotation *r) {
        char real[PATH_MAX];

        if (!signs_certificate(r))
                return NULL;
        return !realpath(r->config->tls.key_file, real) || access(dirname(real), W_OK) < 0
                       ? write_failed(r, r->config->tls.key_file, -errno)
                       : NULL;
}

/* The two files cannot change at once. The certificate is written first, beside its file, so that
 * the next start can finish the change after a crash. */
static const char *replace_certificate(struct rotation *r) {
        const char *path = r->config->tls.certificate_file, *error;
        _cleanup_(mem_freep) char *old = NULL, *reissued = NULL, *key = authority_new_key(),
                                  *next_path = mem_asprintf("%s" INCOMING_SUFFIX, path);

        if (!key || !next_path || fs_read_file(path, PEM_BYTES_MAX, &old, NULL) < 0 ||
            !(reissued = authority_reissue(r->incoming_text, old, key)))
                return fail(r, "Cannot sign %s with the new CA", path);
        error = put(r, next_path, reissued, 0644) ?: put(r, r->config->tls.key_file, key, 0600);
        error = error ?: put(r, path, reissued, 0644) ?: discard(r, next_path);
        (void) certificates_reload(r->certificates);
        return error;
}

static const char *use_ca(struct rotation *r, bool is_used) {
        if (!signs_certificate(r))
                return is_used ? NULL
                               : "The new CA has not signed this node's certificate. Replace the certificate first";
        return (is_used ? NULL : replace_certificate(r))
                       ?: put(r, r->config->tls.issuer_file, r->incoming_text, 0600);
}

/* A link keeps the old key even if it is not text. */
static const char *use_key(struct rotation *r, const struct key_ring *ring) {
        const char *error = discard(r, ring->paths[SLOT_OUTGOING]);

        if (!error && link(ring->paths[SLOT_CURRENT], ring->paths[SLOT_OUTGOING]) < 0)
                return write_failed(r, ring->paths[SLOT_OUTGOING], -errno);
        return error ?: put(r, ring->paths[SLOT_CURRENT], r->incoming_text, 0600);
}

static const char *drop(struct rotation *r, enum key_kind kind) {
        const struct key_ring *ring = r->rings + kind;
        const char *error = discard(r, ring->paths[SLOT_OUTGOING]);

        if (!error && kind == KEY_CA && r->incoming_text) {
                _cleanup_(mem_freep) char *only = public_part(r->incoming_text);

                error = put(r, ring->paths[SLOT_CURRENT], only, 0644);
        }
        return error ?: discard(r, ring->paths[SLOT_INCOMING]);
}

/* A key that cannot be loaded would keep the node from starting, so it is taken back. */
static const char *receive(struct rotation *r, enum key_kind kind, const char *key) {
        const struct key_ring *ring = r->rings + kind;
        const char *error;

        if (rotation_is_unfinished(r, kind) &&
            (!ring->ids[SLOT_INCOMING][0] || streq(current_id(r, kind), ring->ids[SLOT_INCOMING])))
                return "The node already uses the key of another rotation. Finish that one first";
        error = put(r, ring->paths[SLOT_INCOMING], key, 0600);
        rotation_refresh(r, /* is_in_event= */ true);
        if (error || !ring->problem)
                return error;
        error = ring->problem;
        return discard(r, ring->paths[SLOT_INCOMING])
                       ?: fail(r, "The new key is not valid: %s", error);
}

static const char *copy_incoming(struct rotation *r, enum key_kind kind) {
        const struct secret *key = r->rings[kind].keys + SLOT_INCOMING;

        r->incoming_text = mem_free(r->incoming_text);
        if (!key->bytes)
                return NULL;
        if (memchr(key->bytes, 0, key->n))
                return fail(r, "%s must be text", r->rings[kind].paths[SLOT_INCOMING]);
        r->incoming_text =
                mem_asprintf("%.*s%s", (int) key->n, key->bytes, kind == KEY_CA ? "" : "\n");
        return r->incoming_text ? NULL : "The node is out of memory";
}

static const char *run_phase(struct rotation *r, const struct rotation_call *call) {
        const struct key_ring *ring = r->rings + call->kind;
        const char *id = call->id, *error = NULL;
        bool is_used;

        if (!ring->paths[0])
                return "The node has no file for this key. Configure one, and restart the node";
        if (call->phase == ROTATION_ADD && call->key[0]) {
                error = receive(r, call->kind, call->key);
                id = ring->ids[SLOT_INCOMING];
        } else if (ring->problem)
                return fail(r,
                            "%s or a file next to it cannot be loaded: %s",
                            ring->paths[0],
                            ring->problem);
        error = error ?: copy_incoming(r, call->kind);
        if (error)
                return error;
        if (!streq(id, ring->ids[r->incoming_text ? SLOT_INCOMING : SLOT_CURRENT]))
                return "The node does not have the new key";

        is_used = streq(id, current_id(r, call->kind));
        if (call->phase == ROTATION_DROP)
                return is_used ? drop(r, call->kind) : "The node does not use the new key yet";
        if (!r->incoming_text)
                return NULL;
        if (call->kind == KEY_CA)
                return call->phase == ROTATION_ADD ? check_key_directory(r) ?: trust_ca(r, ring)
                                                   : use_ca(r, is_used);
        return call->phase == ROTATION_ADD || is_used ? NULL : use_key(r, ring);
}

const char *rotation_run_phase(struct rotation *r,
                               const struct rotation_call *call,
                               struct rotation_state *ret) {
        const struct key_ring *ring = r->rings + call->kind;
        const char *error;

        rotation_refresh(r, /* is_in_event= */ true);
        error = call->phase == ROTATION_REPORT ? NULL : run_phase(r, call);
        rotation_refresh(r, /* is_in_event= */ true);
        if (!error && call->phase != ROTATION_REPORT && ring->problem)
                error = fail(r, "Cannot load %s again: %s", ring->paths[0], ring->problem);
        error = error ?: copy_incoming(r, call->kind);

        ret->path = ring->paths[0] ?: "";
        ret->current = current_id(r, call->kind);
        ret->incoming = ring->ids[SLOT_INCOMING];
        ret->key = r->incoming_text ?: "";
        ret->is_unfinished = rotation_is_unfinished(r, call->kind);
        ret->has_issuer = r->config->tls.issuer_file != NULL;
        return error;
}
