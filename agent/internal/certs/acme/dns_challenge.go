package acme

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"backhand/agent/internal/failover/dnszone"
	"backhand/gossip/finding"
)

const (
	shutdownRemovalTimeout = 5 * time.Second
	minRemovalBackoff      = time.Minute
	maxRemovalBackoff      = time.Hour
	maxTXTAge              = 7 * 24 * time.Hour // after which the removal is given up
	// After maxPropagation, a record that no name server has is assumed not to exist.
	maxPropagation = time.Hour
	maxTXTFindings = 5
)

// txtRecord is a challenge record that may exist. It is saved before it is added, so that it is
// removed even after a crash. A leftover record is harmful: it stops a wildcard address record from
// matching the names above it.
type txtRecord struct {
	dnszone.Record
	For   string    `json:"for"` // the ordered name
	Added time.Time `json:"added"`

	solver *dnszone.Solver // that added it, in case a reload removes the provider
	next   time.Time       // of the next attempt to remove it
	err    error           // from the last one, unless the record is absent
}

// dnsChallenge publishes the records for one attempt to order a name.
type dnsChallenge struct {
	m       *Manager
	solver  *dnszone.Solver
	name    string
	records []*txtRecord

	published dnszone.Record // set by publish
	ttl       time.Duration  // of published
}

// track notes that r has to be removed.
func (d *dnsChallenge) track(r dnszone.Record) error {
	m, t := d.m, &txtRecord{Record: r, For: d.name, Added: time.Now(), solver: d.solver}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.handedOver {
		return context.Canceled // the new process would not know the record
	}
	m.txtRecords = append(slices.DeleteFunc(m.txtRecords, func(o *txtRecord) bool { return o.Record == r }), t)
	d.records = append(d.records, t)
	m.saveTXTRecords()
	return nil
}

// publish adds a record and waits until the CA can see it. Unless the CA has already started the
// validation, it returns errTXTCached instead of waiting for the CA's resolver.
func (d *dnsChallenge) publish(ctx context.Context, value string, started bool) error {
	r, err := d.solver.Locate(ctx, d.name, value)
	if err == nil && !started {
		err = d.m.checkCache(d.name, r)
	}
	if err == nil {
		err = d.track(r)
	}
	if err == nil {
		err = d.solver.Add(ctx, r)
	}
	if err == nil {
		d.ttl, err = d.solver.Wait(ctx, r)
	}
	// A peer may have used the name meanwhile. Nodes announce a validation before they start it, so
	// any that is unknown at this point will put r into the cache as well.
	if err == nil && !started {
		err = d.m.checkCache(d.name, r)
	}
	if err != nil {
		return err
	}
	d.published = r
	d.m.markCached(d.name, r, d.ttl+lookupMargin)
	d.m.syncAll()
	return nil
}

// endValidation counts the TTL of the published record from now.
func (d *dnsChallenge) endValidation(ctx context.Context) {
	margin := cacheMargin
	if ctx.Err() != nil {
		margin = lookupMargin // the CA has not finished
	}
	d.m.markCached(d.name, d.published, d.solver.ConfirmTTL(ctx, d.published, d.ttl)+margin)
}

// cleanUp removes the tracked records. If ctx is done, it still makes a brief attempt.
func (d *dnsChallenge) cleanUp(ctx context.Context) {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), shutdownRemovalTimeout)
		defer cancel()
	}
	for _, t := range d.records {
		d.m.removeTXT(ctx, t)
	}
	d.records = nil
}

// removeLeftoverTXT retries the removal of one record. It must not run concurrently with an order,
// which may use the same record.
func (m *Manager) removeLeftoverTXT(ctx context.Context) {
	m.mu.Lock()
	var due *txtRecord
	now := time.Now()
	for _, t := range m.txtRecords {
		r := m.records[t.For]
		continuedByPeer := r != nil && r.attempts.hasOrder() && r.attempts.By != m.cfg.Self.String() &&
			now.Before(r.attempts.Next)
		if !continuedByPeer && !now.Before(t.next) {
			due = t
			break
		}
	}
	m.mu.Unlock()
	if due != nil && ctx.Err() == nil {
		m.removeTXT(ctx, due)
	}
}

