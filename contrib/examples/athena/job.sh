#!/bin/sh
# job.sh FARM COMMAND...: runs a command on the member of a farm that backhand chooses, and reports
# to backhand when the command has finished:
#
#   job.sh jobs make-report 4711
#
# Environment:
#
#   BACKHAND_ENGINES  URLs of the Athena API, separated by spaces and tried in order.
#                     Default: http://10.58.4.1:4446/athena
#   BACKHAND_RUN      program that is called with the member's name and the command.
#                     Default: ssh --
#   BACKHAND_CURL     file with more curl options, such as header = "Authorization: Bearer TOKEN"
#
# A node chooses its own name, so the name is untrusted. If it is not a plain host name (it could be
# an ssh option), the script rejects it and tries the next URL.
#
# Exit code: the command's; 64 for a usage error; 75 (try again later) if no member is available.
set -u
engines=${BACKHAND_ENGINES:-http://10.58.4.1:4446/athena}
if [ $# -lt 2 ]; then
	echo "usage: job.sh FARM COMMAND..." >&2
	exit 64
fi
farm=$1
shift

ask() {
	curl -K "${BACKHAND_CURL:-/dev/null}" -sS -m 5 --connect-timeout 1 --fail-with-body "$engine/balance?$1"
}

for engine in $engines; do
	if member=$(ask "E$farm"); then
		case $member in
		-* | *[!A-Za-z0-9._-]* | '')
			echo "job.sh: $engine: invalid host name: want letters, digits, '.', '-' and '_'" >&2
			continue
			;;
		esac
		trap 'ask "E$farm,done=$member" >&2' EXIT
		trap 'exit 129' HUP
		trap 'exit 130' INT
		trap 'exit 143' TERM
		${BACKHAND_RUN:-ssh --} "$member" "$@"
		exit
	fi
	echo "job.sh: $engine: ${member:-no answer}" >&2
done
exit 75
