# systemd.sh DIR NAME boots an overlay of this machine's files with systemd until SIGTERM. It must
# run in its own network namespace, and writes the process id of systemd to DIR/pid.
# $BRING is copied to /mnt. No unit of this machine is started.
set -eu
if [ $$ != 1 ]; then
	group=$(findmnt -nfo TARGET -t cgroup2)$(sed -n 's/^0:://p' /proc/self/cgroup)/backhand-test-$$
	mkdir "$group"
	(
		echo $BASHPID >"$group/cgroup.procs"
		exec unshare --cgroup --ipc --mount --uts --pid --fork --kill-child bash "$0" "$@"
	) &
	trap 'kill -KILL $!' TERM
	wait $! || true
	for _ in {1..100}; do find "$group" -depth -type d -delete 2>/dev/null && exit; sleep 0.1; done
	exit 1
fi
read -r pid _ </proc/self/stat # this is still the outer /proc
echo "$pid" >"$1/pid"
mount -t tmpfs tmpfs "$1"
mkdir -m 755 "$1"/{upper,work,root}
mount -t overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" overlay "$1/root"
cd "$1/root"
for dir in dev run mnt {etc,usr/lib}/systemd/system usr/lib/systemd/system-generators var/log; do
	mount -t tmpfs -o mode=755 tmpfs $dir
done
mount -t tmpfs tmpfs tmp
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup # shows only the new cgroup
cp -a /dev/{null,zero,full,random,urandom,tty,stdin,stdout,stderr,fd} dev
ln -s pts/ptmx dev/ptmx
cp "$BRING" mnt
cp /lib/systemd/system/systemd-journald.{service,socket} usr/lib/systemd/system
printf '[Journal]\nReadKMsg=no\nAudit=\n' >etc/systemd/journald.conf
for target in sysinit basic multi-user; do
	printf '[Unit]\nWants=systemd-journald.service\n' >usr/lib/systemd/system/$target.target
done
rm -rf etc/{backhand,rc?.d,letsencrypt,resolv.conf,hostname,hosts} var/lib/{,private/}backhand
hostname "$2"
echo "127.0.0.1 localhost $2" >etc/hosts
mkdir old
pivot_root . old
umount -l /old
mount --make-rshared /
echo "systemd is starting"
exec setpriv --bounding-set -sys_boot,-sys_time,-sys_module env -i container=test \
	/lib/systemd/systemd --unit=multi-user.target
