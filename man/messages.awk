# SPDX-License-Identifier: Apache-2.0
#
# Usage: awk -f messages.awk drmq.proto requests.def drmq-protocol.7
# Prints the page with the messages, enums and comments of drmq.proto in its section MESSAGES, and with the
# requests of requests.def in its table of types.

function emit(line) {
        messages = messages line "\n"
}

# Emits the comment lines that were collected since the last declaration.
function emit_comment() {
        messages = messages comment
        comment = ""
}

function emit_field(declaration,    word, n) {
        n = split(declaration, word, /[ =]+/)
        if (n_fields++ == 0)
                emit(".Bl -tag -width 4n -compact")
        emit(".It \"" word[n] " " word[n - 1] (n > 2 ? " (" word[1] (n > 3 ? " " word[2] : "") ")" : "") "\"")
}

function camel_case(name,    word, n, i, result) {
        n = split(name, word, "_")
        for (i = 1; i <= n; i++)
                result = result toupper(substr(word[i], 1, 1)) substr(word[i], 2)
        return result
}

FILENAME ~ /\.def$/ {
        split($0, column, /[(, ]+/)
        if (/^[A-Z_]+\(/)
                last_type = column[2] + 0
        if (/^[A-Z]+_REQUEST\(/)
                types[last_type] = ".It " last_type " Ta " camel_case(column[5]) "Request Ta " camel_case(column[6]) "Response"
        next
}

/^\.\\" requests\.def/, /^\.El/ {
        if (/^\.It/)
                types[$2] = $0
        if (!/^\.El/)
                next
        for (type = 0; type <= last_type; type++)
                if (type in types)
                        print types[type]
}

NR != FNR {
        if (/^\.\\" messages\.awk/)
                printf "%s", messages
        else
                print
        next
}

/^(syntax|package|$)/ {
        comment = ""
        next
}

{
        code = $0
        if (match(code, /\/\/ */)) {
                text = substr(code, RSTART + RLENGTH)
                code = substr(code, 1, RSTART - 1)
                gsub(/\\/, "&e", text)
                gsub(/\. +/, ".\n", text)
                if (text != "")
                        comment = comment "\\&" text "\n"
        }

        if (sub(/^(message|enum) [A-Za-z0-9]+ [{]/, "", code)) {
                emit(".Ss " $2)
                emit_comment()
                n_fields = 0
        }
        while (match(code, /[A-Za-z][A-Za-z0-9_ ]* = [0-9]+;/)) {
                emit_field(substr(code, RSTART, RLENGTH - 1))
                code = substr(code, 1, RSTART - 1) substr(code, RSTART + RLENGTH)
                if (code !~ /=/)
                        emit_comment()
        }
        if (sub(/[}]/, "", code))
                emit(n_fields > 0 ? ".El" : "This message has no fields.")

        if (code ~ /^ *reserved /)
                comment = ""
        else if (code ~ /[^ ]/) {
                print FILENAME ":" FNR ": messages.awk cannot parse this line" > "/dev/stderr"
                exit 1
        }
}
