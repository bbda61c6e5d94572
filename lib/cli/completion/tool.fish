# SPDX-License-Identifier: Apache-2.0
#
# fish completion of @TOOL@. The tool itself lists the candidates.

function __drmq_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    set -l tool (string replace -r '^~/' $HOME/ -- $words[1])
    set -e words[1]
    command -q $tool; or return
    set -l lines ($tool --complete $words "$typed" 2>/dev/null </dev/null)
    set -l option (string match -r -- '^--[^=]*=' "$typed")
    set -l value (string replace -r -- '^--[^=]*=' '' "$typed")

    switch "$lines[1]"
        case files
            set lines (__fish_complete_path "$value")
        case directories
            set lines (__fish_complete_directories "$value")
        case words
            set -e lines[1]
    end
    string join \n -- "$option"$lines
end
complete -c @TOOL@ -f -a '(__drmq_complete)'
