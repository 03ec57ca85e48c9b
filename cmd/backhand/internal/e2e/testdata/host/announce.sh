# nginx keeps port 80 on this host. The front has its own network, name and directories.
install backhand /usr/bin
groupadd -f --system backhand-keys
touch unprivileged
mkdir /etc/backhand /var/lib/backhand
unshare -nmu sh -ec 'hostname lb; mount -t tmpfs -o mode=755 tmpfs /etc/backhand
	mount -t tmpfs tmpfs /var/lib/backhand; touch lb.ready; exec sleep infinity' &
lb=$!
soon test -e lb.ready
on_lb() { nsenter -t $lb -n -m -u -r -w "$@"; }
ip link set switch netns $lb
on_lb sh -c 'ip addr add 10.58.4.2/24 dev switch; ip link set switch up; ip link set lo up'
echo hello >/var/www/html/index.html
echo 'server { listen 127.0.0.1:81; } server { listen 82; return 301 https://$host/; }' \
	>/etc/nginx/conf.d/more.conf
nginx
serves() { [ "$(on_lb curl -s "$1")" = hello ]; }
soon serves 10.58.4.1
cp -a /etc/nginx before

: Setup refuses a host that could not serve, and flags that need a proxy.
exits 1 backhand setup --announce --port 81
said 'nginx accepts no connections at 10.58.4.1:81'
exits 1 backhand setup --announce --port 82
said 'redirects .* to HTTPS'
for flag in --balancer --shared=10.58.4.100 --origin=8080 --move --no-clients --port=443; do
	exits 2 backhand setup --announce $flag
done
exits 0 script -qec 'backhand setup -n' /dev/null <<<$'\nannounce\nhttp\n8000\n\nno'
said 'No web server listens on 10.58.4.1:8000 yet'
said '^announce_only = true'
[ -z "$(ls /etc/backhand)" ]

: The service runs the agent, and nginx is unchanged.
exits 0 backhand setup --announce --start
! said 'FAIL|warning' || false
diff -r --no-dereference before /etc/nginx
exits 0 backhand check --strict

: A front sends requests to nginx.
exits 0 on_lb backhand setup --balancer --start --keys - </etc/backhand/keys
said ' --announce --start'
soon serves 10.58.4.2
soon exits 0 backhand doctor --for 2s
exits 0 backhand status

: A reload and an upgrade keep the mode, and cannot change it.
exits 0 backhand reload
exits 0 backhand upgrade
cp /etc/backhand/backhand.toml good.toml
sed -i '/^announce_only/d; $a [[listen]]\naddress = ":8000"' /etc/backhand/backhand.toml
for command in reload upgrade; do
	exits 1 backhand $command
	said 'changing node.announce_only requires a restart'
done
cp good.toml /etc/backhand/backhand.toml
exits 0 backhand reload

: A drain waits for the connections to nginx.
on_lb bash -c 'exec 3<>/dev/tcp/10.58.4.1/80; echo $$ >connected; exec sleep infinity' &
soon test -s connected
exits 1 backhand drain --wait --timeout 1s
said 'has open connections'
kill "$(cat connected)"
exits 0 backhand drain --wait
exits 0 backhand undrain
soon serves 10.58.4.2
