package athena

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"backhand/gossip/node"
	"backhand/gossip/text/human"
)

// Mirror applies the state of up to 1,000 farms or physicals sent by another agent. It uses only
// entries that are configured locally and newer than the local state. It returns the number of
// locally configured entries and one sentence per difference between the two configurations. If an
// entry is invalid, it applies nothing and returns an error (status 400). by identifies the sender,
// as in [Engine.Update].
type Mirror func(by string, said []node.MirroredState) (listed int, differences []string, err error)

const (
	// mirrorDisabledMessage is part of the protocol: MirrorResult.addReply matches it across versions.
	mirrorDisabledMessage = "mirroring is not enabled"
	differencePrefix      = "difference: " // starts each line of a text response
)

type mirrorResponse struct {
	Engine      string   `json:"engine"` // instance ID; changes on restart
	Listed      int      `json:"listed"`
	Differences []string `json:"differences"`
}

func (h *handler) readMirrorBody(x *exchange, w http.ResponseWriter) (err error) {
	x.receivedAt = h.cfg.Now() // ages are relative to this time, since the body may arrive slowly
	_, x.mirrorBody, err = readBody(w, x.req, mediaTypeJSON)
	return err
}

func (h *handler) serveMirrorFarm(x *exchange) error { return h.serveMirror(x, true) }
func (h *handler) serveMirrorPhys(x *exchange) error { return h.serveMirror(x, false) }

// serveMirror validates the whole body, passes it to Config.Mirror and reports the differences.
func (h *handler) serveMirror(x *exchange, farms bool) error {
	listed, differences, err := h.applyMirrorBody(x, farms)
	if err != nil {
		return err
	}
	h.counts.Mirrored.Add(uint64(listed))
	for i := range differences {
		differences[i] = human.Printable(differences[i])
	}
	if x.respondJSON {
		return x.writeJSON(mirrorResponse{h.instanceID(x.receivedAt), listed, append([]string{}, differences...)})
	}
	for _, d := range differences {
		x.responseBody = append(append(append(x.responseBody, differencePrefix...), d...), '\n')
	}
	return nil
}

// applyMirrorBody handles one body at a time, because a parsed body can be many times larger.
func (h *handler) applyMirrorBody(x *exchange, farms bool) (listed int, differences []string, err error) {
	h.mirrorMu.Lock()
	defer h.mirrorMu.Unlock()
	entries, err := parseMirrorBody(x.mirrorBody, farms, x.receivedAt)
	if err != nil {
		return 0, nil, err
	}
	return h.cfg.Mirror(x.describeSender(), entries)
}

// instanceID returns an ID that changes on each restart, when pushed statistics are lost.
func (h *handler) instanceID(now time.Time) string {
	s := h.cfg.Engine.Self(now)
	return s.ID + "-" + s.Started.UTC().Format("20060102T150405.000")
}

const (
	mirrorTimeout          = 5 * time.Second // per request
	maxMirrorResponseBytes = 1 << 20
	maxRemoteTextBytes     = 256 // per string from the target
	maxDifferences         = 1001
)

// MirrorResult is a mirror target's combined response to [Target.Send].
type MirrorResult struct {
	Engine      string   // instance ID, which changes on restart; empty if no request succeeded
	Listed      int      // how many of the sent farms and physicals the target has configured
	Differences []string // configuration differences; untrusted, but sanitized to one line each
}

// Send mirrors the entries to the target, farms first, in as many requests as needed. Each request
// times out after 5 s. After an error the target may have applied some entries, which is harmless.
// With no entries, Send only probes the target.
func (t *Target) Send(ctx context.Context, entries []node.MirroredState) (result MirrorResult, err error) {
	if len(entries) == 0 {
		return result, t.postMirrorBody(ctx, false, []byte("[]"), &result)
	}
	for _, farms := range []bool{true, false} {
		var batch []node.MirroredState
		for i := range entries {
			if entries[i].Farm == farms {
				batch = append(batch, entries[i])
			}
		}
		for len(batch) > 0 {
			// Encode just before sending, so that the ages are current.
			body, n, err := encodeMirrorBody(batch, time.Now())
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

// postMirrorBody sends one body and merges the response into result.
func (t *Target) postMirrorBody(ctx context.Context, farms bool, body []byte, result *MirrorResult) error {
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

// addReply validates a response and merges it into t.
func (t *MirrorResult) addReply(r Reply) error {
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

// sanitizeRemoteText truncates text from another agent and makes it printable.
func sanitizeRemoteText(s string) string {
	return human.Truncate(s, maxRemoteTextBytes)
}
