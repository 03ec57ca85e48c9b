package athena

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"backhand/gossip/text/human"
)

const maxBodyBytes = 1 << 20

const (
	mediaTypeForm = "application/x-www-form-urlencoded"
	mediaTypeJSON = "application/json"
)

// parseBody parses a POST body, either a form or JSON. See parseForm for startsRequest.
func (q *query) parseBody(w http.ResponseWriter, r *http.Request, startsRequest func(*arg) bool) error {
	q.reset("")
	if r.URL.RawQuery != "" {
		return &httpError{http.StatusBadRequest, "send the arguments of a POST in the body, not in the URL"}
	}
	mediaType, body, err := readBody(w, r, mediaTypeForm, mediaTypeJSON)
	switch {
	case err != nil:
		return err
	case mediaType == mediaTypeJSON, looksLikeJSON(body): // curl -d labels any body a form
		return q.parseJSON(body)
	}
	// Ignore the trailing newline that echo and editors add.
	return q.parseForm(strings.TrimRight(string(body), " \t\r\n"), startsRequest)
}

// looksLikeJSON reports whether body starts with { or [, which a form cannot.
func looksLikeJSON(body []byte) bool {
	body = bytes.TrimSpace(body)
	return len(body) > 0 && (body[0] == '{' || body[0] == '[')
}

// readBody reads a POST body, which must be UTF-8 and have one of the given media types.
func readBody(w http.ResponseWriter, r *http.Request, mediaTypes ...string) (mediaType string, body []byte, err error) {
	mediaType, _, err = mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || !slices.Contains(mediaTypes, mediaType) {
		return "", nil, &httpError{http.StatusUnsupportedMediaType, fmt.Sprintf("unsupported Content-Type %s: send %s",
			quoteTruncated(r.Header.Get("Content-Type")), strings.Join(mediaTypes, " or "))}
	}
	body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, maxBodyBytes))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return "", nil, &httpError{statusTooLarge, fmt.Sprintf("the body is larger than %d bytes: send it in parts", maxBodyBytes)}
	}
	if err != nil {
		return "", nil, &httpError{http.StatusBadRequest, "incomplete request body: " + err.Error()}
	}
	// encoding/json would silently replace invalid UTF-8.
	body = human.Decode(body)
	if !utf8.Valid(body) {
		at, good := 0, bytes.ToValidUTF8(body, []byte("?"))
		for body[at] == good[at] {
			at++
		}
		return "", nil, &httpError{http.StatusBadRequest, fmt.Sprintf("invalid UTF-8 in the body at "+
			"byte %d, after %s: send UTF-8", at+1, quoteTruncated(string(body[max(0, at-20):at])))}
	}
	return mediaType, body, nil
}

// endBodyRequest ends the current embedded request of a body, enforcing maxRequests.
func (q *query) endBodyRequest() error {
	if len(q.requestEnds) == maxRequests {
		return tooManyRequestsError()
	}
	q.endRequest()
	return nil
}

func tooManyRequestsError() error {
	return &httpError{statusTooLarge, fmt.Sprintf("more than %d requests or updates, so none was "+
		"processed: send them in parts", maxRequests)}
}

// addBodyArg trims, validates and appends an argument from a body.
func (q *query) addBodyArg(a arg) error {
	if a.key != "why" { // the reason is free text
		a.value = strings.Trim(a.value, " \u00a0") // wc and uptime pad their numbers
	}
	if indexInvalidChar(a.key) >= 0 || indexInvalidChar(a.value) >= 0 {
		return q.errorAt(a.offset, "expected UTF-8 text without control characters")
	}
	return q.addArg(a)
}

// parseForm parses key=value&key=value. An argument for which startsRequest is true names an
// entity. It starts a new embedded request unless the current one has only names so far.
func (q *query) parseForm(body string, startsRequest func(*arg) bool) error {
	if body == "" {
		return nil
	}
	onlyNames := true // the current request has only entity names so far
	for at := 0; at <= len(body); at++ {
		pair, _, _ := strings.Cut(body[at:], "&")
		a, err := q.parseFormPair(pair, at)
		if err != nil {
			return err
		}
		entity := startsRequest(&a)
		if entity && !onlyNames {
			if err := q.endBodyRequest(); err != nil {
				return err
			}
		}
		onlyNames = entity
		if err := q.addBodyArg(a); err != nil {
			return err
		}
		at += len(pair)
	}
	return q.endBodyRequest()
}

