/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A head is looked at once its end is there; before that only its length matters. Lines end with
 * CR LF, or LF alone (RFC 9112 2.2). Whatever is not of the grammar is 400: two readers of such a
 * request might disagree about it.
 */
#include "drmqd/core/front/http.h"

#include <stdio.h>

struct text {
        const char *p;
        size_t n;
};

bool http_is_request(const uint8_t p[static HTTP_MAGIC_BYTES]) {
        static const char methods[][HTTP_MAGIC_BYTES + 1] = {
                "GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PATC", "TRAC", "CONN",
        };

        for (size_t i = 0; i < ELEMENTSOF(methods); i++)
                if (memcmp(p, methods[i], HTTP_MAGIC_BYTES) == 0)
                        return true;
        return false;
}

/* RFC 9110 5.6.2 */
static bool is_token_char(char c) {
        return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') ||
               (c != 0 && strchr("!#$%&'*+-.^_`|~", c));
}

static bool is_token(struct text t) {
        for (size_t i = 0; i < t.n; i++)
                if (!is_token_char(t.p[i]))
                        return false;
        return t.n > 0;
}

/* RFC 9110 5.5: what may stand in a field's value. Bytes above ASCII may. */
static bool is_field_value(struct text t) {
        for (size_t i = 0; i < t.n; i++) {
                uint8_t c = (uint8_t) t.p[i];

                if ((c < ' ' && c != '\t') || c == 0x7f)
                        return false;
        }
        return true;
}

static bool text_is(struct text t, const char *s) {
        return t.n == strlen(s) && memcmp(t.p, s, t.n) == 0;
}

/* @s is in lower case. */
static bool text_is_in_any_case(struct text t, const char *s) {
        if (t.n != strlen(s))
                return false;
        for (size_t i = 0; i < t.n; i++)
                if ((t.p[i] >= 'A' && t.p[i] <= 'Z' ? t.p[i] - 'A' + 'a' : t.p[i]) != s[i])
                        return false;
        return true;
}

static struct text trim(struct text t) {
        for (; t.n > 0 && (t.p[0] == ' ' || t.p[0] == '\t'); t.n--)
                t.p++;
        while (t.n > 0 && (t.p[t.n - 1] == ' ' || t.p[t.n - 1] == '\t'))
                t.n--;
        return t;
}

/* Takes what stands before @c off the front, and @c. Return: whether there is one. */
static bool take_until(struct text *t, char c, struct text *ret) {
        const char *end = t->n > 0 ? memchr(t->p, c, t->n) : NULL;

        if (!end)
                return false;

        *ret = (struct text){ t->p, (size_t) (end - t->p) };
        t->n -= ret->n + 1;
        t->p = end + 1;
        return true;
}

/* The next line without its end. Return: whether a whole one is there. */
static bool take_line(struct text *t, struct text *ret) {
        if (!take_until(t, '\n', ret))
                return false;

        if (ret->n > 0 && ret->p[ret->n - 1] == '\r')
                ret->n--;
        return true;
}

/* RFC 9112 2.3. Return: 0, or the answer. */
static unsigned check_version(struct text v) {
        if (v.n != 8 || memcmp(v.p, "HTTP/", 5) != 0 || v.p[5] < '0' || v.p[5] > '9' ||
            v.p[6] != '.' || v.p[7] < '0' || v.p[7] > '9')
                return 400;
        return v.p[5] == '1' ? 0 : 505;
}

/* RFC 9112 3.2: "/path?query", "http://host/path?query", "*". Return: whether it is of that
 * form. */
static bool take_target(struct text target, struct http_request *q) {
        struct text rest = target, part;

        for (size_t i = 0; i < target.n; i++)
                if (target.p[i] <= ' ' || target.p[i] > '~')
                        return false;

        if (target.n > 7 && memcmp(target.p, "http://", 7) == 0) {
                rest.p += 7;
                rest.n -= 7;
                if (!take_until(&rest, '/', &part)) /* "http://host" means its "/" */
                        rest = (struct text){ "/", 1 };
                else {
                        rest.p--;
                        rest.n++;
                }
        } else if (target.n == 0 || (target.p[0] != '/' && !text_is(target, "*")))
                return false;

        q->path = rest.p;
        q->path_bytes = rest.n;
        if (take_until(&rest, '?', &part))
                q->path_bytes = part.n;
        return true;
}

