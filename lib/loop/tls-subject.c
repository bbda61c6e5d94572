/* SPDX-License-Identifier: Apache-2.0 */
#include "loop/tls-subject.h"

#include <string.h>

#include "base/alloc.h"

#define TEXT_TYPES                                                                                 \
        (B_ASN1_PRINTABLESTRING | B_ASN1_T61STRING | B_ASN1_IA5STRING | B_ASN1_GENERALSTRING |     \
         B_ASN1_BMPSTRING | B_ASN1_UTF8STRING)

static const char *keyword_of(int nid) {
        static const int known[] = { NID_commonName,       NID_countryName,
                                     NID_localityName,     NID_stateOrProvinceName,
                                     NID_organizationName, NID_organizationalUnitName,
                                     NID_domainComponent,  NID_userId };

        for (size_t i = 0; i < ELEMENTSOF(known); i++)
                if (nid == known[i])
                        return OBJ_nid2sn(nid);
        return nid == NID_streetAddress ? "STREET" : NULL;
}

/* Unlike OpenSSL, Java escapes every '=' and '#', and all spaces at either end. */
static bool put_text(BIO *b, const unsigned char *text, int n) {
        int first = 0, end = n;
        bool is_ok = true;

        while (first < n && text[first] == ' ')
                first++;
        while (end > first && text[end - 1] == ' ')
                end--;
        for (int i = 0; is_ok && i < n; i++)
                is_ok = BIO_printf(b,
                                   text[i] < ' ' ? "\\%02X"
                                   : i < first || i >= end || strchr(",=+<>#;\"\\", text[i])
                                           ? "\\%c"
                                           : "%c",
                                   text[i]) > 0;
        return is_ok;
}

static bool put_attribute(BIO *b, const X509_NAME_ENTRY *e) {
        const ASN1_OBJECT *type = X509_NAME_ENTRY_get_object(e);
        const ASN1_STRING *value = X509_NAME_ENTRY_get_data(e);
        const char *keyword = keyword_of(OBJ_obj2nid(type));
        const bool is_text = keyword && ASN1_tag2bit(ASN1_STRING_type(value)) & TEXT_TYPES;
        unsigned char *data = NULL;
        const int n =
                is_text ? ASN1_STRING_to_UTF8(&data, value) : i2d_ASN1_PRINTABLE(value, &data);
        char oid[128] = "";
        bool is_ok;

        (void) OBJ_obj2txt(oid, sizeof(oid), type, /* no_name= */ 1);
        is_ok = n >= 0 && BIO_printf(b, "%s=%s", keyword ?: oid, is_text ? "" : "#") > 0 &&
                (!is_text || put_text(b, data, n));
        for (int i = 0; is_ok && !is_text && i < n; i++)
                is_ok = BIO_printf(b, "%02x", data[i]) > 0;
        OPENSSL_free(data);
        return is_ok;
}

/* The components are reversed, but the attributes within one are not. */
static bool put_as_kafka(BIO *b, const X509_NAME *name) {
        for (int end = X509_NAME_entry_count(name), first = end - 1; end > 0; end = first--) {
                const int set = X509_NAME_ENTRY_set(X509_NAME_get_entry(name, first));

                while (first > 0 &&
                       X509_NAME_ENTRY_set(X509_NAME_get_entry(name, first - 1)) == set)
                        first--;
                for (int i = first; i < end; i++)
                        if (!put_attribute(b, X509_NAME_get_entry(name, i)) ||
                            BIO_puts(b,
                                     i + 1 < end ? "+"
                                     : first > 0 ? ","
                                                 : "") < 0)
                                return false;
        }
        return true;
}

char *tls_subject(const X509 *x, bool as_kafka) {
        const X509_NAME *name = X509_get_subject_name(x);
        BIO *b = BIO_new(BIO_s_mem());
        char *text = NULL, *data;

        if (b &&
            (as_kafka ? put_as_kafka(b, name)
                      : X509_NAME_print_ex(b, name, 0, XN_FLAG_RFC2253 & ~ASN1_STRFLGS_ESC_MSB) >=
                                0) &&
            BIO_write(b, "", 1) == 1 && BIO_get_mem_data(b, &data) > 0)
                text = mem_strdup(data);
        BIO_free(b);
        return text;
}
