# Completes trimaran's commands and flags from its help texts, and file names.
function __trimaran_complete
    set -l typed (commandline -opc)
    set -l commands
    set -l names '/^Examples:/q; s/^  \([a-z][a-z-]*\)   */\1\t/p'
    set -l flags 's/^  \(-., \|    \)\(--[a-z0-9-]*\).*/\2/p'
    # Only the names of commands are passed on: other words could make the program do something.
    for word in $typed[2..]
        if contains -- $word ($typed[1] $commands --help 2>/dev/null | sed -n $names | cut -f1)
            set -a commands $word
        end
    end
    string match -q -- '-*' (commandline -ct); and set names $flags
    $typed[1] $commands --help 2>/dev/null | sed -n $names
end
complete -c trimaran -a '(__trimaran_complete)'
