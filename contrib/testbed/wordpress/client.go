package main

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"time"
)

const (
	visitorTimeout = 10 * time.Second
	crawlerTimeout = 30 * time.Second

	plainHeaders = "Accept: text/html,application/xhtml+xml,*/*\r\n"
	userAgent    = "User-Agent: Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0\r\n"
	imageHeaders = userAgent + "Accept: image/*,*/*\r\nReferer: http://site.test/\r\n" +
		"Sec-Fetch-Dest: image\r\nSec-Fetch-Mode: no-cors\r\nSec-Fetch-Site: same-origin\r\n"
	navigationHeaders = userAgent + plainHeaders + "Sec-Fetch-Dest: document\r\nSec-Fetch-Mode: navigate\r\nSec-Fetch-Site: none\r\n"
	reloadHeaders     = navigationHeaders + "Cache-Control: max-age=0\r\n"
)

// visit is a visitor's planned request and, after send, its outcome.
type visit struct {
	at     time.Duration // since the start of the phase
	source net.IP
	path   string
	isFile bool
	// isBrowser adds the headers that a browser sends over HTTPS.
	isBrowser bool

	late, latency time.Duration // from the planned time to the start and to the end
	member        string        // empty if the request failed
	isLocal       bool          // the member is the host that the client has connected to
}

func (v *visit) send(entries entryPoints, phaseStart time.Time) {
	address := entries.forClient(v.source)
	due := phaseStart.Add(v.at)
	time.Sleep(time.Until(due))
	v.late = time.Since(due)
	headers := plainHeaders
	switch {
	case v.isBrowser && v.isFile:
		headers = imageHeaders
	case v.isBrowser:
		headers = navigationHeaders
	}
	res, err := fetchFrom(v.source, address, v.path, headers, visitorTimeout)
	if res.asksForReload {
		res, err = fetchFrom(v.source, address, v.path, reloadHeaders, visitorTimeout-time.Since(due))
	}
	if err == nil {
		v.member = res.member
		v.isLocal = address == "127.0.0."+strings.TrimPrefix(res.member, "h")+":80"
	}
	v.latency = time.Since(due)
}

// crawlUntil requests random paths, one at a time, and ignores failures.
func crawlUntil(end time.Time, address string, paths []string, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	for time.Now().Before(end) {
		path := paths[random.IntN(len(paths))]
		_, _ = fetchFrom(net.IPv4(127, 2, 0, 1), address, path, plainHeaders, crawlerTimeout)
		time.Sleep(50 * time.Millisecond)
	}
}

type response struct {
	member        string
	body          []byte
	asksForReload bool
}

// fetchFrom sends a GET request on a new connection. Any status but 200 is an error, except for
// the 503 of a copy, in which the visitor can read the page.
func fetchFrom(source net.IP, address, path, headers string, timeout time.Duration) (response, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}, Deadline: time.Now().Add(timeout)}
	conn, err := dialer.Dial("tcp", address)
	if err != nil {
		return response{}, err
	}
	defer conn.Close()
	_ = conn.SetDeadline(dialer.Deadline) // fails only on a closed connection
	if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: site.test\r\n%s\r\n", path, headers); err != nil {
		return response{}, err
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return response{}, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	isCopy := res.StatusCode == http.StatusServiceUnavailable && res.Header.Get("Cache-Status") != ""
	if res.StatusCode != http.StatusOK && !isCopy {
		err = fmt.Errorf("GET %s%s: %s: %s", address, path, res.Status, body[max(0, len(body)-500):])
	}
	return response{res.Header.Get("Member"), body, res.Header.Get("Refresh") != ""}, err
}

// fetch sends a request that is not measured.
func fetch(address, path string) (response, error) {
	return fetchFrom(net.IPv4(127, 1, 0, 1), address, path, plainHeaders, 2*time.Minute)
}

func fetchAll(address string, paths ...string) error {
	for _, path := range paths {
		if _, err := fetch(address, path); err != nil {
			return err
		}
	}
	return nil
}

// runClients runs count(h) concurrent clients for every host h, and returns the first error.
func (f farm) runClients(count func(*host) int, client func(*host) error) (err error) {
	results, started := make(chan error), 0
	for _, h := range f {
		for range count(h) {
			started++
			go func() { results <- client(h) }()
		}
	}
	for range started {
		err = cmp.Or(err, <-results)
	}
	return err
}
