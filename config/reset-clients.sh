#!/bin/sh
# An example for isolate.command: resets the connections to a lost broker on the hosts of its
# clients, which then ask for the new leaders. See docs/guides/isolate.md.
#
#   isolate.command = ["/etc/tanist/reset-clients.sh", "kafka-{broker}:9092", "app-1", "app-2"]
#
# Without a port, it resets all connections to the broker's host. If you use transactions, name
# the brokers' hosts too: their coordinators are clients of the lost broker.
set -eu

if [ $# -lt 2 ]; then
  echo "usage: $0 BROKER_HOST[:PORT] CLIENT_HOST..." >&2
  exit 2
fi
broker=$1
shift

# ss ends with 0 even if it cannot reset anything, but it prints only the connections that it has reset.
reset="set -e
open=\$(ss -Htn state established dst '$broker')
closed=\$(sudo -n ss -KHtn dst '$broker')
[ -z \"\$open\" ] || [ -n \"\$closed\" ]"

# All hosts at once, so that one that is lost too does not delay the others.
failed=$(
  for host; do
    [ "$host" != "${broker%:*}" ] || continue
    ssh -F /etc/tanist/ssh_config -o BatchMode=yes -o ConnectTimeout=5 "$host" "$reset" >&2 ||
      printf ' %s' "$host" &
  done
  wait
)

if [ -n "$failed" ]; then
  echo "cannot reset the connections to $broker on$failed: check ssh, sudo and the kernel option CONFIG_INET_DIAG_DESTROY there" >&2
  exit 1
fi
