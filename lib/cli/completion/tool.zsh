#compdef @TOOL@
# SPDX-License-Identifier: Apache-2.0
#
# zsh completion of @TOOL@. The tool itself lists the candidates.

local -a lines whole open
local line tool=${(Q)words[1]}

lines=("${(@f)$(${tool/#\~\//$HOME/} --complete "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null </dev/null)}")
compset -P 1 '--*='

case $lines[1] in
files) _files ;;
directories) _files -/ ;;
words)
        for line in $lines[2,-1]; do
                line=${${line//\\/\\\\}//:/\\:}
                if [[ ${line%%$'\t'*} == *= ]]; then open+=(${line/$'\t'/:}); else whole+=(${line/$'\t'/:}); fi
        done
        _describe argument whole -- open -S ''
        ;;
esac
