package athena

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"
)

// Target is an engine that is asked over HTTP: by a command, or by an engine that is mirrored to it. Its methods may be called by
// any number of goroutines.
type Target struct {
	URL    *url.URL     // of the engine, its path included: http://10.58.4.2:4446/athena
	Token  string       // is sent as Authorization: Bearer; "": none is
	Client *http.Client // follows no redirects; nil: a connection for each request
}

// defaultClient uses no proxy, since engines are inside, and follows no redirect, since the token is for nobody else.
var defaultClient = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 64 << 10},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Reply is what was answered at an engine's URL. Nothing of it is trusted.
type Reply struct {
	Status  int
	Body    []byte
	JSON    bool   // its type says so
	Refusal string // why not, if an engine says that
}

// Ask sends a request to a place below the engine's path, such as "balance?web": a POST of the JSON, or a GET if that is nil. A reply
// of more than most bytes is an error. Errors do not name the engine.
func (t *Target) Ask(ctx context.Context, endpoint string, body []byte, limit int) (Reply, error) {
	path, query, _ := strings.Cut(endpoint, "?")
	to := t.URL.JoinPath(path)
	to.RawQuery = cmp.Or(query, to.RawQuery)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, to.String(), bytes.NewReader(body))
	if err != nil {
		return Reply{}, err
	}
	if body != nil {
		req.Method = http.MethodPost
		req.Header.Set("Content-Type", mediaTypeJSON)
	}
	req.Header.Set("Accept", mediaTypeJSON)
	req.Header.Set("User-Agent", "backhand")
	if t.Token != "" {
		req.Header.Set("Authorization", "Bearer "+t.Token)
	}
	res, err := cmp.Or(t.Client, defaultClient).Do(req)
	if err != nil {
		if e, ok := errors.AsType[*url.Error](err); ok {
			err = e.Err
		}
		return Reply{}, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, int64(limit)+1))
	switch {
	case err != nil:
		return Reply{}, fmt.Errorf("reading the response: %w", err)
	case len(text) > limit:
		return Reply{}, fmt.Errorf("the response is larger than %d bytes", limit)
	}
	return newReply(res.StatusCode, res.Header.Get("Content-Type"), text), nil
}

func newReply(status int, contentType string, body []byte) Reply {
	mediaType, _, _ := mime.ParseMediaType(contentType)
	r := Reply{Status: status, Body: body, JSON: mediaType == mediaTypeJSON}
	var errorBody struct {
		Error string `json:"error"`
	}
	if status != http.StatusOK && json.Unmarshal(body, &errorBody) == nil {
		r.Refusal = errorBody.Error
	}
	return r
}
