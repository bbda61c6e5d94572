# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# A real OpenID Connect provider (node's oidc-provider) on loopback. Load lib/drmq first.
# `make build/oidc-provider/installed` installs it.
#
# Its access tokens are JWTs for the audience "drmq", with the claims sub, preferred_username, email and groups. Each user is
# also a client for the client credentials grant at $ISSUER/token, with the secret "secret-of-NAME". The public client
# "dashboard" uses the authorization code flow. $(provider_dir)/requests lists the requests, such as "GET /jwks".

provider_dir() { echo "$BATS_FILE_TMPDIR/provider"; }

# Exports $ISSUER. After stop_provider, it starts with the same address, users and keys. With $OIDC_CERT and $OIDC_KEY, it serves HTTPS.
start_provider() {
        local here dir
        here=$(dirname "${BASH_SOURCE[0]}")/oidc dir=$(provider_dir)

        mkdir -p "$dir"
        rm -f "$dir/issuer"
        node "$here/provider.mjs" "$dir" >>"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        disown
        wait_until test -e "$dir/issuer" || { cat "$dir/log" >&2 && return 124; }
        ISSUER=$(<"$dir/issuer")
        export ISSUER
}

stop_provider() { stop_drmqd provider KILL; }

provider_curl() { curl -sS --fail-with-body --noproxy '*' --max-time 30 ${OIDC_CERT:+--insecure} "$@"; }

# provider_set JSON changes settings: lifetime (seconds), audience, users (their claims; null removes one), and for the client
# "dashboard" redirects (a list of URLs), refresh (whether it gets refresh tokens), dashboard_secret and needs_audience.
provider_set() { provider_curl "$ISSUER/test/set" -d "$1"; }

# provider_user NAME [GROUP]...
provider_user() { provider_set "$(jq -n --arg name "$1" '{users: {($name): {groups: $ARGS.positional}}}' --args "${@:2}")"; }

# provider_token NAME prints an access token from the client credentials grant.
provider_token() { provider_curl -u "$1:secret-of-$1" -d grant_type=client_credentials "$ISSUER/token" | jq -er .access_token; }

# provider_sign CLAIMS [HEADER] prints a token with any JSON claims. iss, aud, iat and exp have defaults, which null removes.
provider_sign() { provider_curl "$ISSUER/test/sign" -d "{\"claims\": $1, \"header\": ${2:-null}}"; }

# provider_token_file NAME FILE replaces FILE with a new token as Kubernetes does: by switching a link to a directory.
provider_token_file() {
        local dir
        dir=$(mktemp -d "$2.XXXXXX") && provider_token "$1" >"$dir/token" || return
        ln -s "$dir" "$dir/link" && mv -T "$dir/link" "$2.data" && { [ -L "$2" ] || ln -s "$2.data/token" "$2"; }
}

# await_expiry TOKEN
await_expiry() {
        let_time_pass "$(jq -R 'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | [.exp + 1 - now, 0] | max' <<<"$1")" \
                'the token expires'
}

# provider_rotate [RS256|PS256|ES256|EdDSA] signs with a new key. The earlier keys stay published until provider_retire.
provider_rotate() { provider_curl "$ISSUER/test/rotate" -d "{\"alg\": \"${1:-RS256}\"}"; }
provider_retire() { provider_curl "$ISSUER/test/retire" -d '{}'; }

# recipe HEADING LANGUAGE prints the code block under a heading of the guide.
recipe() {
        awk -v heading="### $1" -v fence="\`\`\`$2" '/^##/ { here = $0 == heading } /^```$/ { inside = 0 } inside; here && $0 == fence { inside = 1 }' \
                "$(dirname "${BASH_SOURCE[0]}")/../../docs/single-sign-on.md" | grep .
}

# dashboard_login GATEWAY CURL_OPTION... does what the dashboard's page and a browser do, and leaves the session in the file "cookies".
# The options fill in the provider's login form.
dashboard_login() {
        local verifier=a-verifier-that-has-at-least-forty-three-characters provider at action
        local browse=(curl -sS --noproxy '*' -m 60 -b provider-cookies -c provider-cookies -o page -w '%{redirect_url}')

        rm -f provider-cookies cookies
        provider=$(curl -fsS --noproxy '*' -m 30 "$1/oidc")
        at=$(jq -r --arg back "$1/" --arg challenge "$(printf %s $verifier | openssl sha256 -binary | basenc --base64url | tr -d =)" '
                .authorization_endpoint + (if .authorization_endpoint | contains("?") then "&" else "?" end) +
                @uri "response_type=code&client_id=\(.client_id)&scope=\(.scope)&redirect_uri=\($back)&state=s&nonce=n" +
                "&code_challenge=\($challenge)&code_challenge_method=S256"' <<<"$provider")
        for _ in {1..8}; do
                [[ $at != "$1/"* ]] || break
                action=$at
                at=$("${browse[@]}" "$at")
                [ -z "$at" ] || continue
                action=$(sed -n 's/.*<form [^>]*action="\([^"]*\)".*/\1/p' page | sed 's/&amp;/\&/g' | grep . || echo "$action")
                at=$("${browse[@]}" "${@:2}" "$action")
        done
        [[ $at =~ [?\&]code=([^\&]*) ]] || { echo "The login has ended at $at" >&2 && return 1; }
        curl -sS --fail-with-body --noproxy '*' -m 30 -c cookies "$1/oidc" --json "$(jq -n --arg code "${BASH_REMATCH[1]}" \
                --arg verifier $verifier --arg back "$1/" '{code: $code, code_verifier: $verifier, redirect_uri: $back, nonce: "n"}')"
}
