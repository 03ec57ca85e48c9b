//go:build long

package e2e

import (
	"fmt"
	"testing"
)

// withoutSudo begins a script from the manual, which runs as root. The commands that the manual gives
// without sudo run as the operator of addOperator, if there is one.
const withoutSudo = `cd /root; sudo() { command "$@"; }
	backhand() {
		case "$*" in
		apply* | rollback* | "deploy --all"*) (cd /; runuser -u ops -- backhand "$@") ;;
		*) command backhand "$@" ;;
		esac
	}; `

// addOperator gives hosts with systemd the user ops, who can log in to each with a key and use sudo.
// Their names do not resolve.
func addOperator(t *testing.T, hosts ...*scratchHost) {
	key := shellIn(t, t.TempDir(), "ssh-keygen -q -t ed25519 -N '' -f key; cat key")
	for _, h := range hosts {
		h.run(fmt.Sprintf(`useradd --create-home --password '*' ops
			echo 'ops ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ops
			install -d -o ops -m 700 ~ops/.ssh
			for key in ~ops/.ssh/id_ed25519 /etc/ssh/host_key; do install -m 600 /dev/stdin $key <<<'%s'; done
			ssh-keygen -y -f /etc/ssh/host_key >~ops/.ssh/authorized_keys
			echo "* $(cat ~ops/.ssh/authorized_keys)" >~ops/.ssh/known_hosts
			echo 'KexAlgorithms curve25519-sha256' >~ops/.ssh/config # the default needs far more CPU
			chown -R ops ~ops/.ssh
			mkdir -p /run/sshd
			systemd-run -u sshd -p KillMode=process /usr/sbin/sshd -D -f /dev/null -h /etc/ssh/host_key`, key))
	}
}
