install backhand /usr/bin
groupadd -f --system backhand-keys
umask 077

: What is wrong, or only tried, writes nothing.
exits 2 backhand setup
said 'use --balancer, --origin'
exits 2 backhand setup --balancer --address 10.58.5.1
said 'one of this host.s addresses: 10.58.4.1 \(eth0\)'
exits 2 backhand setup --balancer --shared 10.58.4.1
said 'is in addresses.shared'
exits 2 backhand setup --origin ftp://127.0.0.1
exits 1 backhand setup --balancer --keys - </dev/null
mkdir -p /etc/letsencrypt/renewal
echo 'authenticator = standalone' >/etc/letsencrypt/renewal/mail.conf
exits 1 backhand setup --balancer
said 'certbot opens port 80 to renew mail'
rm -r /etc/letsencrypt
backhand keygen >theirs
chmod 644 theirs
exits 1 backhand setup --balancer --keys theirs
nft 'add table inet t; add chain inet t c { type filter hook input priority 0; }; add rule inet t c tcp dport 23 drop'
exits 0 backhand setup -n --origin 8080 --peer 10.58.9.2
said 'firewall .*UDP port 4445'
said '^  "10.58.9.2",'
said '^clients = false'
exits 2 backhand setup --balancer --no-clients
exits 0 backhand setup -n --balancer --dns-provider rfc2136 --dns-server 127.0.0.1 --dns-key-name k \
	--dns-name example.com --dns-key - <<<c2VjcmV0c2VjcmV0c2VjcmV0c2VjcmV0
said '^send = '
exits 0 script -qec 'backhand setup -n' /dev/null <<<$'y\n\nn\n\n\nno'
said '^clients = false'
for domain in '*.example.com' https://example.com 192.0.2.1 www 'a"b.example.com'; do
	exits 2 backhand setup --balancer --domain "$domain"
done
exits 2 backhand setup --balancer --email ops@example.com
exits 2 backhand setup --balancer --domain example.com --keys - <theirs
said 'also needs the secret'
exits 0 script -qec 'backhand setup -n' /dev/null <<<$'n\n\n\n\nno\nwww\nb.example.com, A.example.com\nops@example.com'
said '^host = ."a.example.com","b.example.com".'
said '^email = "ops@example.com"'
ip addr add fd00::1/64 dev eth0 nodad
exits 0 backhand setup -n --balancer --address fd00::/64
said 'address = .*include "network" "fd00::/64"'
[ ! -e /etc/backhand ]

: The route to the peers selects the address.
exits 0 backhand setup -n --balancer --peer fd00::2
said 'address +fd00::1/64'

: A further host takes its keys from standard input.
backhand setup --origin 8080 --keys - -c other/backhand.toml <theirs >other.said
cmp theirs other/keys

: At a terminal it asks: address, serves, balances, shared, keys, start, domains.
exits 0 script -qec 'backhand setup' /dev/null <<<$'\nperhaps\nn\n\n10.58.4.100\n\nno\n'
said 'backhand.toml is good'
said '^ok +'
said 'systemctl enable --now backhand.service backhand-addresses.service'
said 'sudo cat /etc/backhand/keys . ssh HOST sudo .*--balancer --shared 10.58.4.100 --start --keys -'
[ "$(grep -cF -- "$(awk '$1 == 1 { print $2 }' /etc/backhand/keys)" said)" = 0 ]
[ "$(stat -c '%a %G' /etc/backhand{,/backhand.toml,/keys} | xargs)" = '755 root 644 root 640 backhand-keys' ]
grep -Fx 'include = ["/etc/backhand/conf.d/*.toml"]' /etc/backhand/backhand.toml
[ "$(stat -c %a /etc/backhand/conf.d)" = 755 ]
! grep -v '^show \|^is-enabled ' asked || false

: Nothing is overwritten.
cp -r /etc/backhand before
exits 1 backhand setup --origin 8080
said 'already exists: edit it'
exits 1 backhand setup --origin 8080 -c /etc/backhand/second.toml --keys - <theirs
said 'with different keys'
diff -r before /etc/backhand

: As root, check warns about files that the service cannot read.
touch unprivileged
exits 0 backhand check --strict
chgrp root /etc/backhand/keys
exits 2 backhand check --strict
said 'cannot read /etc/backhand/keys: .*run chgrp backhand-keys'
chgrp backhand-keys /etc/backhand/keys
echo '# shop' >/etc/backhand/conf.d/shop.toml
exits 2 backhand check --strict
said 'cannot read /etc/backhand/conf.d/shop.toml: .*run chgrp backhand-keys'
rm /etc/backhand/conf.d/shop.toml
chmod 700 /etc/backhand/conf.d
exits 2 backhand check --strict
said 'chmod g.rx /etc/backhand/conf.d'
chmod 700 /etc/backhand
exits 2 backhand check --strict
said 'cannot read /etc/backhand/backhand.toml'
exits 2 backhand check --strict other/backhand.toml
said 'the service cannot see /tmp/'

: Files that are already in conf.d are validated before anything is written.
rm -r /etc/backhand
mkdir -p /etc/backhand/conf.d
printf '[[route]]\nhost = "shop.example.com"\nanswr = 204\n' >/etc/backhand/conf.d/shop.toml
exits 2 backhand setup --balancer
said 'conf.d/shop.toml:3: unknown setting route.answr'
[ "$(ls /etc/backhand)" = conf.d ]
sed -i s/answr/answer/ /etc/backhand/conf.d/shop.toml
chmod -R a+rX /etc/backhand

: Without systemd, it neither offers nor recommends the services.
rmdir /run/systemd/system
exits 0 script -qec 'backhand setup' /dev/null <<<$'\nn\n\n10.58.4.100\n\nno\n'
said 'backhand run --config /etc/backhand/backhand.toml'
said 'backhand addresses --config /etc/backhand/backhand.toml'
! said 'systemctl|Start the agent' || false
rm /etc/backhand/{backhand.toml,keys}
mkdir /run/systemd/system

: A first front that runs has no failed check.
exits 0 backhand setup --balancer --start --peer 10.58.4.1 --peer 10.58.4.2
said 'This is the first host'
! said FAIL || false

: A front for existing servers needs no cluster.
systemctl disable --now backhand.service
rm -r /etc/backhand
echo 'events {} http { server { listen 8081; listen 8082; return 200 $server_port; } }' >nginx.conf
nginx -c /tmp/nginx.conf
exits 0 backhand setup --server http://10.58.4.1:8082 --server 10.58.4.1:8081 --start
! said 'FAIL|warning' || false
grep -x 'check = "/"' /etc/backhand/backhand.toml
backhand setup -n --server 10.58.4.1:8081 --server 10.58.4.1:8082 --port 81 |
	sed -n 's/":81"/":80"/; /^# Written/,$p' | diff - /etc/backhand/backhand.toml
reaches() { [ "$(curl -s 10.58.4.1)" = "$1" ]; }
soon reaches 8081
soon reaches 8082
