# sites.sh SERVER CA_ADDRESS: starts a web server with three name-based HTTP sites, and makes certbot
# use the test's CA. Standard input has the only root certificates that this host trusts.
cat >/etc/ssl/certs/ca-certificates.crt
echo "$2 ca.example.com" >>/etc/hosts
rm -rf /etc/letsencrypt /var/lib/letsencrypt /etc/"$1"/sites-enabled/*
mkdir /etc/letsencrypt
cat >/etc/letsencrypt/cli.ini <<END
server = https://ca.example.com:14000/dir
agree-tos = true
register-unsafely-without-email = true
non-interactive = true
no-random-sleep-on-renew = true
END
for site in plain shop www; do
	mkdir -p /var/www/$site/dir
	cat >/var/www/$site/index.php <<END
<?php echo "$site https=", \$_SERVER['HTTPS'] ?? 'off', " \$_SERVER[HTTP_HOST] \$_SERVER[SERVER_PORT] \$_SERVER[REMOTE_ADDR]";
END
	if [ "$1" = nginx ]; then
		cat <<END
server {
	listen 80;
	listen [::]:80;
	server_name $site.example.com;
	root /var/www/$site;
	index index.php;
	location ~ \.php$ {
		include snippets/fastcgi-php.conf;
		fastcgi_pass unix:/run/php/php-fpm.sock;
	}
}
END
	else
		cat <<END
<VirtualHost *:80>
	ServerName $site.example.com
	DocumentRoot /var/www/$site
	CustomLog /var/log/apache2/access.log combined
</VirtualHost>
END
	fi >/etc/"$1"/sites-available/$site.conf
	ln -s ../sites-available/$site.conf /etc/"$1"/sites-enabled
done
if [ "$1" = nginx ]; then
	mkdir /run/php
	/usr/sbin/php-fpm?*
	ln -s /run/php/php*-fpm.sock /run/php/php-fpm.sock
	nginx
else
	echo "ServerName localhost" >>/etc/apache2/apache2.conf
	apache2ctl start
fi
