# Usage: idle_machine.sh FILE COMMAND..., in a new mount namespace.
#
# Runs the command on a machine whose CPUs have always been idle, and that reports no pressure. FILE
# is overwritten.
set -eu
sed -E 's/^(cpu[0-9]*) .*/\1 0 0 0 100 0 0 0 0 0 0/' /proc/stat >"$1"
mount --bind "$1" /proc/stat
[ ! -d /proc/pressure ] || mount -t tmpfs tmpfs /proc/pressure
shift
exec "$@"
