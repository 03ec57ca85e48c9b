# Upgrades the deb of $OLD_VERSION in dist/old to the one in dist, under load. Another agent of the
# cluster stays at the old version.
dpkg() { command dpkg --no-triggers "$@"; }
dpkg -i dist/old/*.deb
cp /usr/bin/backhand backhand-old
touch unprivileged
backhand keygen /etc/backhand/keys
chgrp backhand-keys /etc/backhand/keys
chmod 640 /etc/backhand/keys

mkdir www
head -c 64M /dev/zero >www/large
cat >nginx.conf <<'END'
pid /tmp/nginx.pid;
events {}
http {
    access_log off;
    server {
        listen 8081; listen 8082; listen 8083; listen 8084;
        location /       { return 200 "$server_port\n"; }
        location /large  { root /tmp/www; }
    }
}
END
nginx -e stderr -c /tmp/nginx.conf

# configure NAME PORT ORIGIN_PORT STATE_DIR prints the settings that both agents have.
configure() {
	cat <<-END
		cluster = "web"
		[node]
		name      = "$1"
		address   = "10.58.4.1:$2"
		state_dir = "$4"
		[gossip]
		send   = ["239.255.221.20:4445,0"]
		accept = ["10.58.4.0/24"]
		keys   = "/etc/backhand/keys"
		[[listen]]
		address = ":$2"
		[[serve]]
		farm   = "web"
		origin = "http://127.0.0.1:$3"
		queue  = "1m"
	END
}
configure peer 81 8082 /tmp/peer >peer.toml
configure front 80 8081 /var/lib/backhand >/etc/backhand/backhand.toml
cat >>/etc/backhand/backhand.toml <<'END'
[athena]
listen = ["127.0.0.1:4446"]
[[farm]]
name   = "static"
member = [{ name = "a", url = "http://127.0.0.1:8083" }, { name = "b", url = "http://127.0.0.1:8084" }]
[[route]]
path = "/static"
farm = "static"
[[route]]
path  = "/"
farm  = "web"
chain = ["byAge", "bySession", "byRandom", "addSession"]
END
./backhand-old run -c peer.toml >peer.log 2>&1 &
systemctl enable --now backhand.service
trap '[ $? = 0 ] || tail -n 30 agent.log peer.log' EXIT

url=http://10.58.4.1
get() { curl -sS --fail --max-time 60 "$@" 2>&1; }
# show FIELDS FLAG... prints fields of each member, as an agent's status has them.
show() {
	backhand status --json "${@:2}" | python3 -c 'import json, sys
for row in json.load(sys.stdin)["rows"]: print(*(row.get(f) for f in sys.argv[1].split()))' "$1" | sort
}
shows() { show "${@:2}" | grep -x "$1"; }

: The state: a session, a drained node, and a static server that is off.
soon shows 'peer up' 'name state'
new_session() { [ "$(get -c cookies $url)" = 8081 ]; }
soon new_session
backhand drain --reason maintenance
backhand set b off --reason 'disk failure'
state() { show 'name id state why' | sed -E 's/,? for [0-9.]+ ?[a-z]+( ?[0-9]+ ?s)?//'; } # without ages
state | tee before
check_state() {
	state | diff before - && [ "$(get -b cookies "$url/?[1-10]" | sort -u)" = 8081 ]
}
check_state
find /etc/backhand -type f -exec md5sum {} + >files

: Clients use old and new connections during the upgrade, and one is in the middle of a download.
clients=()
# start_client NAME ARG... repeats requests until the file "stop" exists.
start_client() {
	(set +ex; for _ in {1..3000}; do get --rate 200/s "${@:2}"; [ ! -e stop ] || break; done >"$1") &
	clients+=($!)
	soon test -s "$1"
}
start_client session -b cookies "$url/?[1-50]"
start_client hop -d body "$url/?[1-50]"
start_client static -H 'Connection: close' "$url/static?[1-50]"
get --max-time 300 $url/large | { head -c 1M; touch downloading; soon test -e stop; cat; } >downloaded &
clients+=($!)
soon test -e downloading

exits 0 dpkg -i dist/*.deb
said '^upgraded'
shows "front $VERSION" 'name version'
shows "peer $OLD_VERSION" 'name version'
soon shows "front $VERSION" 'name version' -c peer.toml
check_state
has_lines() { [ "$(wc -l <"$2")" -ge "$1" ]; }
for client in session hop static; do soon has_lines $(($(wc -l <$client) + 100)) $client; done
touch stop
wait "${clients[@]}"
[ "$(sort -u session)" = 8081 ]
[ "$(sort -u hop)" = 8082 ]
[ "$(sort -u static)" = 8083 ]
cmp www/large downloaded
md5sum -c files

: The stored state also survives a restart of the new version.
systemctl disable --now backhand.service
systemctl enable --now backhand.service
soon check_state
