package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestRoutesShareCombinedNetworkLists(t *testing.T) {
	text := ""
	lists := []string{"'::1', '/a', '/b'", "'::1', '/a', '/b'", "'::2', '/a', '/b'", "'::1', '/b'"}
	for i, list := range lists {
		text += fmt.Sprintf("path = '/%d', farm = 'web', deny = [%s] | ", i, list)
	}
	c, err := parseWithRoutes(t, strings.TrimSuffix(text, " | "), "", map[string]string{"/a": "192.0.2.1", "/b": "192.0.2.2"})
	if err != nil {
		t.Fatal(err)
	}
	if &c.Route[0].Deny[0] != &c.Route[1].Deny[0] {
		t.Error("two routes with the same entries have separate lists")
	}
	const want = "[::1/128 192.0.2.1/32 192.0.2.2/32] [::2/128 192.0.2.1/32 192.0.2.2/32] [::1/128 192.0.2.2/32]"
	if got := fmt.Sprint(c.Route[1].Deny, c.Route[2].Deny, c.Route[3].Deny); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
