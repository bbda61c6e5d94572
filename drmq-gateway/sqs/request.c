/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/sqs/request.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/text/parse.h"

#include "drmq-gateway/sqs/actions.h"

#define TARGET_PREFIX "AmazonSQS."
/* A parsed value is many times larger than its text. The largest valid request has about 800. */
#define VALUES_MAX 2000u
#define ENTRY_ID_MAX 80u

#define ACTION_ROW(name, handler, ...) { #name, (const struct sqs_parameter[]){ __VA_ARGS__, {} } },
static const struct {
        const char *name;
        const struct sqs_parameter *parameters;
} actions[] = { SQS_ACTIONS(ACTION_ROW) };

int sqs_error_set(struct sqs_error *error, const char *code, const char *format, ...) {
        va_list ap;

        error->code = code;
        va_start(ap, format);
        (void) vsnprintf(error->text, sizeof(error->text), format, ap);
        va_end(ap);
        return -EINVAL;
}

const char *sqs_topic_of_url(const char *url) {
        const char *slash = strrchr(url, '/'), *name = slash ? slash + 1 : url;

        return topic_name_is_valid(name) ? name : NULL;
}

static bool is_plain_string(const json_t *value) {
        return json_is_string(value) &&
               strlen(json_string_value(value)) == json_string_length(value);
}

static bool has_only_strings(json_t *container) {
        for (size_t i = 0; i < json_array_size(container); i++)
                if (!is_plain_string(json_array_get(container, i)))
                        return false;
        for (void *i = json_object_iter(container); i; i = json_object_iter_next(container, i))
                if (!is_plain_string(json_object_iter_value(i)))
                        return false;
        return true;
}

