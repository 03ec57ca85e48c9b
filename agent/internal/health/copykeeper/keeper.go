// Package copykeeper has the proxy renew its copies of pages, and carries them from one process to
// the next.
package copykeeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"backhand/agent/config"
	"backhand/agent/internal/process/component"
	"backhand/agent/internal/process/statedir"
	"backhand/agent/internal/process/upgrade"
	"backhand/gossip/pace"
	"backhand/proxy"
	"backhand/proxy/route"
	"backhand/status"
)

// maxStartWait is how long the start waits for the saved copies. The rest arrives later.
const maxStartWait = time.Second

// Keeper is the component. Its exported fields must be set.
type Keeper struct {
	component.Base
	Dir     *statedir.Dir
	Log     *slog.Logger
	Handler func() *proxy.Proxy

	handedMark string // from the old process of an upgrade
	restored   chan struct{}
	settings   atomic.Pointer[settings]

	mu        sync.Mutex // held during a renewal
	isPaused  bool
	isLeaving bool
}

type settings struct {
	keepsCopies bool
	sitemaps    []route.Sitemap
}

// Prepare implements [component.Component].
func (k *Keeper) Prepare(old, cfg *config.Config) (component.Change, error) {
	s := &settings{keepsCopies: slices.ContainsFunc(cfg.Route, func(r config.Route) bool { return r.KeepCopies > 0 }), sitemaps: cfg.Sitemaps}
	return component.Change{Commit: func(g *component.Group) {
		k.settings.Store(s)
		if old != nil {
			return
		}
		k.restored = make(chan struct{})
		g.Go(func(context.Context) {
			defer close(k.restored)
			k.restore(cmp.Or(k.handedMark, markOfBoot(k.Dir.LastBootNumber())))
		})
		select {
		case <-k.restored:
		case <-time.After(maxStartWait):
		}
	}}, nil
}

// A file has a mark that only the very next process knows. An older release leaves the file alone,
// and the pages may be withdrawn while it runs.
func markOfBoot(number uint64) string { return strconv.FormatUint(number, 10) }

// Run implements [component.Component]. It saves the copies after the last request.
func (k *Keeper) Run(ctx context.Context) {
	<-k.restored
	for wasOn := false; pace.Tick(ctx, time.Second); {
		s := k.settings.Load()
		k.mu.Lock()
		if !k.isPaused && (s.keepsCopies || wasOn) {
			k.Handler().RenewCopies(s.sitemaps)
			wasOn = s.keepsCopies
		}
		k.mu.Unlock()
	}
	if k.isLeaving {
		k.save(markOfBoot(k.Dir.BootNumber()))
	}
}

func (k *Keeper) setPaused(isPaused bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isPaused = isPaused
}

// Leave implements [component.Component].
func (k *Keeper) Leave(context.Context) time.Duration {
	k.setPaused(true)
	k.isLeaving = true
	return 0
}

// HandOver implements [component.Component].
func (k *Keeper) HandOver(e *upgrade.Handover) (resume func()) {
	k.setPaused(true)
	mark := rand.Text()
	k.save(mark)
	e.Put("copies", mark)
	return func() {
		k.discardFile()
		k.setPaused(false)
	}
}

// TakeOver implements [component.Component].
func (k *Keeper) TakeOver(e *upgrade.Handover) { e.Get("copies", &k.handedMark) }

// AddStatus implements [component.Component]. The sites must have been added.
func (k *Keeper) AddStatus(info *status.Info, _ time.Time) {
	if s := k.settings.Load(); s == nil || !s.keepsCopies {
		return
	}
	info.Copies = new(status.Copies(k.Handler().Copies()))
	for i, s := range info.Sites {
		if n := k.Handler().CopiesOf(s.Farm, s.Name); n > 0 {
			info.Sites[i].Copies = &n
		}
	}
}
