package route

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"backhand/gossip/node"
	"backhand/proxy/internal/upstream/hop"
)

// maxSplitFarms is the maximum number of farms in a Split.
const maxSplitFarms = 16

// Split gives each of several farms a percentage of a route's clients.
type Split map[string]int

// Check validates the names, and that the percentages add up to 100.
func (s Split) Check() error {
	if len(s) > maxSplitFarms {
		return fmt.Errorf("there are %d farms: use at most %d", len(s), maxSplitFarms)
	}
	sum := 0
	for _, farm := range s.Farms() {
		switch percent := s[farm]; {
		case !hop.ValidFarm(farm) || strings.Contains(farm, "="):
			return fmt.Errorf("invalid farm name %q: want 1 to %d visible ASCII characters",
				farm, node.MaxFarm)
		case percent < 0 || percent > 100:
			return fmt.Errorf("the share of %s is %d: use a percentage from 0 to 100", farm, percent)
		}
		sum += s[farm]
	}
	if sum != 100 {
		return fmt.Errorf("the shares add up to %d: use percentages that add up to 100", sum)
	}
	return nil
}

// Farms returns the sorted names of the farms, including those with a share of 0.
func (s Split) Farms() []string { return slices.Sorted(maps.Keys(s)) }

// String formats the shares, such as "canary=5 web=95".
func (s Split) String() string {
	words := s.Farms()
	for i, farm := range words {
		words[i] += "=" + strconv.Itoa(s[farm])
	}
	return strings.Join(words, " ")
}

// Allows reports whether override can replace s, because it gives shares only to farms of s.
func (s Split) Allows(override Split) bool {
	sum := 0
	for farm := range s {
		sum += override[farm]
	}
	return sum == 100
}

// ParseSplit parses and validates the result of [route.Split.String], such as "canary=5 web=95". A
// percentage may end with a percent sign.
func ParseSplit(text string) (Split, error) {
	s := Split{}
	for word := range strings.FieldsSeq(text) {
		farm, number, _ := strings.Cut(word, "=")
		percent, err := strconv.Atoi(strings.TrimSuffix(number, "%"))
		if err != nil {
			return nil, fmt.Errorf("invalid share %q: want a farm and a whole percentage, "+
				"such as canary=5", word)
		}
		if _, isRepeated := s[farm]; isRepeated {
			return nil, fmt.Errorf("farm %q has two shares", farm)
		}
		s[farm] = percent
	}
	if err := s.Check(); err != nil {
		return nil, err
	}
	return s, nil
}
