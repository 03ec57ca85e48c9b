package sharedip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"
)

// Round is the time from one decision of a keeper to the next.
const Round = 100 * time.Millisecond

// Waits are counted in rounds: a keeper that stood still has asked nobody meanwhile, and must not take that for silence.
const (
	second        = int(time.Second / Round)
	questions     = 2 // unanswered, before the first in the queue takes an address
	questionsEach = 5 // more for each host before us, and after somebody has answered
	announcements = 3 // in a row, after a change
	announceEvery = 5 * second
	agentGone     = second // without news; the agent's upgrade takes less
)

// Settings are what the file says.
type Settings struct {
	Shared    []netip.Addr
	Interface string        // "": the one whose network has the address
	Spread    time.Duration // for which addresses may be held unevenly; 0: for ever
}

// Wire is the network of a host, for one goroutine.
type Wire interface {
	// Prepare finds the way for an address, or says why this host cannot hold it now. The other methods use the way last found.
	Prepare(a netip.Addr, device string) error
	// Hold gives the host the address for the next few seconds.
	Hold(a netip.Addr) error
	Drop(a netip.Addr) error
	// Ask asks the neighbours who has the address; Announce tells them that this host does.
	Ask(a netip.Addr) error
	Announce(a netip.Addr) error
	// Other returns the hardware address of another host that has spoken for the address since the last call, or "", and whether
	// that is lower than ours.
	Other(a netip.Addr) (who string, lower bool)
}

// Keeper takes and drops the shared addresses of one host.
type Keeper struct {
	Read  func() (Settings, error)                    // the file
	Agent func(context.Context, Report) (News, error) // of this host
	Wire  Wire
	Log   *slog.Logger

	settings  Settings
	addresses []*address
	news      News
	round     int
	missed    int // rounds without news
	uneven    int // rounds for which this host has held too many
}

// address is what a keeper knows of one.
type address struct {
	netip.Addr
	held     bool
	unable   error // why it cannot be held
	renewed  time.Time
	asked    int // questions in a row that nobody has answered
	announce int // how often it is still to be
	offered  int // the round in which it was last dropped for a readier host; 0: a peer has had it since

	// Who speaks for it on the wire without a claim, in which rounds first and last.
	stranger    string
	first, last int
}

// Run keeps addresses until the context ends, and then drops them.
func (k *Keeper) Run(ctx context.Context) error {
	if err := k.read(); err != nil {
		return err
	}
	k.Log.Info("running", "shared", k.settings.Shared)
	tick := time.NewTicker(Round)
	defer tick.Stop()
	for ctx.Err() == nil {
		k.step(ctx)
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	k.dropAll("shutting down")
	_, _ = k.post(context.WithoutCancel(ctx), Report{}) // else the peers notice the silence
	return nil
}

// read takes the file over.
func (k *Keeper) read() error {
	s, err := k.Read()
	if err != nil {
		return err
	}
	k.settings = s
	k.addresses = slices.DeleteFunc(k.addresses, func(a *address) bool {
		gone := !slices.Contains(s.Shared, a.Addr)
		if gone {
			k.drop(a, "removed from the configuration file")
		}
		return gone
	})
	for _, addr := range s.Shared {
		if !slices.ContainsFunc(k.addresses, func(a *address) bool { return a.Addr == addr }) {
			a := &address{Addr: addr}
			k.addresses = append(k.addresses, a)
			k.prepare(a)
		}
	}
	return nil
}

func (k *Keeper) step(ctx context.Context) {
	k.round++
	for _, a := range k.addresses {
		if a.held && time.Since(a.renewed) > lifetime {
			k.drop(a, "this process was paused, so another host may hold the address")
		}
		if k.round%second == 0 {
			k.prepare(a)
		}
		if a.held && time.Since(a.renewed) >= lifetime/4 {
			k.hold(a)
		}
	}
	if !k.hear(ctx) {
		return
	}
	places := k.news.places()
	for _, a := range k.addresses {
		place, free := places[a.Addr]
		switch lower := k.listen(a); {
		case a.held:
			k.defend(a, lower)
		case free && a.unable == nil:
			k.seek(a, place)
		default:
			a.asked, a.offered = 0, 0
		}
	}
	k.spread()
	if r := k.report(); !slices.Equal(r.Holds, k.news.Self.Holds) {
		_, _ = k.post(ctx, r) // at once; the next round says it again
	}
}

// hear gets the news, and reports whether there are any.
func (k *Keeper) hear(ctx context.Context) bool {
	news, err := k.post(ctx, k.report())
	if err != nil {
		if k.missed++; k.missed == agentGone {
			k.Log.Warn("releasing all shared addresses until the agent responds", "err", err)
			k.dropAll("the agent is not responding")
		}
		return false
	}
	if news.File != k.news.File {
		if err := k.read(); err != nil {
			k.Log.Error("cannot reload the configuration file; fix it and reload the agent", "err", err)
		}
	}
	// A peer that is new may come from the other side of a partition, where clients have learnt its hardware address.
	if !slices.EqualFunc(news.Peers, k.news.Peers, func(a, b Claim) bool { return a.ID == b.ID }) {
		for _, a := range k.addresses {
			a.announce = announcements
		}
	}
	if news.Self.Will != k.news.Self.Will {
		for _, a := range k.addresses {
			a.offered = 0
		}
	}
	k.news, k.missed = news, 0
	return true
}

func (k *Keeper) post(ctx context.Context, r Report) (News, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*Round) // so an agent that is slow has three times as long as one that is gone
	defer cancel()
	return k.Agent(ctx, r)
}