static bool is_entry_id(const json_t *value) {
        const size_t n = json_string_length(value);

        return n > 0 && n <= ENTRY_ID_MAX &&
               strspn(json_string_value(value),
                      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_") == n;
}

static int check_entries(const json_t *entries, struct sqs_error *error) {
        const size_t n = json_array_size(entries);

        if (n == 0 || n > SQS_BATCH_MAX)
                return sqs_error_set(error,
                                     n == 0 ? "EmptyBatchRequest" : "TooManyEntriesInBatchRequest",
                                     "Entries must be a list of 1 to %u entries.",
                                     SQS_BATCH_MAX);
        for (size_t i = 0; i < n; i++) {
                const json_t *id = json_object_get(json_array_get(entries, i), "Id");

                if (!is_entry_id(id))
                        return sqs_error_set(
                                error,
                                "InvalidBatchEntryId",
                                "The Id of entry %zu must have 1 to %u letters, digits, hyphens or underscores.",
                                i + 1,
                                ENTRY_ID_MAX);
                for (size_t k = 0; k < i; k++)
                        if (json_equal(id, json_object_get(json_array_get(entries, k), "Id")))
                                return sqs_error_set(error,
                                                     "BatchEntryIdsNotDistinct",
                                                     "Several entries have the Id %s.",
                                                     json_string_value(id));
        }
        return 0;
}

static int check_value(json_t *value, const struct sqs_parameter *p, struct sqs_error *error) {
        const char *wanted = NULL;

        switch (p->type) {
        case SQS_STRING:
                wanted = is_plain_string(value) ? NULL : "a string";
                break;
        case SQS_TEXT:
                wanted = json_is_string(value) ? NULL : "a string";
                break;
        case SQS_STRING_LIST:
                wanted = json_is_array(value) && has_only_strings(value) ? NULL
                                                                         : "a list of strings";
                break;
        case SQS_STRING_MAP:
                wanted = json_is_object(value) && has_only_strings(value) ? NULL
                                                                          : "a map of strings";
                break;
        case SQS_OBJECT:
                wanted = json_is_object(value) ? NULL : "a map";
                break;
        case SQS_ENTRIES:
                return check_entries(value, error);
        case SQS_INTEGER:
                if (!json_is_integer(value) || json_integer_value(value) < p->min ||
                    json_integer_value(value) > p->max)
                        return sqs_error_set(error,
                                             "InvalidParameterValue",
                                             "%s must be an integer from %u to %u.",
                                             p->name,
                                             p->min,
                                             p->max);
        }
        return wanted ? sqs_error_set(
                                error, "InvalidParameterValue", "%s must be %s.", p->name, wanted)
                      : 0;
}

int sqs_check_parameters(json_t *object,
                         const struct sqs_parameter *list,
                         struct sqs_error *error) {
        const char *name;
        json_t *value;
        void *next;

        json_object_foreach_safe(object, next, name, value) {
                const struct sqs_parameter *p = list;

                while (p->name && !streq(p->name, name) && !streq(p->name, "*"))
                        p++;
                if (json_is_null(value))
                        (void) json_object_del(object, name);
                else if (!p->name)
                        return sqs_error_set(error,
                                             "InvalidParameterValue",
                                             "The parameter %.64s is not supported here.",
                                             name);
                else if (!streq(p->name, "*") && check_value(value, p, error) < 0)
                        return -EINVAL;
        }
        for (const struct sqs_parameter *p = list; p->name; p++)
                if (p->is_required && !json_object_get(object, p->name))
                        return sqs_error_set(error,
                                             "MissingParameter",
                                             "The request must contain the parameter %s.",
                                             p->name);
        return 0;
}

static size_t count_values(const char *text, size_t n) {
        bool is_in_string = false;
        size_t n_values = 0;

        for (size_t i = 0; i < n; i++)
                if (text[i] == '"')
                        is_in_string = !is_in_string;
                else if (is_in_string)
                        i += text[i] == '\\';
                else
                        n_values += text[i] == '[' || text[i] == '{' || text[i] == ',';
        return n_values;
}

static int parse_body(const char *body, size_t n, json_t **ret, struct sqs_error *error) {
        json_error_t details;

        if (n > VALUES_MAX && count_values(body, n) > VALUES_MAX)
                return sqs_error_set(error,
                                     "InvalidParameterValue",
                                     "The request has more than %u JSON values.",
                                     VALUES_MAX);
        *ret = json_loadb(
                n > 0 ? body : "{}", n ?: 2, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, &details);
        if (!json_is_object(*ret))
                return sqs_error_set(error,
                                     "SerializationException",
                                     "The body is not a JSON object: %s.",
                                     *ret ? "it is an array" : details.text);
        return 0;
}

bool sqs_is_integer_parameter(const char *name) {
        for (size_t i = 0; i < ELEMENTSOF(actions); i++)
                for (const struct sqs_parameter *p = actions[i].parameters; p->name; p++)
                        if (p->type == SQS_INTEGER && streq(p->name, name))
                                return true;
        return false;
}

static int reject_action(const char *name, struct sqs_error *error) {
        return sqs_error_set(
                error, "InvalidAction", "%.80s is not an action of the SQS API.", name);
}

int sqs_request_begin(const char *action, struct sqs_request *ret, struct sqs_error *error) {
        for (size_t i = 0; i < ELEMENTSOF(actions); i++)
                if (streq(actions[i].name, action)) {
                        *ret = (struct sqs_request){ .action = i, .action_name = actions[i].name };
                        return 0;
                }
        return reject_action(action, error);
}

int sqs_request_finish(struct sqs_request *request,
                       const char *default_url,
                       struct sqs_error *error) {
        const struct sqs_parameter *list = actions[request->action].parameters;
        const char *url;

        /* If this fails, the parameter is reported as missing. */
        if (default_url && streq(list->name, "QueueUrl") &&
            !json_object_get(request->parameters, "QueueUrl"))
                (void) json_object_set_new(
                        request->parameters, "QueueUrl", json_string(default_url));
        if (sqs_check_parameters(request->parameters, list, error) < 0)
                return -EINVAL;

        url = sqs_string(request->parameters, "QueueUrl");
        request->topic = url ? sqs_topic_of_url(url) : NULL;
        if (url && !request->topic)
                return sqs_error_set(error,
                                     "QueueDoesNotExist",
                                     "The URL \"%.300s\" does not end with the name of a queue.",
                                     url);
        return 0;
}

int sqs_request_parse(const char *target,
                      const char *body,
                      size_t n,
                      struct sqs_request *ret,
                      struct sqs_error *error) {
        const size_t n_prefix = strlen(TARGET_PREFIX);

        *ret = (struct sqs_request){};
        if (strncmp(target, TARGET_PREFIX, n_prefix) != 0 ||
            sqs_request_begin(target + n_prefix, ret, error) < 0)
                return reject_action(target, error);
        return parse_body(body, n, &ret->parameters, error)
                       ?: sqs_request_finish(ret, /* default_url= */ NULL, error);
}
