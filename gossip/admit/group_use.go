package admit

// groupUse counts the pages of any number of groups, by their hashes, in fixed memory. A group that
// shares its counter with a crawler would go last for as long as the crawl lasts. So each group has
// a counter in two rows, chosen by different bits of its hash, and the lower one counts.
type groupUse [2][groupCounters]float32

const groupCounters = 1024

// counters returns the two counters of a group.
func (u *groupUse) counters(hash uint32) (a, b *float32) {
	return &u[0][hash%groupCounters], &u[1][hash/groupCounters%groupCounters]
}

// add charges a group for so many pages. A negative number corrects an earlier charge.
func (u *groupUse) add(hash uint32, pages float32) {
	a, b := u.counters(hash)
	*a, *b = max(*a+pages, 0), max(*b+pages, 0)
}

// of returns the pages of a group.
func (u *groupUse) of(hash uint32) float32 {
	a, b := u.counters(hash)
	return min(*a, *b)
}

func (u *groupUse) halve() {
	for i := range groupCounters {
		u[0][i] /= 2
		u[1][i] /= 2
	}
}
