package component

import (
	"cmp"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// FormatActor returns "user@host". The user name is only the host's claim, so it is truncated first
// to leave space for the authenticated host name.
func FormatActor(user, host string) string {
	return human.Truncate(human.Truncate(cmp.Or(user, "somebody"), node.MaxWhy/2)+"@"+host, node.MaxWhy)
}
