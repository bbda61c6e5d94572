# SPDX-License-Identifier: Apache-2.0
#
# bash completion of @TOOL@. The tool itself lists the candidates.

_drmq_complete() {
        local words lines cur word kept=''

        # COMP_WORDS is also split at "=" and ":". The x keeps an empty last word.
        # shellcheck disable=SC2162 # a backslash quotes the next character, as on the command line
        read -a words <<<"${COMP_LINE:0:COMP_POINT}x"
        words[-1]=${words[-1]%x}
        mapfile -t lines < <("${1/#\~\//$HOME/}" --complete "${words[@]:1}" 2>/dev/null </dev/null)
        cur=${words[-1]}
        [[ $cur != --*=* ]] || cur=${cur#*=}

        COMPREPLY=()
        case ${lines[0]-} in
        files | directories)
                compopt -o filenames 2>/dev/null
                mapfile -t COMPREPLY < <(compgen "-${lines[0]:0:1}" -- "$cur")
                ;;
        words)
                # bash replaces only the text after the last colon.
                [[ $COMP_WORDBREAKS != *:* ]] || kept=${cur%"${cur##*:}"}
                for word in "${lines[@]:1}"; do
                        word=${word%%$'\t'*}
                        printf -v word %q "${word#"$kept"}"
                        COMPREPLY+=("$word")
                done
                [[ ${COMPREPLY[0]-} != *= ]] || compopt -o nospace 2>/dev/null
                ;;
        esac
}
complete -F _drmq_complete @TOOL@
