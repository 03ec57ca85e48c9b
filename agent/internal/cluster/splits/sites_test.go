package splits

import (
	"errors"
	"testing"

	"backhand/gossip/node"
	"backhand/proxy/route"
)

func TestSplitLeavesOtherSitesAlone(t *testing.T) {
	parse := func(text string) route.Split {
		s, _ := route.ParseSplit(text)
		return s
	}
	const shop, api, silent, reset = "blue=100 green=0", "api=100 green=0", "", ""
	for _, c := range []struct {
		peer, stored, shares string
		isRefused            bool
	}{
		{api, "api=100", "blue=100", true},
		{api, "api=100", reset, true},
		{api, "", "green=100", true},
		{api, "blue=100", "api=100", true},
		{silent, "api=100", "blue=100", true},
		{api, "", "blue=100", false},
		{api, "blue=100", reset, false},
		{silent, "green=100", "blue=100", false},
		{shop, "api=100", "blue=100", false},
		{shop + " red=0", "red=100", "blue=100", false},
	} {
		responses := []splitResponse{{node: &node.Node{ID: node.ID{1}}}, {node: &node.Node{ID: node.ID{2}}}}
		responses[0].Splits = map[string]route.Split{"/": parse(c.peer)}
		responses[1].Splits = map[string]route.Split{"/": parse(shop)}
		if c.peer == silent {
			responses[0].err = errors.New("silent")
		}
		err := checkOtherSites("/", parse(c.shares), parse(c.stored), node.ID{2}, responses)
		if (err != nil) != c.isRefused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
