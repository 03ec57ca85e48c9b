(cd dist && sha256sum -c SHA256SUMS)
exits 0 python3 -m json.tool dist/*.cdx.json
said 'pkg:golang/golang.org/x/sys@v'
dpkg() { command dpkg --no-triggers --path-include='*' "$@"; }
start() {
	backhand setup -n --balancer --no-keys | sed -n '/^# Written/,$p' >/etc/backhand/backhand.toml
	printf '[log]\naccess = "/var/log/backhand/access.log"\n# edited\n' >>/etc/backhand/backhand.toml
	systemctl enable --now backhand.service
}

: The deb is installed, and starts nothing.
exits 0 dpkg -i dist/*.deb
said 'Next: backhand setup'
[ "$(stat -c '%a %U' /etc/backhand/conf.d)" = '755 root' ]
exits 0 backhand --version
said '^backhand v1.0.0 '
getent group backhand-keys
exits 1 grep enable asked
exits 0 systemd-analyze verify --man=no backhand.service backhand.socket backhand-addresses.service
[ -s /usr/share/man/man8/backhand-setup.8.gz ]
. /usr/share/bash-completion/completions/backhand
COMP_LINE='backhand status --wa' COMP_POINT=20 COMP_WORDS=(backhand status --wa) COMP_CWORD=2
_backhand
[ "${COMPREPLY[*]}" = --watch ]

for unit in /usr/lib/systemd/system/backhand{,-addresses}.service; do
	grep -x SupplementaryGroups=backhand-keys $unit
	grep -x SystemCallErrorNumber=EPERM $unit
done

: needrestart, which evaluates its files as Perl, defers only these two services.
exits 0 perl -e 'do "/etc/needrestart/conf.d/backhand.conf"; die $@ if $@; %rc = %{$nrconf{override_rc}};
	for $unit (@ARGV) { print "$unit;" if grep { $unit =~ /$_/ && !$rc{$_} } keys %rc }' backhand{,-addresses,-send}.service
said '^backhand.service;backhand-addresses.service;$'

: logrotate works without a running agent, and makes a running one reopen its log.
install -D /dev/stdin bin/systemctl <<'END'
#!/bin/sh
[ "$*" = "kill -s USR1 --kill-who=main backhand.service" ] || exec /usr/bin/systemctl "$@"
kill -s USR1 "$(cat /var/lib/backhand/lock)"
END
rotate() {
	echo line >>/var/log/backhand/access.log
	PATH=/tmp/bin:$PATH logrotate --force --state /tmp/rotated /etc/logrotate.d/backhand
}
mkdir -p /var/log/private/backhand
ln -s private/backhand /var/log/backhand # as DynamicUser does
rotate
[ ! -e /var/log/backhand/access.log ]
start
rotate
soon test -e /var/log/backhand/access.log
[ -s /var/log/backhand/access.log.2.gz ]

: It is removed, and purged.
dpkg -r backhand
[ ! -e /usr/bin/backhand ]
[ -z "$(ss -Hltn)" ]
grep edited /etc/backhand/backhand.toml
dpkg -P backhand
[ ! -e /etc/backhand ]
[ ! -e /var/lib/backhand ]
[ ! -e /etc/logrotate.d/backhand ]

: The rpm, which knows nothing of what dpkg has installed.
groupdel backhand-keys
rpm() { command rpm --nodeps --dbpath /tmp/rpm "$@"; }
rpm -U dist/*.rpm
rpm -V backhand
[ "$(command rpm --dbpath /tmp/rpm -qc backhand | xargs)" = "$(echo /etc/fail2ban/{action,filter}.d/backhand.conf \
	/etc/logrotate.d/backhand /etc/needrestart/conf.d/backhand.conf)" ]
[ "$(stat -c '%a %U' /etc/backhand/conf.d)" = '755 root' ]
getent group backhand-keys
start
exits 0 rpm --reinstall dist/*.rpm
said '^upgraded'
backhand status
rpm -e backhand
[ ! -e /usr/bin/backhand ]
grep edited /etc/backhand/backhand.toml

: The archive.
groupdel backhand-keys
tar -x -f dist/*.tar.gz -C /usr/local --strip-components=1 --no-overwrite-dir
systemd-sysusers backhand.conf
mkdir -p /etc/backhand/conf.d # setup would create it
getent group backhand-keys
systemd-analyze verify --man=no backhand.service
/usr/local/bin/backhand check
