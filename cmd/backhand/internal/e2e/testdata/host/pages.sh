# Prepares a host for the sites of TestSetupKeepsVisitorsPages. Visitors come from 203.0.113.0/24.
# /var/www/site has the pages. At port 9000, an application shows the headers that it gets.
ip route add local 203.0.113.0/24 dev lo
mkdir -p /var/www/site/{admin,shop} /run/php
cd /var/www/site
for page in index.html internal login admin/users.html shop/index.html data.sql; do echo page >$page; done
echo '<?php echo "$_SERVER[REMOTE_ADDR] ", $_SERVER["HTTPS"] ?? "off";' >whoami.php
echo '<?php http_response_code(rand(0, 2) ? 200 : 500); echo rand();' >flaky.php
echo '<?php echo @$_SERVER["HTTP_X_FORWARDED_PROTO"], " ", @$_SERVER["HTTP_X_FORWARDED_HOST"];' >/var/www/app.php
echo '<?php file_put_contents("/var/www/runs", "x", FILE_APPEND);' >cron.php
install -m 666 /dev/null /var/www/runs
echo 'joe:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=' >/var/www/users
echo 198.51.100.0/24 >/var/www/cdn
setsid php -S 127.0.0.1:9000 /var/www/app.php >/dev/null 2>&1 &
/usr/sbin/php-fpm?*
ln -sf /run/php/php?*.*-fpm.sock /run/php/site.sock
rm /etc/{nginx,apache2}/sites-enabled/*
a2enmod -q rewrite proxy_http status
echo 'ServerName localhost' >/etc/apache2/conf-enabled/name.conf
cp -a /etc/nginx /etc/apache2 /root
