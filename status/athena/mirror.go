package athena

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"backhand/gossip/node"
)

// Mirror takes in what another engine tells of farms, or of physicals, at most 1,000 of them: of those that are listed here,
// what is newer than what is known. It returns how many are listed, and in what the two engines differ, a sentence each. The error
// is that something cannot be, which is a mistake of who sends it (400): then nothing was taken. by is who sends it, as of updates.
type Mirror func(by string, said []node.Said) (listed int, differences []string, err error)

const (
	// notEnabled is a fixed protocol constant: [Told.add] compares replies with it across versions.
	notEnabled = "mirroring is not enabled"
	difference = "difference: " // begins a line of the reply
)

// mirrored is the reply to another engine.
type mirrored struct {
	Engine      string   `json:"engine"` // another one after a restart
	Listed      int      `json:"listed"`
	Differences []string `json:"differences"`
}

// readMirror reads the body for a place of mirror.
func (h *handler) readMirror(x *exchange, w http.ResponseWriter) (err error) {
	x.came = h.cfg.Now() // ages count from here: a body may take long
	_, x.body, err = readBody(w, x.r, kindJSON)
	return err
}

func (h *handler) mirrorFarm(x *exchange) error { return h.mirror(x, true) }
func (h *handler) mirrorPhys(x *exchange) error { return h.mirror(x, false) }

// mirror hands on what another engine tells, once all of it is understood.
func (h *handler) mirror(x *exchange, farms bool) error {
	listed, differences, err := h.takeMirror(x, farms)
	if err != nil {
		return err
	}
	h.counts.Mirrored.Add(uint64(listed))
	for i := range differences {
		differences[i] = node.Printable(differences[i])
	}
	if x.json {
		return x.writeJSON(mirrored{h.incarnation(x.came), listed, append([]string{}, differences...)})
	}
	for _, d := range differences {
		x.out = append(append(append(x.out, difference...), d...), '\n')
	}
	return nil
}

// takeMirror takes one body at a time: understood, it may take many times the memory that it did as text.
func (h *handler) takeMirror(x *exchange, farms bool) (listed int, differences []string, err error) {
	h.mirroring.Lock()
	defer h.mirroring.Unlock()
	said, err := parseSaid(x.body, farms, x.came)
	if err != nil {
		return 0, nil, err
	}
	return h.cfg.Mirror(x.by(), said)
}

// incarnation returns what is another after each start of the engine: then it has forgotten statistics.
func (h *handler) incarnation(now time.Time) string {
	s := h.cfg.Engine.Self(now)
	return s.ID + "-" + s.Started.UTC().Format("20060102T150405.000")
}

const (
	mirrorWithin = 5 * time.Second // for one request and its reply
	maxAnswer    = 1 << 20         // bytes of a reply that are read
	maxSentence  = 256             // bytes of what another engine says that are kept
	maxSentences = 1001
)

// Told is what another engine said to what it was told.
type Told struct {
	Engine      string   // is another one after each start of it; "" if it was not told anything
	Listed      int      // of what it was told of, how many farms and physicals its file lists
	Differences []string // of the two files, a sentence each; not trusted, but on one line of visible characters
}

// Tell tells the engine all of that, farms before physicals, in as many requests as it takes, each within 5 s. After an error it
// has perhaps taken some of it, which does no harm. Where there is nothing to tell, it only looks who answers.
func (t *Target) Tell(ctx context.Context, said []node.Said) (told Told, err error) {
	if len(said) == 0 {
		return told, t.post(ctx, false, []byte("[]"), &told)
	}
	for _, farms := range []bool{true, false} {
		var some []node.Said
		for i := range said {
			if said[i].Farm == farms {
				some = append(some, said[i])
			}
		}
		for len(some) > 0 {
			body, n, err := encodeSaid(some, time.Now()) // now: ages would grow while they wait
			if err != nil {
				return told, err
			}
			if err := t.post(ctx, farms, body, &told); err != nil {
				return told, err
			}
			some = some[n:]
		}
	}
	return told, nil
}

// post sends a body, and adds the reply to what was said before.
func (t *Target) post(ctx context.Context, farms bool, body []byte, told *Told) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorWithin)
	defer cancel()
	place := "mirror/phys"
	if farms {
		place = "mirror/farm"
	}
	r, err := t.Ask(ctx, place, body, maxAnswer)
	if err != nil {
		return err
	}
	return told.add(r)
}

// add takes a reply in.
func (t *Told) add(r Reply) error {
	const checkURL = "check that the URL includes the API's path, as in http://10.58.4.2:4446/athena"
	var reply mirrored
	err := json.Unmarshal(r.Body, &reply)
	switch {
	case r.Refusal == notEnabled:
		return errors.New("status 403: mirroring is not enabled: on the target, set " +
			"athena.mirror = true and add this host's address to athena.allow_mirror")
	case r.Refusal != "":
		return fmt.Errorf("status %d: %s", r.Status, sentence(r.Refusal))
	case r.Status != http.StatusOK:
		return fmt.Errorf("unexpected status %d: %s", r.Status, checkURL)
	case err != nil || reply.Engine == "" || reply.Listed < 0 || reply.Listed > maxRequests:
		return errors.New("the response is not from an Athena API: " + checkURL)
	}
	t.Engine = sentence(reply.Engine)
	t.Listed += reply.Listed
	for _, d := range reply.Differences[:min(len(reply.Differences), maxSentences)] {
		if len(t.Differences) < maxSentences {
			t.Differences = append(t.Differences, sentence(d))
		}
	}
	return nil
}

// sentence returns what another engine says as one that may be shown.
func sentence(s string) string {
	return node.Printable(strings.Clone(strings.ToValidUTF8(s[:min(len(s), maxSentence)], "")))
}
