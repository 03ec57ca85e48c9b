package proxy

import (
	"bytes"
	"cmp"
	"hash/crc32"
	"slices"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/failure"
	"backhand/proxy/internal/hang"
)

// recordUsualWait adds a response to the history with which recordDeparture compares.
func (x *exchange) recordUsualWait(c *requestClass, wait time.Duration) {
	if c.hang.RecordResponse(); wait >= hang.MinWait {
		c.hang.RecordSlowResponse(x.uptime(), wait)
	}
}

// recordDeparture sets Outcome.Abandoned if the client of a failed request left because of a hang.
func (x *exchange) recordDeparture() {
	hasLeft := x.reason == failure.ClientGone || x.reason == failure.GRPCDeadline
	// An upload's duration depends on its client.
	if !hasLeft || x.hop != nil || x.outcome.Farm == "" || !x.body.inMemory() {
		return
	}
	accept, since := x.req.Value(h1.Accept), x.outcome.Start
	// Some libraries also ask for text/html first, but not for XHTML.
	isPage := bytes.HasPrefix(accept, []byte("text/html,application/xhtml+xml")) || string(accept) == "text/html"
	if x.outcome.Wait > 0 && x.status != 0 {
		// A page may hang after its first part. Other responses that pause are probably streams.
		if !isPage || !x.timeouts.clientGone.Load() {
			return
		}
		since = x.timeouts.phaseStart
	}
	wait := x.now.Sub(since)
	if wait < hang.MinWait || bytes.HasPrefix(accept, eventStream) {
		return
	}
	class := x.class()
	d := hang.Departure{
		Farm: x.outcome.Farm, Wait: wait, IsPage: isPage,
		Client:     hang.Client{Addr: x.outcome.Client, UserAgent: crc32.ChecksumIEEE(x.req.Value(h1.UserAgent))},
		ClassUsual: cmp.Or(time.Duration(class.meanDuration.Load())*meanUnit, class.worstWait()),
	}
	if x.route != nil {
		members := x.site.farmOf(x.h.cfg.Snapshot(), d.Farm).Members
		d.FarmStalled = !slices.ContainsFunc(members, func(m *node.Member) bool { return m.Live.InTimeSince(since) })
		d.RouteUsual = time.Duration(x.route.latency.Median.Load())
	}
	x.outcome.Abandoned = x.h.hangs.Record(x.uptime(), &class.hang, d)
}
