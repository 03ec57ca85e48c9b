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
