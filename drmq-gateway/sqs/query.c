/* SPDX-License-Identifier: Apache-2.0 */

#include "drmq-gateway/sqs/query.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "base/map.h"
#include "base/text/hex.h"

/* The largest valid request has about 400 fields, and names of 7 parts and 90 bytes. */
#define FIELDS_MAX 1000u
#define NAME_PARTS_MAX 8u
#define NAME_BYTES_MAX 200u
#define MALFORMED "MalformedQueryString"
#define XML_START "<?xml version=\"1.0\"?><"
#define XML_NAMESPACE " xmlns=\"http://queue.amazonaws.com/doc/2012-11-05/\">"

/* The query protocol repeats an item where the JSON protocol has a list or a map. The first matching row counts. */
static const struct collection {
        const char *name, *item;
        const char *key;    /* of a map; NULL for a list */
        const char *action; /* NULL: any */
} collections[] = {
        { "Attributes", "Attribute", "Name", NULL },
        { "MessageAttributes", "MessageAttribute", "Name", NULL },
        { "MessageSystemAttributes", "MessageSystemAttribute", "Name", NULL },
        { "tags", "Tag", "Key", "CreateQueue" },
        { "Tags", "Tag", "Key", NULL },
        { "AttributeNames", "AttributeName", NULL, NULL },
        { "MessageAttributeNames", "MessageAttributeName", NULL, NULL },
        { "MessageSystemAttributeNames", "MessageSystemAttributeName", NULL, NULL },
        { "TagKeys", "TagKey", NULL, NULL },
        { "StringListValues", "StringListValue", NULL, NULL },
        { "BinaryListValues", "BinaryListValue", NULL, NULL },
        { "Entries", "SendMessageBatchRequestEntry", NULL, "SendMessageBatch" },
        { "Entries", "DeleteMessageBatchRequestEntry", NULL, "DeleteMessageBatch" },
        { "Entries",
          "ChangeMessageVisibilityBatchRequestEntry",
          NULL,
          "ChangeMessageVisibilityBatch" },
        { "Successful", "SendMessageBatchResultEntry", NULL, "SendMessageBatch" },
        { "Successful", "DeleteMessageBatchResultEntry", NULL, "DeleteMessageBatch" },
        { "Successful",
          "ChangeMessageVisibilityBatchResultEntry",
          NULL,
          "ChangeMessageVisibilityBatch" },
        { "Failed", "BatchResultErrorEntry", NULL, NULL },
        { "Messages", "Message", NULL, "ReceiveMessage" },
        { "QueueUrls", "QueueUrl", NULL, "ListQueues" },
        { "queueUrls", "QueueUrl", NULL, "ListDeadLetterSourceQueues" },
        { "Results", "ListMessageMoveTasksResultEntry", NULL, NULL },
};

/* Fields that are no parameters of an action. Most belong to kinds of signature that are not verified. */
static const char *const envelope[] = {
        "Action",           "Version",
        "AWSAccessKeyId",   "Expires",
        "SecurityToken",    "Signature",
        "SignatureMethod",  "SignatureVersion",
        "Timestamp",        "X-Amz-Algorithm",
        "X-Amz-Credential", "X-Amz-Date",
        "X-Amz-Expires",    "X-Amz-Security-Token",
        "X-Amz-Signature",  "X-Amz-SignedHeaders",
};

/* SDKs differ in whether they send the name of the collection or of its item. */
static const struct collection *find_collection(const char *action, const char *name) {
        for (const struct collection *c = collections; c < collections + ELEMENTSOF(collections);
             c++)
                if ((streq(c->name, name) || streq(c->item, name)) &&
                    (!c->action || streq(c->action, action)))
                        return c;
        return NULL;
}

/* ---- The form ---- */

void sqs_form_done(struct sqs_form *f) {
        json_decref(f->tree);
}

static int no_memory(struct sqs_error *error) {
        return sqs_error_set(error, "ServiceUnavailable", "The gateway is out of memory.");
}

/* Returns why the field is rejected, or NULL. */
static const char *
insert(struct sqs_form *f, const char *name, size_t n_name, const char *value, size_t n_value) {
        json_t *parent = f->tree = f->tree ?: json_object();

        if (++f->n_fields > FIELDS_MAX)
                return "exceeds the limit of 1000 parameters";
        if (n_name > NAME_BYTES_MAX || memchr(name, '\0', n_name))
                return "has an invalid name";
        if (!utf8_is_valid(name, n_name) || !utf8_is_valid(value, n_value))
                return "is not UTF-8";
        for (unsigned i = 0; i < NAME_PARTS_MAX; i++) {
                const char *dot = memchr(name, '.', n_name);
                const size_t n = dot ? (size_t) (dot - name) : n_name;
                json_t *child = json_object_getn(parent, name, n);

                if (child && (!dot || !json_is_object(child)))
                        return "is given twice";
                if (!child) {
                        child = dot ? json_object() : json_stringn_nocheck(value, n_value);
                        if (json_object_setn_new(parent, name, n, child) < 0)
                                (void) no_memory(&f->error);
                }
                if (!dot || f->error.code)
                        return NULL;
                parent = child;
                name += n + 1;
                n_name -= n + 1;
        }
        return "has too many parts";
}

