#compdef trimaran
# Completes trimaran's commands and flags from its help texts, and otherwise file names.
local -a commands found
local word help=$($words[1] --help 2> /dev/null)
local names='/^Examples:/q; s/^  \([a-z][a-z-]*\)   */\1:/p'
local flags='s/^  \(-., \|    \)\(--[a-z0-9-]*\).*/\2/p'
# Only the names of commands are passed on: other words could make the program do something.
for word in $words[2,CURRENT-1]; do
  if sed -n $names <<< $help | cut -d: -f1 | grep -qxF -- $word; then
    commands+=($word)
    help=$($words[1] $commands --help 2> /dev/null)
  fi
done
[[ $PREFIX == -* ]] && names=$flags
found=(${(f)"$(sed -n $names <<< $help)"})
_describe trimaran found || _files
