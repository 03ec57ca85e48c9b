# Tests $SERVER with Debian's default configuration.
install backhand /usr/bin
export APACHE_STARTED_BY_SYSTEMD=true
echo hello >/var/www/html/index.html
if [ $SERVER = nginx ]; then nginx; else apache2ctl start; fi
serves() { [ "$(curl -s "$1")" = hello ]; }
soon serves 10.58.4.1
cp -a /etc/$SERVER before
unchanged() { diff -r --no-dereference before /etc/$SERVER && [ ! -e /etc/backhand/backhand.toml ] && soon serves 10.58.4.1; }

: Without a clear yes it is only shown.
exits 1 backhand setup --origin 8080 --start
said "port 80 +$SERVER"
said '^\+\s*[Ll]isten 127.0.0.1:8080'
unchanged
exits 1 script -qec 'backhand setup --start' /dev/null <<<$'\n\n\n\n\ny'
said 'Type "yes"'
unchanged

: The last step fails.
echo 'reload backhand.service' >fail
exits 1 backhand setup --origin 8080 --move
said 'step 3: systemctl reload'
said 'all changes were rolled back'
unchanged
exits 1 backhand status
rm fail
soon exits 7 curl -s 127.0.0.1:8080

: It moves, and still knows who the client is.
exits 0 backhand setup --origin 8080 --move
! said FAIL || false
grep -x 'check = "/"' /etc/backhand/backhand.toml
serves '10.58.4.1/?moved'
mkdir /var/www/html/dir
[ "$(curl -so /dev/null -w '%{redirect_url}' 10.58.4.1/dir)" = http://10.58.4.1/dir/ ]
curl -fs 10.58.4.1/backhand/ready
soon grep '^10.58.4.1 .*moved' /var/log/$SERVER/access.log
[ "$(grep -c 'listen]]' /etc/backhand/backhand.toml)" = 2 ] # the site and the status page
[ -z "$(find /etc/$SERVER/sites-enabled -type f)" ]

start_over() {
	systemctl disable --now backhand.service
	rm -r /etc/backhand /etc/$SERVER
	cp -a before /etc/$SERVER
	systemctl reload-or-restart $SERVER.service
	soon serves 10.58.4.1
	soon exits 7 curl -s 127.0.0.1:8080
}

: A member refuses clients once it has moved.
start_over
exits 0 backhand setup --origin 8080 --move --no-clients
serves 127.0.0.1:8080
[ "$(curl -so /dev/null -w '%{http_code}' 10.58.4.1)" = 403 ]

: With a domain, the moved site stays on HTTP while it has no certificate.
start_over
if [ $SERVER = nginx ]; then
	echo 'server { listen 80; server_name shop.example.com; }' >/etc/nginx/conf.d/shop.conf
	exits 2 backhand setup --origin 8080 --move --domain example.com --acme-directory https://127.0.0.1:1
	said 'also serves shop.example.com'
	rm /etc/nginx/conf.d/shop.conf
fi
exits 0 backhand setup --origin 8080 --move --domain example.com --acme-directory https://127.0.0.1:1
grep '^redirect *= "https"' /etc/backhand/backhand.toml
[ "$(curl -so /dev/null -w '%{http_code}' -H Host:example.com 10.58.4.1)" = 200 ]
