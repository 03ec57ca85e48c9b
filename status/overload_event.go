package status

import (
	"fmt"
	"time"

	"backhand/gossip/text/human"
)

// eventStateOverload is the State of an event in which more requests than before waited in a queue.
const eventStateOverload = "overload"

// queueSpell is the latest period in which a farm's members have had a queue. The queue keeps most
// pages quick, so an overload may never become a slow spell.
type queueSpell struct {
	period
	usualRate, highestRate float64 // the former is from before it
	hasUsual               bool
	event                  *Event // nil unless requests have risen
}

func describeRise(from, to float64) string {
	return fmt.Sprintf("from %s/s to %s/s", FormatRate(from), FormatRate(to))
}

// recordQueue keeps an event open while a rise in requests causes a queue.
func (p *farmHistory) recordQueue(cs *clusterStatus, f *farmStatus) {
	q, events := &p.queue, &cs.history.events
	if !q.isOpen(cs.now) {
		q.end(events)
	}
	if !f.isOverloaded() {
		return
	}
	if !q.isOpen(cs.now) {
		before := cs.now
		if p.busy.isOpen(cs.now) { // a queue can take minutes to form
			before = p.busy.since
		}
		usual, hasUsual := cs.findUsual(f, before)
		*q = queueSpell{usualRate: float64(usual.requests), hasUsual: hasUsual}
	}
	q.extend(cs.now)
	if q.until.Sub(q.since) < minLeadTime {
		return
	}
	const minChange = 1.2
	rate := f.arrivalRate()
	if !q.hasUsual || rate <= riseFactor*q.usualRate+rateNoise || rate < minChange*q.highestRate {
		return
	}
	q.highestRate = rate
	why := "requests to " + f.label() + " rose " + describeRise(q.usualRate, rate) + ", and some waited in a queue"
	if q.event == nil {
		q.event = events.begin(Event{At: q.since, Farm: human.Printable(f.name), State: eventStateOverload, Why: why, Diagnosis: diagnosisOverload}, cs.now)
		return
	}
	events.explain(q.event, why, diagnosis{code: diagnosisOverload}, nil)
}

// end ends the event, if there is one.
func (q *queueSpell) end(events *eventLog) {
	if q.event != nil {
		events.setEnd(q.event, q.until)
	}
	q.event = nil
}

// explains reports whether the overload covers the start of a slow spell.
func (q *queueSpell) explains(since time.Time) bool {
	return q.highestRate > 0 && since.Sub(q.until) <= errorGap && q.since.Sub(since) <= errorGap
}
