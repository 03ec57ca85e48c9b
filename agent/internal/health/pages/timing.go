package pages

import (
	"backhand/gossip/node"
	"backhand/gossip/pagekey"
	"backhand/proxy"
)

// speed is what the time of a successful page shows.
type speed uint8

const (
	untimed    speed = iota // a stream, an upload, a copy or a monitor's request
	uncompared              // its usual time is unknown or long
	timely
	slow
	numSpeeds
)

// timing is the result of comparing one page with its usual time.
type timing struct {
	speed        speed
	level, usual node.Level
	isQuick      bool // see node.PageSource
}

// timePage compares a successful page with its usual time, or else with that of its siblings. It
// learns nothing while the farm is slow.
func (c *Component) timePage(f *farm, page, client key, o *proxy.Outcome) timing {
	if o.ServerTime == 0 || o.Copy != "" {
		return timing{}
	}
	u, isKnown := c.usual.get(page)
	isRepeated := isKnown && u.client == uint8(client)
	if isRepeated && u.level <= maxQuickLevel {
		return timing{}
	}
	t, now := timing{speed: uncompared, level: node.LevelOf(o.ServerTime), usual: u.level}, uint32(o.Start.Unix())
	learns, entry := !f.isSlow.Load(), page
	if !isKnown {
		entry = key(pagekey.Parent(o.Farm, o.Method, o.Host, o.Target).OnSite)
		u, isKnown = c.usual.get(entry)
		t.usual = u.level
		if learns {
			c.usual.add(page, t.level, uint8(client), now)
		}
		if learns && !isKnown {
			c.usual.add(entry, t.level, uint8(client), now)
		}
	}
	if !isKnown {
		return t
	}
	if u.level < maxUsualLevel {
		t.speed, t.isQuick = timely, u.level <= maxQuickLevel || t.level+cacheHitLevels < u.level
		if u.isSlow(o.ServerTime) {
			t.speed = slow
		}
	}
	isDue := learns && u.isDue(now)
	if isDue {
		u.learn(t.level, now)
		f.hasLearned.Store(true)
	}
	if isDue || (!isRepeated && u.level <= maxQuickLevel) {
		u.client = uint8(client)
		c.usual.set(entry, u)
	}
	return t
}
