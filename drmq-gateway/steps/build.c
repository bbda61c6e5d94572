/* SPDX-License-Identifier: Apache-2.0 */

/* Builds the steps that the gateway stores. */

#include <inttypes.h>
#include <stdio.h>
#include <sys/random.h>

#include "drmq-gateway/steps/step.h"

int step_make_id(char id[static STEP_ID_SIZE]) {
        uint64_t random[2];

        if (getrandom(random, sizeof(random), 0) != (ssize_t) sizeof(random))
                return -EIO;
        (void) snprintf(id, STEP_ID_SIZE, "%016" PRIx64 "%016" PRIx64, random[0], random[1]);
        return 0;
}

/* Takes @json. */
static int finish(struct step_check *k, json_t *json, char **ret_text) {
        json_auto_t *step = json;
        char id[STEP_ID_SIZE];

        if (step_make_id(id) >= 0 && json_object_set_new(step, "id", json_string(id)) >= 0)
                *ret_text = step_dump(step);
        if (!*ret_text)
                return step_reject(k, -ENOMEM, "the gateway is out of memory");
        if (strlen(*ret_text) > STEP_TEXT_BYTES_MAX)
                return step_reject(
                        k, -EMSGSIZE, "the jobs have more than 7M as JSON; send a batch in parts");
        return 0;
}

int step_from_batch(struct step_check *k, const json_t *batch, char **ret_text) {
        return finish(k, json_pack("{sO}", "batch", batch), ret_text);
}

/* A step sends each id to a queue only once, so this keeps only the last job that replaces it. The earlier jobs with that id
 * would be replaced, and the later ones are duplicates. */
static int drop_replaced(json_t *jobs) {
        json_auto_t *last = json_object();
        json_t *job;
        size_t i;

        json_array_foreach(jobs, i, job) {
                if (step_job_replaces(job) &&
                    json_object_set(last, text_of(job, "dedup_id"), job) < 0)
                        return -ENOMEM;
        }
        while (i-- > 0) {
                const char *id = text_of(json_array_get(jobs, i), "dedup_id");
                const json_t *kept = id ? json_object_get(last, id) : NULL;

                if (kept && kept != json_array_get(jobs, i))
                        (void) json_array_remove(jobs, i);
        }
        return 0;
}

int step_from_follow_ups(struct step_check *k, const json_t *item, char **ret_text) {
        json_t *jobs = json_object_get(item, "jobs"), *batches = json_object_get(item, "batches"),
               *job;
        const int r = step_check_follow_ups(k, item);
        json_auto_t *sends = json_object();
        size_t i;

        if (r < 0)
                return r;
        if (json_is_null(batches))
                batches = NULL;

        json_array_foreach(jobs, i, job) {
                const char *topic = text_of(job, "topic");
                json_auto_t *copy = json_copy(job);

                if (!json_object_get(sends, topic))
                        (void) json_object_set_new(
                                sends, topic, json_array()); /* the append notices a failure */
                if (json_object_del(copy, "topic") < 0 ||
                    json_array_append(json_object_get(sends, topic), copy) < 0)
                        return step_reject(k, -ENOMEM, "the gateway is out of memory");
        }
        for (void *at = json_object_iter(sends); at && k->replaces;
             at = json_object_iter_next(sends, at))
                if (drop_replaced(json_object_iter_value(at)) < 0)
                        return step_reject(k, -ENOMEM, "the gateway is out of memory");
        if (json_object_size(sends) + json_array_size(batches) > STEP_UNITS_MAX)
                return step_reject(
                        k, -EMSGSIZE, "one job can send to at most 64 queues and batches");
        return finish(k, json_pack("{sO sO*}", "sends", sends, "batches", batches), ret_text);
}
