package setup

import (
	"fmt"
	"strings"
	"testing"
)

const dynamicUserUnit = "LoadState=loaded\nDynamicUser=yes\nUser=no-such-user\nUID=[not set]\nSupplementaryGroups=7 8\n"

func TestParseServiceUser(t *testing.T) {
	for properties, want := range map[string]string{
		"LoadState=not-found\nDynamicUser=no":            "<nil>",
		"LoadState=loaded\nDynamicUser=no\nUser=":        "<nil>",
		"LoadState=loaded\nUser=root":                    "<nil>",
		"LoadState=loaded\nUser=4321\nGroup=4322":        "&{4321 [4322] [] [] [] [] [] 4322}",
		dynamicUserUnit:                                  "&{65519 [65519 7 8] [] [] [] [] [] 7}",
		dynamicUserUnit + "UID=5\nGID=6\nPrivateTmp=yes": "&{5 [6 7 8] [/tmp/ /var/tmp/] [] [] [] [] 7}",

		dynamicUserUnit + "ProtectSystem=strict\nReadWritePaths=-/a \"/b c\"\nBindPaths=/d:/e:rbind": "&{65519 [65519 7 8] [] [] [/] [/a /b c] [/e] 7}",
	} {
		if got := fmt.Sprint(parseServiceUser(properties)); got != want {
			t.Errorf("%q: %s, want %s", properties, got, want)
		}
	}
}

func TestInaccessiblePathsAreHidden(t *testing.T) {
	s := parseServiceUser(dynamicUserUnit + "ProtectHome=read-only\nInaccessiblePaths=-/root -/run/user")
	for file, want := range map[string]string{"/home/shop/key": "", "/root/key": "/root/", "/run/user/1/a": "/run/user/"} {
		if got := s.HiddenDir(file); got != want {
			t.Errorf("%s is hidden by %q, want %q", file, got, want)
		}
	}
	if got := s.ConnectRemedy("/run/user/1/a"); !strings.Contains(got, "move the socket") {
		t.Errorf("the remedy is %q, but ProtectHome does not help", got)
	}
}

func FuzzParseServiceUser(f *testing.F) {
	f.Add(dynamicUserUnit)
	f.Fuzz(func(t *testing.T, properties string) {
		if s := parseServiceUser(properties); s != nil && (s.uid == 0 || len(s.groups) == 0) {
			t.Errorf("%+v is root or has no primary group", s)
		}
	})
}