static unsigned parse_request_line(struct text line, struct http_request *q) {
        struct text method, target;
        unsigned status;

        if (!take_until(&line, ' ', &method) || !is_token(method))
                return 400;

        q->method = text_is(method, "GET")       ? HTTP_GET
                    : text_is(method, "HEAD")    ? HTTP_HEAD
                    : text_is(method, "OPTIONS") ? HTTP_OPTIONS
                                                 : HTTP_OTHER;
        if (!take_until(&line, ' ', &target))
                return 400;
        status = check_version(line);
        if (status != 0)
                return status;
        return q->method == HTTP_OTHER ? 405 : take_target(target, q) ? 0 : 400;
}

/* Name and value alike must be of their form; a line that goes on from the one before is not
 * (RFC 9112 5.2). */
static bool take_field(struct text line, struct http_request *q) {
        struct text name;

        if (!take_until(&line, ':', &name) || !is_token(name) || !is_field_value(line))
                return false;
        if (text_is_in_any_case(name, "authorization")) {
                line = trim(line);
                q->authorization = line.p;
                q->authorization_bytes = line.n;
        }
        return true;
}

/* The end of the head, or NULL. */
static const char *find_end(struct text head) {
        struct text line;

        while (take_line(&head, &line))
                if (line.n == 0)
                        return head.p;
        return NULL;
}

int http_parse(const void *p, size_t n, struct http_request *ret) {
        struct text head = { p, MIN(n, (size_t) HTTP_HEAD_BYTES_MAX) }, line = {};
        struct http_request q = {};
        const char *end;

        assert(p || n == 0);
        assert(ret);

        end = find_end(head);
        if (!end) {
                if (n < HTTP_HEAD_BYTES_MAX)
                        return 0;
                *ret = (struct http_request){ .status = 431, .method = HTTP_OTHER };
                return 1;
        }

        (void) take_line(&head, &line);
        q.status = parse_request_line(line, &q);
        while (q.status == 0 && take_line(&head, &line) && line.n > 0)
                if (!take_field(line, &q))
                        q.status = 400;
        *ret = q;
        return 1;
}

bool http_credentials(const struct http_request *q,
                      const char *scheme,
                      const char **ret,
                      size_t *ret_n) {
        struct text rest = { q->authorization, q->authorization_bytes }, word;

        if (!take_until(&rest, ' ', &word) || !text_is_in_any_case(word, scheme))
                return false;
        rest = trim(rest);
        *ret = rest.p;
        *ret_n = rest.n;
        return true;
}

bool http_path_is(const struct http_request *q, const char *path) {
        assert(q);
        assert(path);

        return text_is((struct text){ q->path, q->path_bytes }, path);
}

const char *http_reason(unsigned status) {
        switch (status) {
        case 200:
                return "OK";
        case 400:
                return "Bad Request";
        case 401:
                return "Unauthorized";
        case 403:
                return "Forbidden";
        case 404:
                return "Not Found";
        case 405:
                return "Method Not Allowed";
        case 429:
                return "Too Many Requests";
        case 431:
                return "Request Header Fields Too Large";
        case 503:
                return "Service Unavailable";
        case 505:
                return "HTTP Version Not Supported";
        default:
                return "Unknown";
        }
}

size_t http_answer_head(char dest[static HTTP_ANSWER_HEAD_BYTES_MAX],
                        unsigned status,
                        const char *content_type,
                        size_t n_body) {
        int n;

        assert(content_type);

        n = snprintf(dest,
                     HTTP_ANSWER_HEAD_BYTES_MAX,
                     "HTTP/1.1 %u %s\r\n"
                     "Content-Type: %s\r\n"
                     "Content-Length: %zu\r\n"
                     "Cache-Control: no-store\r\n"
                     "Allow: GET, HEAD, OPTIONS\r\n"
                     "%s"
                     "Connection: close\r\n\r\n",
                     status,
                     http_reason(status),
                     content_type,
                     n_body,
                     status == 401   ? "WWW-Authenticate: Basic realm=\"DRMQ\"\r\n"
                                       "WWW-Authenticate: Bearer realm=\"DRMQ\"\r\n"
                     : status == 429 ? "Retry-After: 1\r\n"
                                     : "");
        assert(n > 0 && (unsigned) n < HTTP_ANSWER_HEAD_BYTES_MAX);
        return (size_t) n;
}
