/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/abbreviations.h"

/* The long options that each release added, oldest first. Each name ends with a space. */
static const struct release {
        const char *program, *names;
} releases[] = {
        { "drmq-bench", /* 0.3.0 */
          "batch batch-acks brokers ca cert cert-key consumers count deadline duration help "
          "in-flight interval json linger no-progress node password-file producers progress "
          "rate size table timeout token-file user version warmup " },
        { "drmq-gateway", /* 0.3.0 */
          "allow-host allow-origin brokers ca cert cert-key client-timeout help https-cert "
          "https-key list-routes listen max-body max-connections max-memory timeout version " },
        { "drmq-gateway", /* 0.5.0 */
          "encrypted-disks openapi " },
        { "drmq-gateway", /* 0.6.0 */
          "address-file oidc-ca oidc-secret-file " },
        { "drmq-mirror", /* 0.4.0 */
          "accept-gaps adopt brokers ca cert cert-key check config exit from from-ca from-cert "
          "from-cert-key from-password-file from-token-file from-user groups help password-file "
          "progress promote properties timeout token-file topics user version " },
        { "drmq-mirror", /* 0.6.0 */
          "restore " },
        { "drmq-mirror", /* 0.7.0 */
          "replicas " },
        { "drmq-mirror", /* 0.9.0 */
          "no-hold retention without-schedules " },
        { "drmq-recv", /* 0.2.0 */
          "backoff brokers commit-interval count dir exec exit-at-end fail-if-empty format "
          "framed from group help idle json lease no-commit null parallel partition peek "
          "progress read-from single take timeout to tries uncommitted version " },
        { "drmq-recv", /* 0.3.0 */
          "ca cert cert-key config keep-headers ordered password-file rack stop-timeout "
          "token-file user " },
        { "drmq-recv", /* 0.4.0 */
          "concurrency per-key rate time-limit " },
        { "drmq-recv", /* 0.7.0 */
          "ack-after until " },
        { "drmq-recv", /* 0.8.0 */
          "fair snooze-status " },
        { "drmq-recv", /* 0.9.0 */
          "check end-cancelled feed pause-if-broken " },
        { "drmq-send", /* 0.2.0 */
          "acks at atomic batch brokers compress delay delimiter file framed header help json "
          "key key-separator linger null offsets partition partitioner progress rate timeout "
          "ttl version " },
        { "drmq-send", /* 0.3.0 */
          "ca cert cert-key ignore-topic password-file token-file tombstone user " },
        { "drmq-send", /* 0.4.0 */
          "id priority transaction-timeout " },
        { "drmq-send", /* 0.5.0 */
          "keep-result wait-result " },
        { "drmq-send", /* 0.6.0 */
          "result-group skip " },
        { "drmq-send", /* 0.7.0 */
          "until-finished " },
        { "drmq-send", /* 0.8.0 */
          "max-wait replace " },
        { "drmq-send", /* 0.9.0 */
          "task " },
        { "drmq-snapshot", /* 0.2.0 */
          "brokers data-dir dir help json level name progress timeout to version " },
        { "drmq-snapshot", /* 0.3.0 */
          "ca cert cert-key keep password-file table token-file user " },
        { "drmq-snapshot", /* 0.4.0 */
          "accept-split bucket credentials-file endpoint from-bucket region " },
        { "drmq-snapshot", /* 0.6.0 */
          "as own-shards status " },
        { "drmq-snapshot", /* 0.7.0 */
          "cluster replicas " },
        { "drmq-snapshot", /* 0.9.0 */
          "retention without-schedules " },
        { "drmqctl", /* 0.2.0 */
          "accept-loss at brokers count data-dir delay from groups help if-not-exists interval "
          "json partition partitions progress rate replicas shard timeout to version with yes " },
        { "drmqctl", /* 0.3.0 */
          "admin auto before ca cert cert-key cleanup connections consume expires group label "
          "monitor no-password password-file produce rack-aware requests retention "
          "retention-bytes table token-file tombstone-retention topic user wait " },
        { "drmqctl", /* 0.4.0 */
          "backoff breaker concurrency cron cursor every force header key lease limit "
          "local-retention max-compaction-lag max-message-bytes min-compaction-lag per-key "
          "priority read reason state timestamp-after timestamp-before timestamps "
          "transactional-id tries value write zone " },
        { "drmqctl", /* 0.5.0 */
          "advertise bind certificates cluster dir dry-run format from-bucket host https-port "
          "literal node or-alter owner replace tls-port " },
        { "drmqctl", /* 0.6.0 */
          "add-name allow-host apply bucket cancel finish gateway http-port ignore-few-replicas "
          "keys new-keys no-rack-aware peers port prepare prune rack remove-name set " },
        { "drmqctl", /* 0.7.0 */
          "all dev max-partition-bytes ttl " },
        { "drmqctl", /* 0.8.0 */
          "failed fair follow queue since task until " },
        { "drmqctl", /* 0.9.0 */
          "dead dedup-scope error kind no-overlap oldest overlap workers " },
        { "drmqd", /* 0.2.0 */
          "advertise check-config config data-dir debug help join listen node node-id peers "
          "port set version " },
        { "drmqd", /* 0.3.0 */
          "reload " },
        { "drmqd", /* 0.5.0 */
          "drill get " },
};

/* Returns the option that @word abbreviated in the first release that had a match, or NULL if it had several. */
static const struct option *released_meaning(const struct options *o, const char *word) {
        const size_t n_word = strcspn(word, "=");
        const char *found = NULL;

        for (const struct release *r = releases; !found && r < releases + ELEMENTSOF(releases);
             r++) {
                if (!streq(r->program, o->program->name))
                        continue;
                for (const char *name = r->names; *name; name += strcspn(name, " ") + 1) {
                        if (n_word > strcspn(name, " ") || strncmp(name, word, n_word) != 0)
                                continue;
                        if (found)
                                return NULL;
                        found = name;
                }
        }
        for (const struct option *l = o->long_options; found && l->name; l++)
                if (strncmp(found, l->name, strlen(l->name)) == 0 && found[strlen(l->name)] == ' ')
                        return l;
        return NULL;
}

int abbreviations_getopt(const struct options *o, const char *short_options) {
        const int id = getopt_long(o->argc, o->argv, short_options, o->long_options, NULL);
        const struct option *meant;

        /* Only an unknown or ambiguous long option leaves optopt at 0. */
        if (id != '?' || optopt != 0)
                return id;
        meant = released_meaning(o, o->argv[optind - 1] + strlen("--"));
        if (!meant)
                return id;
        optind--;
        return getopt_long(o->argc, o->argv, short_options, (struct option[]){ *meant, {} }, NULL);
}

bool abbreviations_reserve(const struct options *o, const char *name) {
        for (size_t i = 0; i < o->n_specs; i++)
                if (strncmp(o->specs[i].name, name, strlen(name)) == 0 &&
                    !streq(o->specs[i].name, name) &&
                    released_meaning(o, name) == o->long_options + i)
                        return true;
        return false;
}
