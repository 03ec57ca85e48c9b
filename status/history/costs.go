package history

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// MaxKinds limits [Costs]. Further kinds count as the zero Kind.
	MaxKinds = 256
	// maxStoredKinds is the number of common kinds that a stored record keeps apart.
	maxStoredKinds = 12
)

// Kind identifies the pages that an application treats alike. Without a Name, it stands for those of
// all other kinds.
type Kind struct {
	Farm string
	Site string // the host name, if it is known
	Name string // such as "/product/*" or "POST /?route="
}

// Cost holds what the pages of one kind have cost the servers.
type Cost struct {
	Pages, Millis float64
	// IsCommon says that many clients have requested the kind. Others may be private, so they are
	// never stored.
	IsCommon bool

	// SlowHost was clearly slower than the others while SlowPages of the pages were served.
	SlowHost    string
	SlowPages   float64
	SlowFactors float64 // the sum over those of how many times slower it was
}

// SetSlowHost records that a host was slower during all of c.
func (c *Cost) SetSlowHost(name string, factor float64) {
	c.SlowHost, c.SlowPages, c.SlowFactors = name, c.Pages, factor*c.Pages
}

// Add adds o to c. Of two slow hosts, it keeps the one with more pages.
func (c *Cost) Add(o Cost) {
	c.Pages, c.Millis, c.IsCommon = c.Pages+o.Pages, c.Millis+o.Millis, c.IsCommon || o.IsCommon
	switch {
	case o.SlowHost == c.SlowHost:
		c.SlowPages, c.SlowFactors = c.SlowPages+o.SlowPages, c.SlowFactors+o.SlowFactors
	case o.SlowPages > c.SlowPages:
		c.SlowHost, c.SlowPages, c.SlowFactors = o.SlowHost, o.SlowPages, o.SlowFactors
	}
}

func (c *Cost) texts(k *Kind) []*string { return []*string{&k.Farm, &k.Site, &k.Name, &c.SlowHost} }

func (c *Cost) numbers() []*float64 {
	return []*float64{&c.Pages, &c.Millis, &c.SlowPages, &c.SlowFactors}
}

// Costs holds a [Cost] for each kind. The zero value is ready to use.
type Costs map[Kind]Cost

// Add adds a cost to a kind.
func (all *Costs) Add(kind Kind, c Cost) {
	sum, ok := find((*map[Kind]Cost)(all), kind, MaxKinds)
	if !ok {
		kind, sum, c = Kind{}, (*all)[Kind{}], c.asOthers()
	}
	sum.Add(c)
	(*all)[kind] = sum
}

// AddAll adds each of the other costs.
func (all *Costs) AddAll(other Costs) {
	for kind, c := range other {
		all.Add(kind, c)
	}
}

func (c Cost) asOthers() Cost { return Cost{Pages: c.Pages, Millis: c.Millis, IsCommon: true} }

// Sorted returns the kinds, the costliest first.
func (all Costs) Sorted() []Kind {
	return slices.SortedFunc(maps.Keys(all), func(a, b Kind) int {
		return cmp.Or(cmp.Compare(all[b].Millis, all[a].Millis), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Site, b.Site), cmp.Compare(a.Farm, b.Farm))
	})
}

// Total returns the sum of all kinds.
func (all Costs) Total() (sum Cost) {
	for _, c := range all {
		sum.Add(c.asOthers())
	}
	return sum
}

// Leading returns the n costliest kinds, and the others of each farm. Unless withRare is set, those
// include all that are not common.
func (all Costs) Leading(n int, withRare bool) (leading Costs) {
	for _, kind := range all.Sorted() {
		if c := all[kind]; kind.Name != "" && n > 0 && (c.IsCommon || withRare) {
			leading.Add(kind, c)
			n--
		} else {
			leading.Add(Kind{Farm: kind.Farm}, c.asOthers())
		}
	}
	return leading
}
