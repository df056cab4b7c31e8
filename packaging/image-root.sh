#!/usr/bin/env bash
# Writes all files of the container image to a folder: image-root.sh PROGRAM FOLDER. It needs root.
# tanist-measure must be in the folder of PROGRAM.
# The Dockerfile runs this script. The tests run it too, so that they need no container engine.
set -euo pipefail
program="${1:?usage: image-root.sh PROGRAM FOLDER}"
root="${2:?usage: image-root.sh PROGRAM FOLDER}"
user=65532
umask 022

install -d "$root/etc/tanist"
install -d -m 1777 "$root/tmp"
install -d -m 0750 -o "$user" -g "$user" "$root/run/tanist" "$root/var/lib/tanist"
printf '%s\n' "root:x:0:0::/:" "tanist:x:$user:$user::/var/lib/tanist:" >"$root/etc/passwd"
printf '%s\n' "root:x:0:" "tanist:x:$user:" >"$root/etc/group"
install -D -m 0644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/ca-certificates.crt"

install -D --strip "$program" "$root/usr/bin/tanist"
install -D --strip "$program-measure" "$root/usr/bin/tanist-measure"

# This machine may find a library through its ld.so.cache, such as libgcc_s of a compiler below /opt. The image has no such
# cache, so the libraries go beside the C library, where the loader always looks. Only the loader must keep its path.
libraries="$({ ldd "$program" && ldd "$program-measure"; } | grep -o '/[^ ]*' | sort -u)"
loader="$(grep /ld-linux <<<"$libraries")"
library_folder="$(dirname "$(grep '/libc\.so' <<<"$libraries")")"
install -D "$loader" "$root$loader"
grep -v /ld-linux <<<"$libraries" | while read -r library; do
  install -D -t "$root$library_folder" "$library"
done