void sqs_form_add(
        struct sqs_form *f, const char *name, size_t n_name, const char *value, size_t n_value) {
        const char *why = f->error.code || n_name + n_value == 0
                                  ? NULL
                                  : insert(f, name, n_name, value, n_value);

        if (why)
                (void) sqs_error_set(&f->error,
                                     MALFORMED,
                                     "The parameter %.*s %s.",
                                     (int) MIN(n_name, (size_t) NAME_BYTES_MAX),
                                     name,
                                     why);
}

/* Returns the decoded size. */
static size_t decode(struct sqs_form *f, const char *p, const char *end, char *dest) {
        size_t n = 0;

        for (; p < end && !f->error.code; p++)
                if (*p != '%')
                        dest[n++] = (char) (*p == '+' ? ' ' : *p);
                else if (end - p > 2 && hex_number(p + 1, 2) >= 0) {
                        dest[n++] = (char) hex_number(p + 1, 2);
                        p += 2;
                } else
                        (void) sqs_error_set(&f->error, MALFORMED, "In a form, write %% as %%25.");
        return n;
}

void sqs_form_parse(struct sqs_form *f, const char *body, size_t n) {
        _cleanup_(mem_freep) char *text = new (char, n + 1);

        if (!text) {
                (void) no_memory(&f->error);
                return;
        }
        for (size_t at = 0; at < n && !f->error.code;) {
                const char *start = body + at, *end = memchr(start, '&', n - at) ?: body + n;
                const char *equals = memchr(start, '=', (size_t) (end - start));
                const size_t n_name = decode(f, start, equals ?: end, text);

                sqs_form_add(f,
                             text,
                             n_name,
                             text + n_name,
                             equals ? decode(f, equals + 1, end, text + n_name) : 0);
                at = (size_t) (end - body) + 1;
        }
}

/* ---- From the form to parameters ---- */

/* These functions return a new reference, or NULL. Unless they set @error, NULL means out of memory. */
static json_t *convert(const char *action, json_t *node, struct sqs_error *error);

static bool is_number(const char *text, size_t n) {
        return n > 0 && n <= 9 && strspn(text, "0123456789") == n;
}

static int compare_indexes(const void *a, const void *b) {
        const char *x = *(const char *const *) a, *y = *(const char *const *) b;

        return CMP(strlen(x), strlen(y)) ?: strcmp(x, y);
}

/* Items come in any order, and their numbers may have gaps. A single item needs no number. */
static json_t *items_of(json_t *node) {
        const char *indexes[FIELDS_MAX], *index;
        json_auto_t *items = json_array();
        json_t *item;
        size_t n = 0;

        if (json_string_length(node) > 0)
                return json_pack("[O]", node);
        json_object_foreach(node, index, item) {
                if (!is_number(index, strlen(index)))
                        return json_pack("[O]", node);
                indexes[n++] = index;
        }
        qsort(indexes, n, sizeof(*indexes), compare_indexes);
        for (size_t i = 0; i < n; i++)
                if (json_array_append(items, json_object_get(node, indexes[i])) < 0)
                        return NULL;
        return json_incref(items);
}

static json_t *convert_collection(const char *action,
                                  const struct collection *c,
                                  json_t *node,
                                  struct sqs_error *error) {
        json_auto_t *items = items_of(node), *result = c->key ? json_object() : json_array();

        for (size_t i = 0; i < json_array_size(items); i++) {
                json_t *item = json_array_get(items, i), *value = json_object_get(item, "Value");
                const char *key = c->key ? sqs_string(item, c->key) : NULL;

                if (c->key && (!key || !value || json_object_size(item) != 2 ||
                               json_object_get(result, key) ||
                               strlen(key) != json_string_length(json_object_get(item, c->key)))) {
                        (void) sqs_error_set(error,
                                             "InvalidParameterValue",
                                             "Each %s must consist of a unique %s and a Value.",
                                             c->item,
                                             c->key);
                        return NULL;
                }
                if ((key ? json_object_set_new(result, key, convert(action, value, error))
                         : json_array_append_new(result, convert(action, item, error))) < 0)
                        return NULL;
        }
        return items ? json_incref(result) : NULL;
}