func (k *Keeper) report() Report {
	r := Report{Troubles: map[netip.Addr]string{}}
	for _, a := range k.addresses {
		switch {
		case a.unable != nil:
			r.Troubles[a.Addr] = a.unable.Error()
			continue
		case !slices.Contains(k.news.Shared, a.Addr):
			continue // the agent has not been reloaded yet
		case a.stranger != "":
			r.Troubles[a.Addr] = fmt.Sprintf("in use by %s, which is not a known node: "+
				"remove the address from that host or, if it is a load balancer, run 'backhand doctor'",
				a.stranger)
		}
		r.Able = append(r.Able, a.Addr)
		if a.held {
			r.Holds = append(r.Holds, a.Addr)
		}
	}
	return r
}

// listen notes who speaks for the address without a claim, and reports whether one has just now whose hardware address is lower.
func (k *Keeper) listen(a *address) bool {
	who, lower := k.Wire.Other(a.Addr)
	switch {
	case k.news.peerHolds(a.Addr), who == "" && k.round-a.last > 2*announceEvery:
		a.stranger = ""
	case who != "":
		if a.stranger == "" {
			a.first = k.round
		}
		a.stranger, a.last, a.asked = who, k.round, 0
		return lower
	}
	return false
}

// seek asks for an address that no peer claims, and takes it when nobody has answered for long enough.
func (k *Keeper) seek(a *address, place int) {
	if a.stranger != "" {
		if k.round-a.last < second/2 {
			return // everybody on the wire hears each question
		}
		place++
	}
	if a.asked < questions+place*questionsEach {
		a.asked++
		k.failed(a, k.Wire.Ask(a.Addr))
		return
	}
	if k.hold(a); a.held {
		k.Log.Info("acquired shared address", "address", a.Addr)
		a.stranger, a.announce = "", announcements
		k.announce(a)
	}
}

// defend keeps an address that is held, unless there is a reason not to.
func (k *Keeper) defend(a *address, lowerStranger bool) {
	switch {
	case k.news.outranked(a.Addr):
		k.drop(a, "another node also holds the address")
	case lowerStranger && k.round-a.first > 2*second: // time enough for its claim to arrive, if it has one
		k.drop(a, a.stranger+" also holds the address")
	case k.news.readier(a.Addr) && (a.offered == 0 || k.round-a.offered > 60*second): // not again and again to one that does not take it
		k.drop(a, "this agent is not ready and another one is")
		a.offered = k.round
	case k.news.peerHolds(a.Addr):
		a.announce = announcements // after it has gone, so that ours is the last word
	case a.announce > 0 || k.round%announceEvery == 0:
		k.announce(a)
	}
}

// spread drops one address when this host has held too many for long enough.
func (k *Keeper) spread() {
	i := slices.IndexFunc(k.addresses, func(a *address) bool { return a.held && k.news.uneven(a.Addr) })
	if i < 0 || k.settings.Spread == 0 {
		k.uneven = 0
	} else if k.uneven++; time.Duration(k.uneven)*Round >= k.settings.Spread {
		k.drop(k.addresses[i], "another node holds fewer addresses")
		k.uneven = 0
	}
}

func (k *Keeper) prepare(a *address) {
	if !k.failed(a, k.Wire.Prepare(a.Addr, k.settings.Interface)) {
		a.unable = nil
	}
}

func (k *Keeper) hold(a *address) {
	if !k.failed(a, k.Wire.Hold(a.Addr)) {
		a.held, a.renewed = true, time.Now()
	}
}

func (k *Keeper) announce(a *address) {
	if k.Wire.Announce(a.Addr) == nil { // a full queue is no reason to give it up; Prepare finds what is
		a.announce = max(a.announce-1, 0)
	}
}

// failed reports whether there is an error, and gives the address up until it is prepared again.
func (k *Keeper) failed(a *address, err error) bool {
	if err == nil {
		return false
	}
	if a.unable == nil || a.unable.Error() != err.Error() {
		k.Log.Warn("cannot hold the shared address; retrying", "address", a.Addr, "err", err)
	}
	a.unable = err
	k.drop(a, err.Error())
	return true
}

func (k *Keeper) drop(a *address, why string) {
	if a.asked = 0; !a.held {
		return
	}
	a.held = false
	k.Log.Info("released shared address", "address", a.Addr, "why", why)
	if err := k.Wire.Drop(a.Addr); err != nil {
		k.Log.Warn("cannot remove the shared address; it will expire in a few seconds",
			"address", a.Addr, "err", err)
	}
}

func (k *Keeper) dropAll(why string) {
	for _, a := range k.addresses {
		k.drop(a, why)
	}
}
