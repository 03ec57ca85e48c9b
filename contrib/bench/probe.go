package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"time"

	"backhand/contrib/bench/load"
)

// response is a fully read HTTP response.
type response struct {
	status int
	length int64 // Content-Length, or -1
	body   []byte
}

// fetch sends a request on a new connection.
func (s *server) fetch(path string, timeout time.Duration) (response, error) {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{
		DisableKeepAlives: true, DisableCompression: true, TLSClientConfig: load.ClientTLS("h2"), ForceAttemptHTTP2: true,
	}}
	url := "http://" + s.addr.String() + path
	if s.tls {
		url = "https://" + s.addr.String() + path
	}
	var res *http.Response
	var err error
	if path == "/post" {
		res, err = client.Post(url, "application/octet-stream", bytes.NewReader(make([]byte, 64<<10)))
	} else {
		res, err = client.Get(url)
	}
	if err != nil {
		return response{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return response{res.StatusCode, res.ContentLength, body}, err
}

// probe compares one response with the origin's, byte for byte.
func (b *bench) probe(s *server, path string) error {
	want := b.bodies[path]
	a, err := s.fetch(path, readyTimeout)
	switch {
	case err != nil:
		return err
	case a.status != http.StatusOK:
		return fmt.Errorf("%s: status %d", path, a.status)
	case a.length != int64(len(want)):
		return fmt.Errorf("%s: Content-Length %d, want %d", path, a.length, len(want))
	case !bytes.Equal(a.body, want):
		return fmt.Errorf("%s: body of %d bytes differs from the origin's", path, len(a.body))
	}
	return nil
}
