# Usage: nat.sh DIR, as the first process of new PID, network and mount namespaces.
#
# Puts two hosts behind 1:1 NAT, with this namespace as the router. doctor must name the cause, and
# the manual's WireGuard recipe ($CREATE_KEY and $WG_CONF) must give a working cluster.
set -euo pipefail
[ $$ = 1 ]
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
cd "$1"
trap 'tail -n 30 ./*/*.log' EXIT

# on HOST COMMAND...
on() {
	BACKHAND_CONFIG=$PWD/$1/backhand.toml ip netns exec "h$1" unshare -u sh -ec '
		hostname www$0
		mount --bind $0/run /run; mount --bind $0/lib /var/lib; mount --bind $0/wg /etc/wireguard
		exec "$@"' "$@"
}

# soon COMMAND... repeats the command until it succeeds, for at most a minute.
soon() {
	local deadline=$((SECONDS + 60))
	until "$@"; do
		[ $SECONDS -lt $deadline ] || { echo "timed out: $*" && return 1; }
		sleep 0.2
	done
}

echo 1 >/proc/sys/net/ipv4/ip_forward
nft -f - <<END
table ip router {
	chain pre { type nat hook prerouting priority -100; }
	chain post { type nat hook postrouting priority 100; }
	chain through { type filter hook forward priority 0; policy drop; ct status dnat accept; }
}
END
for i in 1 2; do
	mkdir -p $i/{run,lib,wg}
	ip netns add h$i
	ip link add to$i up type veth peer name eth0 netns h$i
	ip addr add 172.31.$i.1/24 dev to$i
	on $i sh -ec "ip link set lo up; ip link set eth0 up; ip addr add 172.31.$i.5/24 dev eth0
		ip route add default via 172.31.$i.1"
	nft add rule router pre ip daddr 203.0.113.1$i dnat to 172.31.$i.5
	nft add rule router post ip saddr 172.31.$i.5 snat to 203.0.113.1$i
	cat >$i/web.cfg <<-END
		frontend web
		mode http
		timeout client 30s
		bind 127.0.0.1:8080
		http-request return content-type text/plain string "www$i\n"
	END
	on $i haproxy -D -n 100 -f $i/web.cfg
done

cat >public.toml <<END
cluster = "web"
node    = { address = "172.31.1.5:80" }
gossip  = { peers = ["203.0.113.12:4445"], accept = ["203.0.113.0/24"] }
END
on 1 "$BACKHAND" doctor --config public.toml --for 500ms >1/doctor.log || true
grep 'this host is probably behind NAT' 1/doctor.log

first_key=$(on 1 bash -ec "$CREATE_KEY")
second_key=$(on 2 bash -ec "$CREATE_KEY")
echo "${WG_CONF/PEER_PUBLIC_KEY/$second_key}" >1/wg/wg0.conf
echo "${WG_CONF/PEER_PUBLIC_KEY/$first_key}" |
	sed 's|\.1/24|.2/24|; s|\.2/32|.1/32|; s|\.12:|.11:|' >2/wg/wg0.conf
"$BACKHAND" keygen keys >/dev/null
for i in 1 2; do on $i wg-quick up wg0 >$i/wg.log 2>&1; done
# Both setups end before an agent starts. An agent that started after the other host's last test beat
# would tell that host's setup that it has not heard it.
setups=()
for i in 1 2; do
	on $i "$BACKHAND" setup --balancer --origin 8080 --keys - \
		--address 10.99.0.$i --peer 10.99.0.1 --peer 10.99.0.2 <keys >$i/setup.log 2>&1 &
	setups+=($!)
done
for pid in "${setups[@]}"; do wait "$pid"; done
for i in 1 2; do on $i "$BACKHAND" run >$i/agent.log 2>&1 & done

# With its own web server drained, the first host must use the tunnel.
is_served_by_second() { [ "$(on 2 curl -s --max-time 5 http://203.0.113.11/)" = www2 ]; }
soon on 1 "$BACKHAND" drain 2>1/drain.log
soon is_served_by_second
soon on 1 "$BACKHAND" doctor --for 1500ms >1/doctor.log
