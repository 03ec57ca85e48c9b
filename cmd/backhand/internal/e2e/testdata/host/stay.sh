# A host that runs until it is stopped. The test enters it to run commands.
hostname "$NAME"
echo "127.0.0.1 localhost $NAME" >/etc/hosts
: >/etc/resolv.conf
install backhand /usr/bin
groupadd -f --system backhand-keys
touch unprivileged
trap exit TERM
echo "host is up"
sleep infinity &
wait
