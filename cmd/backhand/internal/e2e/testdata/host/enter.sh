# enter.sh DIR SCRIPT must be the first process of new namespaces. It runs the script in an overlay
# of this machine's files, on a private network with the address 10.58.4.1. All changes and
# processes end with it. $BRING is copied to /tmp.
set -eu
[ $$ = 1 ]
mount -t tmpfs tmpfs "$1"
root=$1/root
mkdir "$1/upper" "$1/work" "$root"
mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" overlay "$root"
for dir in dev run tmp; do mount -t tmpfs tmpfs "$root/$dir"; done
mount -t proc proc "$root/proc"
cp -a /dev/null /dev/zero /dev/urandom /dev/tty /dev/stdin /dev/stdout /dev/stderr /dev/fd "$root/dev"
mkdir -p "$root/dev/pts" "$root/run/lock" "$root/run/systemd/system"
mount -t devpts -o newinstance devpts "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
if [ -z "${IN_LAB-}" ]; then # a lab host already has its network
	ip link set lo up
	ip link add eth0 type veth peer name switch
	ip addr add 10.58.4.1/24 dev eth0
	ip link set eth0 up
	ip link set switch up
fi
here=$(dirname "$0")
cp -r "$BRING" "$root/tmp"
install "$here/systemctl" "$root/usr/bin/systemctl"
exec chroot "$root" bash -euc '
	cd /tmp
	rm -rf /etc/backhand /var/lib/backhand /etc/letsencrypt
	# exits CODE COMMAND... checks the exit code; said PATTERN searches the output.
	exits() { local code=0; "${@:2}" >said 2>&1 || code=$?; cat said; [ $code = "$1" ]; }
	said() { grep -qE -- "$1" said; }
	soon() { for _ in {1..600}; do "$@" && return; sleep 0.1; done; false; }
	set -x
'"$(cat "$here/$2")"