func (q *query) parseFormPair(pair string, at int) (arg, error) {
	key, value, hasValue := strings.Cut(pair, "=")
	a := arg{offset: at, valueOffset: at + len(key) + 1}
	var keyErr, err error
	a.key, keyErr = url.QueryUnescape(key)
	a.value, err = url.QueryUnescape(value)
	switch {
	case keyErr != nil || err != nil:
		return arg{}, q.errorAt(at, "expected two hexadecimal digits after %% in a form")
	case a.key == "":
		return arg{}, q.errorAt(at, "expected key=value or a name")
	case !hasValue:
		a.key, a.value, a.valueOffset = "", a.key, at
	}
	return a, nil
}

// parseJSON parses an object or a list of objects, each an embedded request. Values are strings,
// numbers, booleans or lists of these. "stats" may be an object of statistics.
func (q *query) parseJSON(body []byte) error {
	p := &jsonReader{query: q, body: body, dec: json.NewDecoder(bytes.NewReader(body))}
	p.dec.UseNumber()
	t, at, err := p.nextToken()
	switch {
	case err != nil:
		return err
	case t == json.Delim('{'):
		err = p.readObject()
	case t == json.Delim('['):
		err = p.readObjectList()
	default:
		return q.errorAt(at, "expected an object or a list of objects")
	}
	if err != nil {
		return err
	}
	at = p.nextOffset()
	if _, err := p.dec.Token(); !errors.Is(err, io.EOF) {
		return q.errorAt(at, "unexpected data after the JSON value")
	}
	return nil
}

// jsonReader parses JSON token by token, so that errors can report their position.
type jsonReader struct {
	query *query
	body  []byte
	dec   *json.Decoder

	inStats bool // inside the "stats" object
}

// nextOffset returns the offset of the next token.
func (p *jsonReader) nextOffset() int {
	at := int(p.dec.InputOffset())
	for at < len(p.body) && strings.IndexByte(" \t\r\n,:", p.body[at]) >= 0 {
		at++
	}
	return at
}

func (p *jsonReader) nextToken() (t json.Token, at int, err error) {
	at = p.nextOffset()
	t, err = p.dec.Token()
	if err != nil {
		return nil, at, p.query.errorAt(at, "invalid JSON: %v", err)
	}
	return t, at, nil
}

// readObjectList reads a list of objects after its opening bracket.
func (p *jsonReader) readObjectList() error {
	for p.dec.More() {
		t, at, err := p.nextToken()
		if err == nil && t != json.Delim('{') {
			err = p.query.errorAt(at, "expected an object")
		}
		if err == nil {
			err = p.readObject()
		}
		if err != nil {
			return err
		}
	}
	_, _, err := p.nextToken()
	return err
}

// readObject reads one embedded request after its opening brace.
func (p *jsonReader) readObject() error {
	if err := p.readPairs(true); err != nil {
		return err
	}
	return p.query.endBodyRequest()
}

// readPairs reads the rest of an object. Only an outer object may contain lists or "stats".
func (p *jsonReader) readPairs(outer bool) error {
	for p.dec.More() {
		t, at, err := p.nextToken()
		if err != nil {
			return err
		}
		key, _ := t.(string)
		if key == "" {
			return p.query.errorAt(at, "expected a name")
		}
		if err := p.readValue(key, at, outer); err != nil {
			return err
		}
	}
	_, _, err := p.nextToken()
	return err
}

func (p *jsonReader) readValue(key string, at int, outer bool) error {
	t, valueAt, err := p.nextToken()
	switch {
	case err != nil:
		return err
	case outer && key == allStatsCode && t == json.Delim('{'):
		p.inStats = true
		defer func() { p.inStats = false }()
		return p.readPairs(false)
	case outer && t == json.Delim('['):
		return p.readList(key, at)
	}
	return p.addScalar(t, key, at, valueAt)
}

// readList reads the rest of a list and adds each element as an argument with the given key.
func (p *jsonReader) readList(key string, at int) error {
	for p.dec.More() {
		t, valueAt, err := p.nextToken()
		if err == nil {
			err = p.addScalar(t, key, at, valueAt)
		}
		if err != nil {
			return err
		}
	}
	_, _, err := p.nextToken()
	return err
}

func (p *jsonReader) addScalar(t json.Token, key string, at, valueAt int) error {
	a := arg{key: key, offset: at, valueOffset: valueAt, inStats: p.inStats}
	switch v := t.(type) {
	case string:
		a.value = v
	case json.Number:
		a.value = v.String()
	case bool:
		a.value = fmt.Sprint(v)
	default:
		return p.query.errorAt(valueAt, "expected a string, a number, true or false for %s", quoteTruncated(key))
	}
	return p.query.addBodyArg(a)
}
