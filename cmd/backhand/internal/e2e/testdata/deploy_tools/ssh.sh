# Lets a scratch host log in to web1 and web2. $KEY is the key of all users and hosts.
printf '%s\n' "$WEB1 web1" "$WEB2 web2" >>/etc/hosts
mount -t tmpfs -o mode=700 tmpfs /root
mkdir /root/.ssh /dev/shm
install -m 600 /dev/stdin /root/.ssh/id_ed25519 <<<"$KEY"
ssh-keygen -y -f /root/.ssh/id_ed25519 >/etc/ssh/test_key.pub
echo "web1,web2 $(cat /etc/ssh/test_key.pub)" >/etc/ssh/ssh_known_hosts
echo 'KexAlgorithms curve25519-sha256' >/root/.ssh/config # the default needs far more CPU
