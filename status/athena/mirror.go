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
	// mirrorDisabledMessage is a fixed protocol constant: [Told.add] compares replies with it across versions.
	mirrorDisabledMessage = "mirroring is not enabled"
	differencePrefix      = "difference: " // begins a line of the reply
)

// mirrorResponse is the reply to another engine.
type mirrorResponse struct {
	Engine      string   `json:"engine"` // another one after a restart
	Listed      int      `json:"listed"`
	Differences []string `json:"differences"`
}

// readMirrorBody reads the body for a place of mirror.
func (h *handler) readMirrorBody(x *exchange, w http.ResponseWriter) (err error) {
	x.receivedAt = h.cfg.Now() // ages count from here: a body may take long
	_, x.mirrorBody, err = readBody(w, x.req, mediaTypeJSON)
	return err
}

func (h *handler) serveMirrorFarm(x *exchange) error { return h.serveMirror(x, true) }
func (h *handler) serveMirrorPhys(x *exchange) error { return h.serveMirror(x, false) }

// serveMirror hands on what another engine tells, once all of it is understood.
func (h *handler) serveMirror(x *exchange, farms bool) error {
	listed, differences, err := h.applyMirrorBody(x, farms)
	if err != nil {
		return err
	}
	h.counts.Mirrored.Add(uint64(listed))
	for i := range differences {
		differences[i] = node.Printable(differences[i])
	}
	if x.respondJSON {
		return x.writeJSON(mirrorResponse{h.instanceID(x.receivedAt), listed, append([]string{}, differences...)})
	}
	for _, d := range differences {
		x.responseBody = append(append(append(x.responseBody, differencePrefix...), d...), '\n')
	}
	return nil
}

// applyMirrorBody takes one body at a time: understood, it may take many times the memory that it did as text.
func (h *handler) applyMirrorBody(x *exchange, farms bool) (listed int, differences []string, err error) {
	h.mirrorMu.Lock()
	defer h.mirrorMu.Unlock()
	entries, err := parseMirrorBody(x.mirrorBody, farms, x.receivedAt)
	if err != nil {
		return 0, nil, err
	}
	return h.cfg.Mirror(x.describeSender(), entries)
}

// instanceID returns what is another after each start of the engine: then it has forgotten statistics.
func (h *handler) instanceID(now time.Time) string {
	s := h.cfg.Engine.Self(now)
	return s.ID + "-" + s.Started.UTC().Format("20060102T150405.000")
}

const (
	mirrorTimeout          = 5 * time.Second // for one request and its reply
	maxMirrorResponseBytes = 1 << 20         // bytes of a reply that are read
	maxRemoteTextBytes     = 256             // bytes of what another engine says that are kept
	maxDifferences         = 1001
)

// Told is what another engine said to what it was told.
type Told struct {
	Engine      string   // is another one after each start of it; "" if it was not told anything
	Listed      int      // of what it was told of, how many farms and physicals its file lists
	Differences []string // of the two files, a sentence each; not trusted, but on one line of visible characters
}

// Tell tells the engine all of that, farms before physicals, in as many requests as it takes, each within 5 s. After an error it
// has perhaps taken some of it, which does no harm. Where there is nothing to tell, it only looks who answers.
func (t *Target) Tell(ctx context.Context, entries []node.Said) (result Told, err error) {
	if len(entries) == 0 {
		return result, t.postMirrorBody(ctx, false, []byte("[]"), &result)
	}
	for _, farms := range []bool{true, false} {
		var batch []node.Said
		for i := range entries {
			if entries[i].Farm == farms {
				batch = append(batch, entries[i])
			}
		}
		for len(batch) > 0 {
			body, n, err := encodeMirrorBody(batch, time.Now()) // now: ages would grow while they wait
			if err != nil {
				return result, err
			}
			if err := t.postMirrorBody(ctx, farms, body, &result); err != nil {
				return result, err
			}
			batch = batch[n:]
		}
	}
	return result, nil
}

// postMirrorBody sends a body, and adds the reply to what was said before.
func (t *Target) postMirrorBody(ctx context.Context, farms bool, body []byte, result *Told) error {
	ctx, cancel := context.WithTimeout(ctx, mirrorTimeout)
	defer cancel()
	path := "mirror/phys"
	if farms {
		path = "mirror/farm"
	}
	r, err := t.Ask(ctx, path, body, maxMirrorResponseBytes)
	if err != nil {
		return err
	}
	return result.addReply(r)
}

// addReply takes a reply in.
func (t *Told) addReply(r Reply) error {
	const checkURL = "check that the URL includes the API's path, as in http://10.58.4.2:4446/athena"
	var reply mirrorResponse
	err := json.Unmarshal(r.Body, &reply)
	switch {
	case r.Refusal == mirrorDisabledMessage:
		return errors.New("status 403: mirroring is not enabled: on the target, set " +
			"athena.mirror = true and add this host's address to athena.allow_mirror")
	case r.Refusal != "":
		return fmt.Errorf("status %d: %s", r.Status, sanitizeRemoteText(r.Refusal))
	case r.Status != http.StatusOK:
		return fmt.Errorf("unexpected status %d: %s", r.Status, checkURL)
	case err != nil || reply.Engine == "" || reply.Listed < 0 || reply.Listed > maxRequests:
		return errors.New("the response is not from an Athena API: " + checkURL)
	}
	t.Engine = sanitizeRemoteText(reply.Engine)
	t.Listed += reply.Listed
	for _, d := range reply.Differences[:min(len(reply.Differences), maxDifferences)] {
		if len(t.Differences) < maxDifferences {
			t.Differences = append(t.Differences, sanitizeRemoteText(d))
		}
	}
	return nil
}

// sanitizeRemoteText returns what another engine says as one that may be shown.
func sanitizeRemoteText(s string) string {
	return node.Printable(strings.Clone(strings.ToValidUTF8(s[:min(len(s), maxRemoteTextBytes)], "")))
}
