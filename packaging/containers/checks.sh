# shellcheck shell=bash
# What the tests of the compose file and of the chart share. Each defines `on NODE ARGUMENT...`, which runs tanist there.

say() { echo "dist-test: $*"; }

# shows PATTERN COMMAND...: waits until the command prints the pattern, whatever its exit status is.
shows() {
  local pattern="$1" deadline=$((SECONDS + 240)) output
  shift
  until output="$("$@" 2>&1 </dev/null || true)" && grep --quiet --extended-regexp -- "$pattern" <<<"$output"; do
    if ((SECONDS > deadline)); then
      say "FAILED: \`$*\` does not print \"$pattern\", but:"$'\n'"$output"
      return 1
    fi
    sleep 2
  done
}

has_failover() { shows "done and verified" on "$1" audit list --last 200; }

# Gives ada the role operator, and writes her token into the file `token`.
add_person() {
  on 1 people role ada operator </dev/null
  on 1 people token ada </dev/null | grep --only-matching 'tanist_[A-Za-z0-9_-]*' | sed -n 1p >token
  on 1 pause --reason "a test" --token-file - <token
  on 1 resume </dev/null
  shows "ada.*a test" on 1 audit list
  shows "Unix user tanist" on 1 audit list
  say "a token names its person"
}

# Writes the file `backup`.
back_up() {
  on 2 node backup - </dev/null >backup
  "$TANIST" audit verify backup

  local state digest
  state="$(sed -n '2s/"operator"/"admin"/gp' backup)"
  digest="$(printf %s "$state" | sha256sum)"
  printf '%s\n' "tanist-backup-1 ${digest%% *}" "$state" >forged
  tail -n +3 backup >>forged
  shows "somebody has edited it" "$TANIST" audit verify forged
  say "a backup leaves its container, and an edited role in it is found"
}

check_restored() {
  shows "$(sha256sum backup | cut -d' ' -f1)" on 3 audit export
  has_failover 3
  shows '^resumed$' resume_as_ada
  say "the restored trio has the old records and tokens"
}

# build_next_image OLD NEW: builds an image with the same program, but with another ID.
build_next_image() { printf 'FROM %s\nLABEL tanist.test=upgrade\n' "$1" | docker build --quiet --tag "$2" -; }

# Pauses the trio, and writes the number and the hash of its last record into the file `last-record`.
prepare_upgrade() {
  on 1 pause --reason "before the upgrade" </dev/null
  on 1 audit export </dev/null >audit.ndjson
  "$TANIST" audit verify audit.ndjson | grep --only-matching --extended-regexp '[0-9]+:[0-9a-f]{64}' >last-record
}

check_upgraded() {
  local node
  for node in 1 2 3; do
    shows 'PAUSED.*before the upgrade' on "$node" status
    on "$node" audit export </dev/null >audit.ndjson
    "$TANIST" audit verify audit.ndjson --head "$(cat last-record)"
  done
  shows '^resumed$' resume_as_ada
  say "all nodes run the new image, and have kept the records, the pause and the tokens"
}

resume_as_ada() { on 3 resume --token-file - <token && echo resumed; }