// removeTXT removes a record from DNS, or schedules another attempt.
func (m *Manager) removeTXT(ctx context.Context, t *txtRecord) {
	m.mu.Lock()
	solver, handedOver := cmp.Or(m.settings.Load().Solver, t.solver), m.handedOver
	m.mu.Unlock()
	if handedOver {
		return // the new process continues the order with this record
	}
	var err error
	absent := false
	if solver == nil {
		err = fmt.Errorf("cannot remove the TXT record %s without acme.dns.provider", t.Name)
	} else {
		err = solver.Remove(ctx, t.Record)
		if err != nil {
			absent = solver.IsAbsent(ctx, t.Record) // never added, or removed by hand
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	age := time.Since(t.Added)
	t.next, t.err = time.Now().Add(min(max(age/4, minRemovalBackoff), maxRemovalBackoff)), nil
	if err != nil && !absent {
		t.err = err
		m.cfg.Log.Warn("cannot remove a challenge record from DNS", "record", t.Name, "value", t.Value, "err", err)
	}
	if err == nil || (absent && age > maxPropagation) || age > maxTXTAge {
		m.txtRecords = slices.DeleteFunc(m.txtRecords, func(o *txtRecord) bool { return o == t })
		m.saveTXTRecords()
	}
}

// scheduleTXTRemoval makes all leftover records due, after loading those of the previous process.
// m.mu must be held.
func (m *Manager) scheduleTXTRemoval(s *activeSettings) {
	var at time.Time
	if !m.configured {
		if text, err := m.read(txtFile); err == nil {
			m.txtRecords = parseTXTRecords(text)
		}
		if s.sharingEnabled() {
			at = time.Now().Add(s.DiscoveryDelay) // a peer may be continuing the order
		}
	}
	for _, t := range m.txtRecords {
		t.next = at
	}
}

func parseTXTRecords(text []byte) (records []*txtRecord) {
	if json.Unmarshal(text, &records) != nil {
		return nil
	}
	return slices.DeleteFunc(records, func(t *txtRecord) bool { return t == nil || t.Name == "" || t.Zone == "" || t.Value == "" })
}

// queueTXTRecords adds the list of records to m.unsaved. m.mu must be held.
func (m *Manager) queueTXTRecords() {
	m.unsaved[txtFile], _ = json.Marshal(m.txtRecords) // has only strings and valid times
}

func (m *Manager) saveTXTRecords() {
	m.queueTXTRecords()
	m.write(txtFile)
}

// dnsFindings reports leftover records, and names that no front can order. m.mu must be
// held.
func (m *Manager) dnsFindings(s *activeSettings) (problems []finding.Finding) {
	for _, t := range m.txtRecords {
		if t.err != nil && len(problems) < maxTXTFindings {
			remedy := fmt.Sprintf("correct [acme.dns], or delete the value %s by hand, then reload", t.Value)
			problems = append(problems, finding.New(finding.Certificate, t.err.Error(), remedy, time.Time{}))
		}
	}
	for _, name := range s.Names {
		r := m.records[name]
		if s.canOrder(name) || r.dueSince.IsZero() || time.Since(r.dueSince) < s.DiscoveryDelay || m.hasOrderingPeer(name) {
			continue
		}
		problem := "a certificate for " + name + " is due, but no front with DNS credentials shares it with this one"
		const remedy = "set acme.dns.provider here, or on a front with the same acme.secret and enforced keys"
		return append(problems, finding.New(finding.Certificate, problem, remedy, time.Time{}))
	}
	return problems
}

func (m *Manager) hasOrderingPeer(name string) bool {
	for _, f := range m.peers {
		if f.wantedNames[name] {
			return true
		}
	}
	return false
}
