# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# AWS Signature Version 4, for requests that no SDK would send. The key is $key_id and $secret.

new_key() { # USER [OPTION]...
        local line

        line=$(drmqctl keys create "$@") && read -r key_id secret <<<"$line"
}

hmac() { printf %s "$2" | openssl dgst -r -sha256 -mac HMAC -macopt "$1" | cut -c-64; }
sha256() { printf %s "$1" | sha256sum | cut -c-64; }

# sign HOST ACTION BODY [TIME]: sets the headers $amz_date and $authorization of a JSON request, and the two tokens with which
# a gateway would log in (lib/auth/access-key.h).
# shellcheck disable=SC2034 # for the caller
sign() {
        local names='content-type;host;x-amz-date;x-amz-target' key=key:AWS4$secret part scope hash signature

        amz_date=$(date -u -d "${4:-now}" +%Y%m%dT%H%M%SZ)
        scope=${amz_date%T*}/us-east-1
        for part in ${scope/\// } sqs aws4_request; do key=hexkey:$(hmac "$key" "$part"); done
        hash=$(sha256 "$(printf '%s\n' POST / '' content-type:application/x-amz-json-1.0 "host:$1" "x-amz-date:$amz_date" \
                "x-amz-target:AmazonSQS.$2" '' "$names" "$(sha256 "$3")")")
        signature=$(hmac "$key" "$(printf '%s\n' AWS4-HMAC-SHA256 "$amz_date" "$scope/sqs/aws4_request" "$hash")")
        authorization="AWS4-HMAC-SHA256 Credential=$key_id/$scope/sqs/aws4_request, SignedHeaders=$names, Signature=$signature"
        signature_login=drmqkey/$key_id/$scope/$signature/$amz_date/$hash
        day_login=drmqkey/$key_id/$scope/${key#*:}
}
