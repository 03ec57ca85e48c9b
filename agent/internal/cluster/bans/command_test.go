package bans

import (
	"testing"
	"testing/synctest"

	"backhand/agent/control"
)

func TestUnbanWithReasonChoosesTheMatchingIPv6Ban(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startList(t, openStateDir(t))
		b.execute(control.BanCommand{Address: "2001:db8::1", Forever: true, Reason: "fail2ban"})
		b.execute(control.BanCommand{Address: "2001:db8::1/128", Forever: true, Reason: "spam"})
		b.execute(control.BanCommand{Address: "2001:db8::1", Unban: true, Reason: "fail2ban"})
		b.checkBanned("2001:db8::2", false)
		b.checkBanned("2001:db8::1", true)
		b.execute(control.BanCommand{Address: "2001:db8::1", Unban: true, Reason: "spam"})
		b.checkBanned("2001:db8::1", false)
	})
}
