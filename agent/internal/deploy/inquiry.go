package deploy

import (
	"context"
	"time"

	"backhand/agent/internal/deploy/rollout"
	"backhand/gossip/node"
)

// InquiryTimeout limits the wait for objections to a drain. It allows for a lost beat and a hanging
// home page, and is below the timeout of a command from another host.
const InquiryTimeout = 8 * time.Second

// Inquire asks the members and fronts whether this host may be drained, or with asksAll
// every node. They count it as out until end is called.
func (d *Deployer) Inquire(asksAll bool) (q rollout.Inquiry, end func()) {
	setInquiry := func(active bool) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.inquiry, d.wantsDrain = rollout.Inquiry{}, active
		d.asksAll = asksAll && active
		for _, h := range d.deployments {
			h.SetInquiry(active, time.Now())
		}
		if d.checkWritable() == nil {
			d.commitStep()
		}
	}
	setInquiry(true)
	for began, canWait := time.Now(), true; canWait && !q.Complete; {
		time.Sleep(20 * time.Millisecond)
		d.mu.Lock()
		q, canWait = d.inquiry, time.Since(began) < InquiryTimeout && d.checkWritable() == nil
		q.Complete = q.Complete && !d.homePages.Pending
		d.mu.Unlock()
	}
	return q, func() { setInquiry(false) }
}

// WouldEmpty is [farmguard.Guard.WouldEmpty] with this agent's evidence.
func (d *Deployer) WouldEmpty(ctx context.Context, f *node.Farm, isRemoved func(*node.Member) bool) bool {
	return d.guard.WouldEmpty(ctx, f, isRemoved)
}
