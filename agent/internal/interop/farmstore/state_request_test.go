package farmstore

import (
	"fmt"
	"testing"
	"time"
)

func TestStateRequestIsAnsweredAtOnce(t *testing.T) {
	const n = 200
	old, fresh := newStore(t, 1, manyPhysicals(n)), newStore(t, 2, manyPhysicals(n))
	for i := range n {
		old.mustUpdate(t, start, parseUpdate(fmt.Sprintf("physical app%04d off", i)))
	}
	now := exchangeNotes(t, start, time.Second, old)
	isSignaled(old.Changed())
	receiveAll(t, fresh, fresh.StateRequest(), now, []*Store{old})
	if !isSignaled(old.Changed()) {
		t.Error("the request did not wake the sender")
	}
	now = exchangeNotes(t, now, 100*time.Millisecond, old, fresh)
	for i := range n {
		if name := fmt.Sprintf("app%04d", i); !fresh.snapshotServer("reports", name, now).Standing.Off {
			t.Fatalf("the new agent does not know that %s is off", name)
		}
	}
	receiveAll(t, fresh, fresh.StateRequest(), now, []*Store{old})
	if len(old.stateQueue) > 0 {
		t.Error("an agent that has all states gets them again")
	}
	if err := old.Hear(id(2), []byte{noteVersion, requestRecordType, 0, 1, 0}, now); err == nil {
		t.Error("a truncated request was accepted")
	}
}
