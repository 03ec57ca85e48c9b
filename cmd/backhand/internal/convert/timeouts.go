package convert

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"time"

	"backhand/gossip/text/human"
	"backhand/proxy"
)

const (
	day       = 24 * time.Hour
	unlimited = time.Duration(math.MaxInt64)
)

// timeoutRanges has the valid values of settings, and the defaults of those in [proxy].
var timeoutRanges = map[string]struct{ low, high, standard time.Duration }{
	"connect":       {10 * time.Millisecond, time.Minute, proxy.DefaultConnect},
	"response_head": {100 * time.Millisecond, day, proxy.DefaultResponseHead},
	"response_idle": {100 * time.Millisecond, day, proxy.DefaultResponseIdle},
	"tunnel_idle":   {time.Second, 7 * day, proxy.DefaultTunnelIdle},
	"client_head":   {100 * time.Millisecond, time.Hour, proxy.DefaultClientHead},
	"client_idle":   {100 * time.Millisecond, day, proxy.DefaultClientIdle},
	"idle":          {time.Second, day, proxy.DefaultKeepAlive},
	"queue":         {low: time.Millisecond, high: 10 * time.Minute},
	"check_timeout": {low: time.Second, high: time.Minute},
}

// parseDuration returns -1 for invalid text. A bare number is multiplied by unit.
func parseDuration(text string, unit time.Duration) time.Duration {
	if n, err := strconv.ParseUint(text, 10, 31); err == nil {
		return time.Duration(n) * unit
	}
	if t, err := human.ParseDuration(text); err == nil {
		return t
	}
	return -1
}

// haproxyTimeout returns the value of a timeout directive, which may be nil.
func haproxyTimeout(d *directive) time.Duration {
	if t := parseDuration(d.arg(1), time.Millisecond); d != nil && t != 0 {
		return t
	}
	return unlimited
}

// setTimeout sets key to the valid value that is nearest to limit. Of several values, it keeps the
// longest, so that no request fails that the source would have served.
func (t *table) setTimeout(key string, limit time.Duration, d *directive) {
	if limit < 0 {
		d.addNote(NotConverted, "the duration is not valid")
		return
	}
	nearest := min(max(limit, timeoutRanges[key].low), timeoutRanges[key].high)
	value := tomlString(fmt.Sprint(nearest.Seconds(), "s"))
	if nearest != limit && limit != unlimited {
		d.addNote(Approximated, "the nearest valid value of "+key+" is "+value)
	}
	if e := t.find(key); e != nil && e.value != value {
		reason := key + " can have only one value, so the longest applies"
		if old, _ := strconv.Unquote(e.value); parseDuration(old, 0) > nearest {
			d.addNote(Approximated, reason)
			return
		}
		for _, shorter := range e.sources {
			shorter.addNote(Approximated, reason)
		}
		e.value, e.sources = value, nil
	}
	t.set(key, value, d)
}

// raiseTimeouts applies a timeout that d only implies to the settings in [proxy] whose default is
// shorter.
func (c *converter) raiseTimeouts(d *directive, limit time.Duration, keys ...string) {
	for _, key := range keys {
		if d != nil && limit > timeoutRanges[key].standard {
			c.getOrAddTable("[proxy]").setTimeout(key, limit, d)
		}
	}
}

// convertTimeouts converts the timeouts of a frontend or backend that apply to all sites.
func (h haproxyConverter) convertTimeouts(s scope) {
	find := func(name string) *directive { return s.findEffective("timeout/" + name) }
	for _, t := range []struct {
		key, ignoredIn string
		own, fallback  *directive
	}{
		{"connect", "frontend", find("connect"), nil},
		{"client_idle", "backend", find("client"), nil},
		{"client_head", "backend", find("http-request"), find("client")},
		{"idle", "backend", find("http-keep-alive"), cmp.Or(find("http-request"), find("client"))},
		{"tunnel_idle", "frontend", find("tunnel"), find("server")},
		{"response_idle", "frontend", nil, find("server")},
	} {
		switch {
		case s[len(s)-1].name == t.ignoredIn:
		case t.own != nil:
			h.getOrAddTable("[proxy]").setTimeout(t.key, haproxyTimeout(t.own), t.own)
		default:
			h.raiseTimeouts(t.fallback, haproxyTimeout(t.fallback), t.key)
		}
	}
}
