package access

import (
	"cmp"
	"context"
	"encoding/binary"
	"net/http"
	"slices"
	"strconv"
	"time"

	"backhand/gossip/node"
	"backhand/proxy/h1"
	"backhand/proxy/internal/message/failure"
	"backhand/proxy/internal/message/rfc7239"
	"backhand/proxy/internal/routing/filter"
	"backhand/proxy/internal/routing/rate"
)

// maxAttemptWait bounds the wait for other requests from one address to be authenticated.
const maxAttemptWait = 10 * time.Second

// Rate limits the requests of each client.
type Rate struct {
	Route   int    // the index of its limiter in filter.Site
	Text    string // such as "10/s, burst 20"
	Key     RateKey
	Headers bool // responses show the quota
}

func (l *Rate) Admit(r *filter.Request) error {
	if r.IsExplain || r.IsRerouted || r.IsCopier { // a client's request counts once
		return nil
	}
	switch l.Key.Source {
	case ByAddress:
		return l.countAddress(r)
	case ByUser:
		return l.admitUser(r)
	}
	// Applications differ in which of several values they read, so each value counts.
	var buf [maxKeyValues + 1]rate.Client
	clients := l.Key.appendClients(buf[:0], &r.Head.Section)
	if len(clients) == 0 {
		return l.countAddress(r)
	}
	if len(clients) > maxKeyValues {
		r.AnswerBody = []byte("The request has too many values for " + l.Key.String() + " (rate_by).\n")
		r.AddAnswerHeader("Content-Type", "text/plain; charset=utf-8")
		return failure.New(failure.RateLimited, failure.RouteStatus(http.StatusBadRequest))
	}
	for _, c := range clients {
		if err := l.count(r, c); err != nil {
			return err
		}
	}
	return nil
}

func (l *Rate) countAddress(r *filter.Request) error {
	r.Site.ProxyDetector.Sample(r.Client.Client, clientIsProxy(r), r.Time)
	return l.count(r, rate.AddrClient(r.Client.Client))
}

func (l *Rate) count(r *filter.Request, c rate.Client) error {
	return l.applyQuota(r, r.Site.Limiters[l.Route].CountDelayed(c, r.Time, r.AuthDelay))
}

func (l *Rate) applyQuota(r *filter.Request, q rate.Quota) error {
	if l.Headers {
		l.attachQuota(r, q)
	}
	if wait := failure.RetryAfter(q.Wait); wait > 0 {
		r.AnswerHeaders, r.AnswerBody = nil, nil // of a later rule; see admitUser
		r.AddAnswerHeader("Retry-After", strconv.Itoa(wait.Seconds()))
		return failure.New(failure.RateLimited, wait)
	}
	return nil
}

// admitUser runs the later rules, and counts the request for the user that they authenticate, or by
// address if it needs no login. Failed logins have a limit of their own, which stops only requests
// with a password or token: see rate.Limiter.FailureClient.
func (l *Rate) admitUser(r *filter.Request) error {
	limiter := r.Site.Limiters[l.Route]
	var failures rate.Client
	account, hasPassword, hasCredentials := findAccount(r)
	if hasCredentials {
		failures = limiter.FailureClient(r.Client.Client, account, hasPassword)
		if q := beginAttempt(r, limiter, failures); q.Wait > 0 {
			r.Site.ProxyDetector.Sample(r.Client.Client, clientIsProxy(r), r.Time)
			return l.applyQuota(r, q)
		}
		defer limiter.EndAttempt(failures)
	}
	position := slices.IndexFunc(r.Rules, func(rule *filter.Rule) bool { return rule.Filter == l })
	later := r.Admit(position + 1)
	var err error
	switch user := findUser(r); {
	case r.Login.IsRejected:
		err = l.count(r, failures)
	case len(user) > 0:
		r.Site.ProxyDetector.Sample(r.Client.Client, false, r.Time) // it shares no limit
		err = l.count(r, rate.NamedClient(user))
		if err == nil && hasCredentials {
			limiter.RecordLogin(account)
		}
	case later == nil || !later.(*filter.Rejection).Rule.Has(filter.KnownClients):
		err = l.countAddress(r)
	}
	return cmp.Or(err, later, filter.ErrAdmitted)
}

// findAccount identifies the client's address together with the user names and tokens that it has
// sent. ok is false if there are none.
func findAccount(r *filter.Request) (_ rate.Client, hasPassword, ok bool) {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 128), node.ClientKey(r.Client.Client))
	for i := range r.Head.Fields {
		if account, isPassword, isSet := filter.ParseCredentials(&r.Head.Fields[i]); isSet {
			b, ok = append(append(b, '\n'), account...), true
			hasPassword = hasPassword || isPassword
		}
	}
	return rate.NamedClient(b), hasPassword, ok
}

// beginAttempt waits until the client may try to authenticate, unless it returns a Wait.
func beginAttempt(r *filter.Request, limiter *rate.Limiter, c rate.Client) rate.Quota {
	q, retry := limiter.BeginAttempt(c, r.Time)
	if retry == nil {
		return q
	}
	defer r.AddAuthDelay(time.Now())
	ctx, done := r.Context()
	defer done()
	ctx, cancel := context.WithTimeout(ctx, maxAttemptWait)
	defer cancel()
	for retry != nil {
		select {
		case <-retry:
			q, retry = limiter.BeginAttempt(c, r.Time)
		case <-ctx.Done():
			return rate.Quota{Wait: time.Second, Debt: q.Debt}
		}
	}
	return q
}

// findUser returns the name that a password or an authentication service has confirmed, or nil.
func findUser(r *filter.Request) []byte {
	if r.User != "" {
		return []byte(r.User)
	}
	for _, rule := range r.Rules {
		if f, ok := rule.Filter.(interface{ User() []byte }); ok && len(f.User()) > 0 {
			return f.User()
		}
	}
	return nil
}

func (l *Rate) Explain(e *filter.Explanation) {
	if l.Headers {
		e.Add(l.Text + ", with response headers")
	} else {
		e.Add(l.Text)
	}
}

func (l *Rate) Identity() string { return l.Text }
func (l *Rate) Outline() string  { return l.Text }

// clientIsProxy reports whether the presumed client itself names a client in X-Forwarded-For.
func clientIsProxy(r *filter.Request) bool {
	if len(r.Client.ForwardedFor) == 0 {
		return !r.Client.PeerTrusted && !r.Client.ViaCDN && r.Head.Has(h1.XForwardedFor)
	}
	first, ok := rfc7239.ParseNode(r.Client.ForwardedFor[0])
	return ok && first != r.Client.Client
}
