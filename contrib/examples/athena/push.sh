#!/bin/sh
# push.sh [NAME=VALUE]...: pushes this server's load average and the given statistics to backhand,
# which also shows that the server is alive:
#
#   push.sh waiting="$(ls /var/spool/reports | wc -l)"
#
# Run it from cron or a timer, at least three times per expect_update. Environment:
#
#   BACKHAND_ENGINES  URLs of the Athena API, separated by spaces and tried in order.
#                     Default: http://10.58.4.1:4446/athena
#   BACKHAND_NAME     this server's name in backhand's configuration. Default: the host name
#   BACKHAND_CURL     file with more curl options, such as header = "Authorization: Bearer TOKEN"
#
# Exit code: 0 if an agent accepted the update, otherwise 1.
set -u
engines=${BACKHAND_ENGINES:-http://10.58.4.1:4446/athena}
name=${BACKHAND_NAME:-$(uname -n)}
read -r load1 _ </proc/loadavg

for stat do # turn each statistic into an argument for curl
	set -- "$@" --data-urlencode "$stat"
	shift
done
for engine in $engines; do
	curl -K "${BACKHAND_CURL:-/dev/null}" -sS -m 5 --connect-timeout 1 --fail-with-body \
		-d "h=$name" -d "load1=$load1" "$@" "$engine/update/phys" && exit
done
exit 1
