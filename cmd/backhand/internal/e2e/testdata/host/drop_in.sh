# Adds a socket and a log that the running service cannot use, and applies the printed fixes.
set -x
cd /root
groupadd shop
install -d -m 750 -g shop /home/shop
cat >nginx.conf <<END
events {}
http { access_log off; server { listen unix:/home/shop/http.sock; return 200 shop; } }
END
nginx -c /root/nginx.conf -e /root/nginx.log >/dev/null 2>&1
chgrp www-data /home/shop/http.sock
chmod 660 /home/shop/http.sock
cat >/etc/backhand/conf.d/shop.toml <<END
log = { access = "/srv/shop/logs/access.log" }
farm = [{ name = "shop", member = ["unix:/home/shop/http.sock"] }]
listen = [{ address = "127.0.0.1:81" }, { address = "unix:/var/run/backhand/http.sock" }]
route = [{ listen = 81, farm = "shop" }]
END
if backhand reload --strict 2>said; then false; fi
cat said
[ "$(grep -c '^warning: backhand.service cannot' said)" = 2 ]
eval "$(sed -n 's/.*or run "\(.*\)".*/\1/p' said)"
grep '^  ' said | install -D -m 644 /dev/stdin /etc/systemd/system/backhand.service.d/override.conf
systemctl daemon-reload
backhand check --strict
systemctl restart backhand
[ "$(curl -fs --retry 5 127.0.0.1:81/logged)" = shop ]
for _ in {1..300}; do grep /logged /srv/shop/logs/access.log && exit; sleep 0.1; done
false
