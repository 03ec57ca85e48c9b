# Sets up a web server with sshd, the releases v1 to v3 in /srv/releases, and an agent that is both
# front and member. It does not start the application.
useradd --create-home --password '*' deploy
echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy
usermod --password '*' root # sshd rejects locked accounts
mkdir /run/sshd
/usr/sbin/sshd -f /dev/null -h /root/.ssh/id_ed25519 -E /tmp/sshd.log \
	-o AuthorizedKeysFile=/etc/ssh/test_key.pub -o PasswordAuthentication=no \
	-o KbdInteractiveAuthentication=no -o 'Subsystem sftp internal-sftp'

mkdir -p /etc/backhand
install -m 640 -g backhand-keys /dev/stdin /etc/backhand/keys <<<"$CLUSTER_KEY"
cat >/etc/backhand/backhand.toml <<END
cluster = "web"
[node]
address = "$ADDRESS:80"
[gossip]
interval = "250ms"
keys     = "/etc/backhand/keys"
peers    = ["$WEB1:4445", "$WEB2:4445"]
accept   = ["10.58.5.0/24"]
[[listen]]
address = ":80"
[[serve]]
farm   = "web"
origin = "http://127.0.0.1:8080"
check  = "/health"
[[route]]
path = "/"
farm = "web"
END
systemctl enable --now backhand.service

for version in v1 v2 v3; do
	mkdir -p /srv/releases/$version
	sed s/VERSION/$version/ <<<"$NGINX_CONF" >/srv/releases/$version/nginx.conf
done
mkdir -p /var/www/shop
cat >/usr/local/bin/install-release <<'END'
#!/bin/bash -e
[ ! -e /tmp/nginx.pid ] || kill "$(cat /tmp/nginx.pid)"
for _ in {1..600}; do [ -e /tmp/nginx.pid ] && sleep 0.1; done
sleep 0.5 # long enough to fail requests, unless the host is drained
ln -sfn "/srv/releases/$1" /var/www/shop/current
nginx -c /var/www/shop/current/nginx.conf 2>>/var/log/nginx/error.log
END
cat >/usr/local/bin/systemctl <<'END'
#!/bin/sh
[ "$*" = "reload shop" ] && kill -HUP "$(cat /tmp/nginx.pid)"
END
chmod +x /usr/local/bin/{install-release,systemctl}
