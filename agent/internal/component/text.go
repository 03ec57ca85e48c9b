package component

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"backhand/gossip/node"
	"backhand/status"
)

const maxListedItems = 8 // per log line or finding

// JoinTruncated sorts all, joins the first maxListedItems, and appends the number of others.
func JoinTruncated(all []string) string {
	slices.SortFunc(all, status.CompareNatural)
	text := strings.Join(all[:min(len(all), maxListedItems)], "; ")
	if more := len(all) - maxListedItems; more > 0 {
		text += fmt.Sprintf("; and %d more", more)
	}
	return text
}

// FormatActor returns "user@host". The user name is only the host's claim, so it is truncated first
// to leave space for the authenticated host name.
func FormatActor(user, host string) string {
	return TruncatePrintable(TruncatePrintable(cmp.Or(user, "somebody"), node.MaxWhy/2)+"@"+host, node.MaxWhy)
}

// TruncatePrintable replaces control characters, and returns at most limit bytes of valid UTF-8.
func TruncatePrintable(text string, limit int) string {
	text = node.Printable(text)
	return strings.ToValidUTF8(text[:min(len(text), limit)], "")
}
