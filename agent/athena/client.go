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

// Target is an HTTP client for a remote Athena API, used by commands and for mirroring. It is safe
// for concurrent use.
type Target struct {
	URL    *url.URL     // base URL including the path: http://10.58.4.2:4446/athena
	Token  string       // bearer token; optional
	Client *http.Client // must not follow redirects; if nil, each request opens a connection
}

// defaultClient uses no proxy, because targets are on the internal network, and follows no
// redirects, so that the token cannot leak.
var defaultClient = &http.Client{
	Transport:     &http.Transport{DisableKeepAlives: true, DisableCompression: true, MaxResponseHeaderBytes: 64 << 10},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Reply is an untrusted response from a [Target].
type Reply struct {
	Status  int
	Body    []byte
	JSON    bool   // the Content-Type is JSON
	Refusal string // the API's error message, if any
}

// Ask sends a request to an endpoint under the base URL, such as "balance?web". It POSTs body as
// JSON, or sends a GET if body is nil. A response larger than limit bytes is an error. Errors do
// not include the URL.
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
