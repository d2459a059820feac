# Completes trimaran's commands and flags from its help texts, and otherwise file names.
_trimaran() {
  local current=${COMP_WORDS[COMP_CWORD]} commands=() word help
  local names='/^Examples:/q; s/^  \([a-z][a-z-]*\)  .*/\1/p'
  local flags='s/^  \(-., \|    \)\(--[a-z0-9-]*\).*/\2/p'
  help=$("$1" --help 2> /dev/null)
  # Only the names of commands are passed on: other words could make the program do something.
  for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    if sed -n "$names" <<< "$help" | grep -qxF -- "$word"; then
      commands+=("$word")
      help=$("$1" "${commands[@]}" --help 2> /dev/null)
    fi
  done
  [[ $current == -* ]] && names=$flags
  mapfile -t COMPREPLY < <(compgen -W "$(sed -n "$names" <<< "$help")" -- "$current")
}
complete -o default -F _trimaran trimaran
