package node

import (
	"math"
	"sync/atomic"
)

// A redirect or a 4xx usually says more about the request than about the member, and a scanner's
// requests follow each other to the least busy member. So a member that rejects far more requests
// than its farm is only a suspect, and the next requests go to the others. It is demoted if they
// succeed there, while it keeps rejecting its probe requests.

// rejectionEvidence shows whether rejections stay with a suspect or move on with the requests.
// Concurrent updates may be lost, which does no harm.
type rejectionEvidence struct {
	evidence   atomic.Uint64 // a log likelihood ratio, as float64 bits
	sent, bad  atomic.Uint32 // the farm's counts at the member's previous rejection
	redirected atomic.Bool   // it has returned a redirect or a 401 since its last success
}

// confirmedEvidence is reached by two rejected probe requests, if nearly all others succeed.
const confirmedEvidence = 5.5

func (t *rejectionEvidence) addEvidence(amount float64) {
	evidence := math.Float64frombits(t.evidence.Load()) + amount
	t.evidence.Store(math.Float64bits(min(max(evidence, 0), confirmedEvidence)))
}

func (t *rejectionEvidence) isConfirmed() bool {
	return math.Float64frombits(t.evidence.Load()) >= confirmedEvidence
}

func (t *rejectionEvidence) addSuccess() {
	if t.evidence.Load() != 0 || t.redirected.Load() {
		t.addEvidence(-math.Ln2)
		t.redirected.Store(false)
	}
}

// addRejection weighs a rejection against the farm's results since the previous one, as outlierTest
// does against the median. sent and bad are the farm's counts, including this request.
func (t *rejectionEvidence) addRejection(status int, sent, bad uint32, isSuspect bool) {
	sent, bad = sent-t.sent.Swap(sent), bad-t.bad.Swap(bad)
	if status/100 == 3 || status == 401 {
		t.redirected.Store(true)
	}
	if isSuspect && bad < sent {
		share := max(float64(bad)/float64(sent), minBaselineShare)
		t.addEvidence(math.Log((1 + share) / 2 / share))
	}
}

// isOutvoted reports whether enough members succeed to call the suspects wrong. That takes a
// majority for a redirect, because the healthy member may ask for a login while a broken one serves
// a default page.
func (t *rejectionEvidence) isOutvoted(succeeding, suspects int) bool {
	return succeeding > suspects || (succeeding == suspects && !t.redirected.Load())
}
