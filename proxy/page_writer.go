package proxy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"backhand/proxy/h1"
	"backhand/proxy/internal/headers"
)

// pageWriter is the http.ResponseWriter of a page. As that of net/http, it adds Date, guesses Content-Type, and gives a short body
// its length.
type pageWriter struct {
	x      *exchange // whose status is 0 until the head was given to the front
	header http.Header
	cancel context.CancelFunc // of the request
	body   pageBody
	http1  bool

	mu      sync.Mutex
	res     h1.Response // its status is 0 before WriteHeader
	sniff   bool        // the page has not said what the body is
	kept    []byte      // of the body, before the head is sent
	written int64
	writeBy time.Time // zero: no deadline
	err     error     // after which x is not touched

	hijacked *hijacked // nil: the connection is ours
}

// pageKept is up to how many bytes a page gets a length without saying one.
const pageKept = 4 << 10

var errPageOver = errors.New("the page response has ended")

// Header is that of the response.
func (w *pageWriter) Header() http.Header { return w.header }

// WriteHeader fixes the head, or sends an interim one.
func (w *pageWriter) WriteHeader(status int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case status < 100 || status > 999 || status == http.StatusSwitchingProtocols && !w.http1:
		panic(fmt.Sprint("invalid status for a page: ", status))
	case status >= 200 || status == http.StatusSwitchingProtocols:
		w.fix(status)
	case w.res.Status == 0 && w.err == nil:
		interim := h1.Response{Status: status}
		if status != http.StatusContinue {
			interim.Fields = pageFields(w.header)
		}
		w.note(w.x.f.inform(&interim))
	}
}

func (w *pageWriter) fix(status int) {
	res := &w.res
	if res.Status != 0 {
		return
	}
	res.Status, res.Minor, res.Fields, res.Length = status, 1, pageFields(w.header), -1
	if n, err := strconv.ParseUint(w.header.Get("Content-Length"), 10, 63); err == nil {
		res.Length = int64(n)
	}
	if to := []byte(w.header.Get("Upgrade")); h1.ValidValue(to) {
		res.Upgrade = to
	}
	if _, said := w.header["Date"]; !said {
		w.x.h.date.AddIfMissing(res, w.x.h.cfg.Now())
	}
	_, said := w.header["Content-Type"]
	w.sniff = !said && w.header.Get("Content-Encoding") == ""
}

// pageFields returns those that can be sent, and that are not the front's business.
func pageFields(h http.Header) (fields []h1.Field) {
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if id := h1.IDOf(name); !h1.ValidToken([]byte(name)) || id.HopByHop() || id == h1.ContentLength {
			continue
		}
		for _, v := range h[name] {
			if value := []byte(strings.TrimSpace(v)); h1.ValidValue(value) {
				fields = append(fields, h1.Field{Name: []byte(name), Value: value})
			}
		}
	}
	return fields
}

func (w *pageWriter) mayHaveBody() bool {
	return w.res.Status >= 200 && w.res.Status != http.StatusNoContent && w.res.Status != http.StatusNotModified
}

// Write sends a part of the body.
func (w *pageWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch w.fix(http.StatusOK); {
	case w.err != nil:
		return 0, w.err
	case !w.mayHaveBody():
		return 0, http.ErrBodyNotAllowed
	case w.res.Length >= 0 && w.written+int64(len(p)) > w.res.Length:
		return 0, http.ErrContentLength
	}
	w.written += int64(len(p))
	rest := p
	if w.x.status == 0 {
		n := min(len(p), pageKept-len(w.kept))
		w.kept, rest = append(w.kept, p[:n]...), p[n:]
	}
	if len(rest) > 0 {
		w.begin()
		w.send(rest)
	}
	if w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// begin gives the head to the front, with what was kept, unless it has it.
func (w *pageWriter) begin() {
	res := &w.res
	if w.fix(http.StatusOK); w.err != nil || w.x.status != 0 {
		return
	}
	if w.sniff && len(w.kept) > 0 {
		headers.Add(res, "Content-Type", http.DetectContentType(w.kept))
	}
	if res.Framing = h1.FramingChunked; res.Length >= 0 {
		res.Framing = h1.FramingLength
	}
	w.x.status = res.Status
	w.note(w.x.f.respond(res, nil))
	w.send(w.kept)
	w.kept = nil
}

func (w *pageWriter) send(p []byte) {
	for part := range slices.Chunk(p, bulk) {
		if !w.writeBy.IsZero() && time.Until(w.writeBy) <= 0 {
			w.note(os.ErrDeadlineExceeded)
		}
		if w.err == nil && w.x.req.MethodID != h1.MethodHead {
			w.x.sent += int64(len(part))
			w.note(w.x.f.write(part))
		}
	}
}

// note notes what has become of something that was sent.
func (w *pageWriter) note(err error) {
	if err != nil && w.err == nil {
		w.err = err
		w.cancel()
	}
}

// Flush sends what was written.
func (w *pageWriter) Flush() { _ = w.FlushError() }

// FlushError sends what was written.
func (w *pageWriter) FlushError() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.begin(); w.err == nil {
		w.note(w.x.f.flush())
	}
	return w.err
}

// SetReadDeadline says until when the request's body is waited for.
func (w *pageWriter) SetReadDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.x.f.setBodyDeadline(t)
	}
	return w.err
}

// SetWriteDeadline says from when on nothing more is written. What is being written then has ClientIdle.
func (w *pageWriter) SetWriteDeadline(t time.Time) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeBy = t
	return w.err
}

// EnableFullDuplex has nothing to do: the body can be read at any time.
func (w *pageWriter) EnableFullDuplex() error { return nil }

// end ends the response, or breaks it off if it is not whole.
func (w *pageWriter) end(whole bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.fix(http.StatusOK)
	trailers, head := w.trailers(), w.x.req.MethodID == h1.MethodHead
	if w.x.status == 0 && w.res.Length < 0 && w.mayHaveBody() && len(trailers) == 0 && (!head || w.written > 0) {
		w.res.Length = w.written
	}
	if whole {
		w.begin()
	}
	if whole && w.err == nil && (head || !w.mayHaveBody() || w.written >= w.res.Length) {
		w.note(w.x.f.finish(trailers))
	} else {
		w.x.f.abort()
	}
	w.note(errPageOver)
}

// trailers returns those that were announced, and those that are marked as such.
func (w *pageWriter) trailers() []h1.Field {
	announced, h := []byte(strings.Join(w.header["Trailer"], ",")), http.Header{}
	for name, values := range w.header {
		if name, marked := strings.CutPrefix(name, http.TrailerPrefix); marked || headers.ListContains(announced, []byte(name)) {
			h[name] = values
		}
	}
	return pageFields(h)
}