/* NAME_PARTS_MAX limits the recursion. A value of the wrong type is left for sqs_check_parameters() to reject. */
static json_t *convert(const char *action, json_t *node, struct sqs_error *error) {
        json_auto_t *result = json_is_object(node) ? json_object() : json_incref(node);
        const char *name;
        json_t *value;

        json_object_foreach(node, name, value) {
                const struct collection *c =
                        streq(name, "QueueUrl") ? NULL : find_collection(action, name);
                const char *text = json_string_value(value);

                if (c && json_object_get(result, c->name)) {
                        (void) sqs_error_set(
                                error, MALFORMED, "The parameter %s is given twice.", name);
                        return NULL;
                }
                if (c)
                        value = convert_collection(action, c, value, error);
                else if (is_number(text, json_string_length(value)) &&
                         sqs_is_integer_parameter(name))
                        value = json_integer(strtol(text, NULL, 10));
                else
                        value = convert(action, value, error);
                if (json_object_set_new(result, c ? c->name : name, value) < 0)
                        return NULL;
        }
        return json_incref(result);
}

int sqs_form_to_request(struct sqs_form *f,
                        const char *path,
                        struct sqs_request *ret,
                        struct sqs_error *error) {
        *ret = (struct sqs_request){};
        *error = f->error;
        if (error->code || sqs_request_begin(sqs_string(f->tree, "Action") ?: "", ret, error) < 0)
                return -EINVAL;
        for (size_t i = 0; i < ELEMENTSOF(envelope); i++)
                (void) json_object_del(f->tree, envelope[i]);
        ret->parameters = convert(ret->action_name, f->tree, error);
        if (!ret->parameters)
                return error->code ? -EINVAL : no_memory(error);
        return sqs_request_finish(ret, streq(path, "/") ? NULL : path, error);
}

/* ---- XML ---- */

static void put_tag(struct writer *w, const char *start, const char *name, const char *end) {
        writer_put_string(w, start);
        writer_put_string(w, name);
        writer_put_string(w, end);
}

/* XML cannot hold most control characters, U+FFFE or U+FFFF. Only tags and error messages can contain them. */
static void put_text(struct writer *w, const char *name, const char *text) {
        static const char *const escapes[] = { ['\t'] = "\t",   ['\n'] = "\n",  ['\r'] = "&#xD;",
                                               ['&'] = "&amp;", ['<'] = "&lt;", ['>'] = "&gt;" };

        put_tag(w, "<", name, ">");
        for (const uint8_t *p = (const uint8_t *) text; *p; p++)
                if (*p < ELEMENTSOF(escapes) && escapes[*p])
                        writer_put_string(w, escapes[*p]);
                else if (*p < ' ' || (*p == 0xef && p[1] == 0xbf && p[2] >= 0xbe)) {
                        writer_put_string(w, "&#xFFFD;");
                        p += *p < ' ' ? 0 : 2;
                } else
                        writer_put_byte(w, (char) *p);
        put_tag(w, "</", name, ">");
}

static void put_members(struct writer *w, const char *action, json_t *object);

static void put_element(struct writer *w, const char *action, const char *name, json_t *value) {
        if (json_is_string(value)) {
                put_text(w, name, json_string_value(value));
                return;
        }
        put_tag(w, "<", name, ">");
        if (json_is_integer(value))
                writer_put_int(w, json_integer_value(value));
        else if (json_is_boolean(value))
                writer_put_string(w, json_is_true(value) ? "true" : "false");
        else
                put_members(w, action, value);
        put_tag(w, "</", name, ">");
}

static void put_members(struct writer *w, const char *action, json_t *object) {
        const char *name, *key;
        json_t *value, *item;

        json_object_foreach(object, name, value) {
                const struct collection *c = find_collection(action, name);

                if (!c || (!c->key && !json_is_array(value))) {
                        put_element(w, action, name, value);
                        continue;
                }
                for (size_t i = 0; i < json_array_size(value); i++)
                        put_element(w, action, c->item, json_array_get(value, i));
                json_object_foreach(value, key, item) {
                        put_tag(w, "<", c->item, ">");
                        put_text(w, c->key, key);
                        put_element(w, action, "Value", item);
                        put_tag(w, "</", c->item, ">");
                }
        }
}

void sqs_xml_put_result(struct writer *w,
                        const char *action,
                        json_t *result,
                        const char *request_id) {
        put_tag(w, XML_START, action, "Response" XML_NAMESPACE);
        put_tag(w, "<", action, "Result>");
        put_members(w, action, result);
        put_tag(w, "</", action, "Result><ResponseMetadata>");
        put_text(w, "RequestId", request_id);
        put_tag(w, "</ResponseMetadata></", action, "Response>\n");
        if (!result)
                w->error = -ENOMEM;
}

void sqs_xml_put_error(struct writer *w,
                       const char *type,
                       const char *code,
                       const char *text,
                       const char *request_id) {
        writer_put_string(w, XML_START "ErrorResponse" XML_NAMESPACE "<Error>");
        put_text(w, "Type", type);
        put_text(w, "Code", code);
        put_text(w, "Message", text);
        writer_put_string(w, "<Detail/></Error>");
        put_text(w, "RequestId", request_id);
        writer_put_string(w, "</ErrorResponse>\n");
}
