# boot.sh ROOT NAME NAMESPACE boots an overlay of ROOT with systemd until SIGTERM. It must run in
# its own mount namespace. $BRING is mounted at /mnt.
set -eu
mount -t tmpfs tmpfs /run/systemd
mount -t tmpfs tmpfs "$SCRATCH"
mkdir "$SCRATCH"/{upper,work,root}
mount -t overlay -o "lowerdir=$1,upperdir=$SCRATCH/upper,workdir=$SCRATCH/work" overlay "$SCRATCH/root"
echo "$2" >"$SCRATCH/root/etc/hostname"
rm -f "$SCRATCH"/root/etc/{resolv.conf,systemd/system/*.wants/*} # no name server, no timers, no web server yet
# Each systemd needs its own cgroup, below this script's.
groups=("$(findmnt -nfo TARGET -t cgroup2)$(sed -n 's/^0:://p' /proc/self/cgroup)/$3")
[ ! -d /sys/fs/cgroup/systemd ] || groups+=("/sys/fs/cgroup/systemd$(sed -n 's/.*:name=systemd://p' /proc/self/cgroup)/$3")
mkdir "${groups[@]}"
(
	for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
	exec systemd-nspawn --boot -D "$SCRATCH/root" -M "$2" --network-namespace-path="/run/netns/$3" --bind-ro="$BRING:/mnt" \
		--register=no --keep-unit --link-journal=no --resolv-conf=off --console=read-only --capability=CAP_NET_ADMIN
) &
echo $! >"$SCRATCH.pid"
trap 'kill $!' TERM
wait $! || wait $! || true
find "${groups[@]}" -depth -type d -delete
