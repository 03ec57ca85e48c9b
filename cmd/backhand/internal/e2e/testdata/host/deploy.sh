# Two hosts run nginx and gunicorn, and this one is their front. Only setup configures the
# agents, and the Ansible play of the manual ($PLAY) deploys.
install backhand /usr/bin
mkdir -p /etc/backhand /var/lib/backhand /srv /dev/shm
ip link add br0 up type bridge
ip link set switch master br0
echo 'server { listen 127.0.0.1:8080 default_server; return 404; }
server {
	listen 127.0.0.1:8080;
	server_name shop.example;
	location / { proxy_pass http://127.0.0.1:8000; }
}' >/etc/nginx/sites-enabled/default
cat >/usr/local/bin/install-release <<'END'
#!/bin/bash
cd /srv
[ ! -e pid ] || kill -QUIT "$(cat pid)"
for _ in {1..600}; do [ -e pid ] && sleep 0.1; done
echo "$1" >>/tmp/installed
echo "def app(env, respond): respond('200 OK', []); return [b'$1']" >app.py
[ "$1" != dead ] || echo 'import missing_dependency' >>app.py
PYTHONDONTWRITEBYTECODE=1 gunicorn --daemon --pid pid --workers 2 app:app
END
chmod +x /usr/local/bin/install-release
exits 0 backhand setup --balancer --start

echo '[web]' >inventory
serves() { [ "$("${@:3}" curl -s -H 'Host: shop.example' "$2")" = "$1" ]; }
for n in 2 3; do
	unshare -nmu sh -ec "hostname www$n
		for dir in /etc/backhand /var/lib/backhand /srv; do mount -t tmpfs -o mode=755 tmpfs \$dir; done
		touch www$n.ready; exec sleep infinity" &
	on="nsenter -t $! -n -m -u -r -w"
	soon test -e www$n.ready
	ip link add www$n up master br0 type veth peer name eth0 netns $!
	$on sh -ec "ip addr add 10.58.4.$n/24 dev eth0; ip link set eth0 up; ip link set lo up
		nginx; /usr/local/bin/install-release v1"
	soon serves v1 127.0.0.1:8080 $on
	exits 0 $on backhand setup --origin 8080 --start --keys - </etc/backhand/keys
	said 'GET / for shop.example passes'
	printf '#!/bin/sh\nexec %s /usr/bin/python3 "$@"\n' "$on" | install /dev/stdin python$n
	echo "www$n ansible_connection=local ansible_python_interpreter=/tmp/python$n" >>inventory
done
soon serves v1 10.58.4.1

# A POST is never retried, so the front cannot hide a failure.
(
	set +x
	for _ in {1..10000}; do
		curl -s -d x -o /dev/null -w '%{http_code}\n' -H 'Host: shop.example' 10.58.4.1 || true
		sleep 0.05
	done >statuses
) &
load=$!
play() { LC_ALL=C.UTF-8 ansible-playbook -i inventory -e "version=$1" deploy.yml; }

: A good release reaches both hosts.
echo "$PLAY" >deploy.yml
exits 0 play v2
[ "$(grep -c v2 installed)" = 2 ]

: A dead release stops at one host.
sed -i 's/backhand deploy/& --health-timeout 3s --grace 0s/' deploy.yml
exits 2 play dead
said 'the application is not healthy'
said 'the command was not run'
[ "$(grep -c dead installed)" = 1 ]
serves v2 10.58.4.1

kill $load
[ "$(sort -u statuses)" = 200 ]
