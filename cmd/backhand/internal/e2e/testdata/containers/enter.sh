# Usage: enter.sh DIR SCRIPT, as the first process of new PID, network and mount namespaces.
#
# Sets up Podman with its storage in DIR, builds the images, and runs SCRIPT there. The network has
# no route to a registry. $DIST is the output of contrib/package/build, and $BUILD_IMAGE is the
# manual's command for the image, which needs the Go in $GOROOT.
set -euo pipefail
[ $$ = 1 ]
here=$(realpath "$(dirname "$0")")
examples=$(realpath ../../../../contrib/examples)
mount -t proc proc /proc
mount -t tmpfs tmpfs "$1"
cp -r "${here%/*}" "$examples" "$1" # the clone may be in a directory that is hidden next
here=$1/testdata/containers examples=$1/examples
for dir in /run /dev/shm /var/lib /var/tmp; do mount -t tmpfs tmpfs "$dir"; done
cd "$1"
ip link set lo up
ip addr add 10.58.4.1/32 dev lo
# Netavark's bridge changes its MAC address as containers come and go. Unless that is announced,
# they cannot reach their gateway and name server until their ARP entries expire.
echo 1 >/proc/sys/net/ipv4/conf/all/arp_notify
echo 'nameserver 10.58.4.1' >resolv.conf
mount --bind resolv.conf /etc/resolv.conf

export HOME=$PWD CONTAINERS_CONF=$PWD/containers.conf CONTAINERS_STORAGE_CONF=$PWD/storage.conf
cat >storage.conf <<END
[storage]
driver    = "vfs"
graphroot = "$PWD/storage"
runroot   = "/run/containers/storage"
END
# Podman's default limits may exceed the hard limits of the test's own process.
cat >containers.conf <<END
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver      = "k8s-file"
[engine]
runtime        = "runc"
cgroup_manager = "cgroupfs"
events_logger  = "file"
pull_policy    = "never"
[network]
network_backend    = "netavark"
network_config_dir = "$PWD/networks"
END

finish() {
	local code=$? name
	set +ex
	if [ $code != 0 ]; then
		for name in $(podman ps --all --format '{{.Names}}'); do
			echo "== $name"
			podman logs "$name" 2>&1 | grep -v '"GET /' | tail -n 20
		done
	fi
	# This also removes the cgroups. The newest container comes first, as it may depend on others.
	podman ps --all --quiet --sort created | tac | xargs -r -n 1 podman rm --force --time 0 >/dev/null
	exit $code
}
trap finish EXIT

# soon COMMAND... repeats the command quietly until it succeeds, for at most a minute.
soon() {
	local - deadline=$((SECONDS + 60))
	set +x
	until "$@" >attempt 2>&1; do
		[ $SECONDS -lt $deadline ] || { cat attempt; return 1; }
		sleep 0.2
	done
}

# request COUNT URL prints the status and the responding container of each request.
request() {
	curl -sS --max-time 30 --rate 50/s -w '%{http_code} %header{x-host}\n' "$2/?[1-$1]" 2>&1
}

# is_served_by COUNT URL reports whether requests succeed and reach that many containers.
is_served_by() {
	request 40 "$2" | sort -u | tee hosts
	! grep -qv '^200 ' hosts && [ "$(wc -l <hosts)" = "$1" ]
}

# under_load URL COMMAND... runs the command while sending requests, which must all succeed.
under_load() {
	rm -f stop
	(set +x; for _ in {1..1000}; do request 10 "$1"; [ ! -e stop ] || break; done >responses) &
	local client=$!
	"${@:2}"
	touch stop
	wait $client
	grep -c '^200 ' responses
	if grep -v '^200 ' responses; then return 1; fi
}

# This machine's nginx stands in for the examples' nginx images. It reports its container's name.
mkdir -p app/{etc,tmp,var/lib/nginx}
chmod 1777 app/{tmp,var/lib/nginx}
cp -L --parents /usr/sbin/nginx $(ldd /usr/sbin/nginx | grep -o '/[^ ]*') app
echo 'nobody:x:65534:65534::/:' >app/etc/passwd
echo 'nogroup:x:65534:' >app/etc/group
cat >app/etc/nginx.conf <<'END'
daemon off;
pid /tmp/pid;
events {}
http {
    access_log off;
    server { listen 80; add_header X-Host $hostname; return 200; }
}
END
# import_nginx USER IMAGE
import_nginx() {
	tar -c -C app . | podman import --quiet --change "USER $1" \
		--change 'CMD ["/usr/sbin/nginx", "-e", "stderr", "-c", "/etc/nginx.conf"]' - "docker.io/$2"
}
import_nginx 0 library/nginx:stable
sed -i 's/listen 80;/listen 8080;/' app/etc/nginx.conf
import_nginx 101 nginxinc/nginx-unprivileged:stable

set -x
ln -s "$DIST" dist
PATH=$PATH:$GOROOT/bin eval "$BUILD_IMAGE" 2>&1 | tee built
if grep -i warn built; then exit 1; fi
. "$here/$2"
