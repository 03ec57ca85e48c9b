package acme

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3"
	protocol "github.com/mholt/acmez/v3/acme"

	"backhand/agent/internal/component"
)

// certAuthority is the interface to a CA.
type certAuthority interface {
	// order returns a new private key and its certificate chain in PEM. It continues the order in
	// placed, or places one and stores it there.
	order(ctx context.Context, name string, replaces *x509.Certificate, placed *atomic.Pointer[placedOrder]) (string, *orderFailure)
	renewalInfo(ctx context.Context, leaf *x509.Certificate) (renewalWindow, error)
}

// placedOrder is an order that the CA has accepted, with everything needed to complete it.
type placedOrder struct {
	URL string `json:"url"`
	Key []byte `json:"key"` // of the certificate, in PKCS #8
}

// orderFailure describes a failed attempt to obtain a certificate.
type orderFailure struct {
	cause, remedy string
	ordered       bool          // an order was placed and counts against rate limits
	retryAfter    time.Duration // delay requested by the CA
	limit         limitScope
}

// caClient implements certAuthority with the configured ACME server.
type caClient struct{ s *activeSettings }

func newClient(s *activeSettings) certAuthority { return caClient{s} }

// caTransport is the HTTP transport for one order or renewal info query.
type caTransport struct {
	*http.Transport
	status     int           // of the last response
	retryAfter time.Duration // from the last response, if its status is 429 or 503
	onLimit    func()        // if not nil, called after such a response
}

func (c caClient) newSession() (*caTransport, *protocol.Client) {
	v := &caTransport{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: c.s.Roots}, MaxResponseHeaderBytes: 64 << 10,
		TLSHandshakeTimeout: 30 * time.Second,
	}}
	return v, &protocol.Client{Directory: c.s.Directory, UserAgent: "backhand", HTTPClient: &http.Client{Transport: v, Timeout: 30 * time.Second}}
}

// maxImmediateRetry is the longest Retry-After of a 503 that the library may ignore. It repeats a
// request twice after a server error, and an order that succeeds then is not lost.
const maxImmediateRetry = 5 * time.Second

// RoundTrip limits the response size and records Retry-After; the ACME library does neither.
func (v *caTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	v.status, v.retryAfter = 0, 0
	res, err := v.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	res.Body, v.status = http.MaxBytesReader(nil, res.Body, 1<<20), res.StatusCode
	if v.status == http.StatusTooManyRequests || v.status == http.StatusServiceUnavailable {
		v.retryAfter = parseRetryAfter(res.Header.Get("Retry-After"), time.Now())
		if v.onLimit != nil {
			v.onLimit()
		}
	}
	if v.retryAfter > maxImmediateRetry {
		res.StatusCode = http.StatusTooManyRequests // the library does not repeat these
	}
	return res, nil
}

func (c caClient) order(ctx context.Context, name string, replaces *x509.Certificate, placed *atomic.Pointer[placedOrder]) (string, *orderFailure) {
	v, api := c.newSession()
	defer v.CloseIdleConnections()
	account, err := c.findAccount(ctx, api)
	if err != nil {
		return "", v.describeFailure(err, "")
	}
	s := &orderSession{api: api, transport: v, account: account, name: name, resumed: placed.Load() != nil}
	var order protocol.Order
	if s.resumed {
		order, err = api.GetOrder(ctx, account, protocol.Order{Location: placed.Load().URL})
	} else {
		order, err = s.place(ctx, replaces, placed)
	}
	var text string
	if err == nil {
		text, err = s.complete(ctx, order, placed.Load().Key)
	}
	if err != nil {
		return "", v.describeFailure(err, name)
	}
	return text, nil
}

// findAccount returns the account for the key, and registers it if necessary.
func (c caClient) findAccount(ctx context.Context, api *protocol.Client) (protocol.Account, error) {
	account := protocol.Account{TermsOfServiceAgreed: true, PrivateKey: c.s.keys.account}
	if c.s.Email != "" {
		account.Contact = []string{"mailto:" + c.s.Email}
	}
	if c.s.EABKey != nil {
		// A CA may accept a binding only once, so send it only if the account does not exist.
		found, err := api.GetAccount(ctx, account)
		if p, ok := errors.AsType[protocol.Problem](err); !ok || p.Status >= http.StatusTooManyRequests {
			return found, err
		}
		binding := protocol.EAB{KeyID: c.s.EABKeyID, MACKey: base64.RawURLEncoding.EncodeToString(c.s.EABKey)}
		if err := account.SetExternalAccountBinding(ctx, api, binding); err != nil {
			return account, err
		}
	}
	return api.NewAccount(ctx, account) // returns the existing account for a known key
}

// orderSession performs the steps of one order. The library's own sequence of them cannot continue
// an order that another process has placed.
type orderSession struct {
	api       *protocol.Client
	transport *caTransport
	account   protocol.Account
	name      string
	resumed   bool // the last request of the other process may still be taking effect
}

// place creates a key and an order, and stores them in placed.
func (s *orderSession) place(ctx context.Context, replaces *x509.Certificate, placed *atomic.Pointer[placedOrder]) (order protocol.Order, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return order, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return order, err
	}
	request := protocol.Order{Identifiers: []protocol.Identifier{{Type: "dns", Value: s.name}}}
	if d, err := s.api.GetDirectory(ctx); err == nil && d.RenewalInfo != "" && replaces != nil {
		request.Replaces, _ = protocol.ARIUniqueIdentifier(replaces) // optional
	}
	order, err = s.api.NewOrder(ctx, s.account, request)
	if p, refused := errors.AsType[protocol.Problem](err); refused && request.Replaces != "" &&
		p.Type != protocol.ProblemTypeRateLimited && s.transport.retryAfter == 0 {
		// The old certificate is already replaced, or the secret and so the account has changed.
		request.Replaces = ""
		order, err = s.api.NewOrder(ctx, s.account, request)
	}
	if err == nil {
		placed.Store(&placedOrder{URL: order.Location, Key: der})
	}
	return order, err
}

// complete takes an order from any status to its certificate, and returns key and chain in PEM.
func (s *orderSession) complete(ctx context.Context, order protocol.Order, key []byte) (_ string, err error) {
	finalized := func(o protocol.Order) bool {
		return o.Status == protocol.StatusProcessing || o.Status == protocol.StatusValid
	}
	if !finalized(order) {
		for _, url := range order.Authorizations {
			if err := s.authorize(ctx, url); err != nil {
				return "", err
			}
		}
		if order, err = s.finalize(ctx, order, key); err != nil && s.resumed && s.transport.retryAfter == 0 {
			if now, getErr := s.api.GetOrder(ctx, s.account, order); getErr == nil && finalized(now) {
				order, err = now, nil
			}
		}
	}
	for err == nil && order.Status == protocol.StatusProcessing {
		component.Sleep(ctx, time.Second)
		order, err = s.api.GetOrder(ctx, s.account, order) // fails once ctx is done
	}
	switch {
	case err != nil:
		return "", err
	case order.Error != nil:
		return "", *order.Error
	case order.Status != protocol.StatusValid:
		return "", fmt.Errorf("the order has the status %q", order.Status)
	}
	chains, err := s.api.GetCertificateChain(ctx, s.account, order.Certificate)
	if err != nil {
		return "", err
	}
	if len(chains) == 0 {
		return "", errors.New("the CA returned no certificate")
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})) + string(chains[0].ChainPEM), nil
}

// authorize starts the http-01 challenge of an authorization and waits for the result. The response
// needs no setup; see [Manager.Challenge].
func (s *orderSession) authorize(ctx context.Context, url string) error {
	authz, err := s.api.GetAuthorization(ctx, s.account, url)
	if err != nil {
		return err
	}
	if authz.Status == protocol.StatusPending {
		i := slices.IndexFunc(authz.Challenges, func(c protocol.Challenge) bool { return c.Type == protocol.ChallengeTypeHTTP01 })
		if i < 0 {
			return errors.New("the CA offers no http-01 challenge for this name")
		}
		if c := authz.Challenges[i]; c.Status != protocol.StatusProcessing {
			if _, err := s.api.InitiateChallenge(ctx, s.account, c); err != nil && (!s.resumed || s.transport.retryAfter > 0) {
				return err
			}
		}
	}
	_, err = s.api.PollAuthorization(ctx, s.account, authz)
	return err
}

func (s *orderSession) finalize(ctx context.Context, order protocol.Order, der []byte) (protocol.Order, error) {
	parsed, _ := x509.ParsePKCS8PrivateKey(der)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if !ok {
		return order, errors.New("the old process handed over an invalid key")
	}
	request, err := acmez.NewCSR(key, []string{s.name})
	if err != nil {
		return order, err
	}
	return s.api.FinalizeOrder(ctx, s.account, order, request.Raw)
}

// remedies maps the error types of RFC 8555, section 6.7, to advice for the operator.
var remedies = map[string]string{
	protocol.ProblemTypeDNS:                     "point the name at the load balancers in public DNS, then reload",
	protocol.ProblemTypeConnection:              "open port 80 on every address of the name, remove dead load balancers from DNS, then reload",
	protocol.ProblemTypeUnauthorized:            "point every address of the name at a load balancer with the same acme.secret, then reload",
	protocol.ProblemTypeCAA:                     "allow this CA in the name's CAA records, then reload",
	protocol.ProblemTypeRateLimited:             "wait: the agent retries when the CA's rate limit allows",
	protocol.ProblemTypeRejectedIdentifier:      "add a certificate file for this host to listen.certificates",
	protocol.ProblemTypeInvalidContact:          "correct acme.email",
	protocol.ProblemTypeExternalAccountRequired: bindingRemedy,
}

const bindingRemedy = "set acme.eab_key_id and acme.eab_key_file to valid credentials from the CA"

// describeFailure describes an error of the ACME library. name is empty if the error occurred
// before an order was placed.
func (v *caTransport) describeFailure(err error, name string) *orderFailure {
	p, isProblem := errors.AsType[protocol.Problem](err)
	f := orderFailure{ordered: name != "", retryAfter: v.retryAfter, limit: classifyLimit(v.status, p, name)}
	f.cause, f.remedy = err.Error(), "if this persists, check that acme.directory is correct and "+
		"reachable from this host"
	if isProblem {
		f.cause = "the CA returned " +
			strings.TrimPrefix(p.Type, protocol.ProblemTypeNamespace) + ": " + p.Detail
		if name == "" && (p.Type == protocol.ProblemTypeUnauthorized || p.Type == protocol.ProblemTypeMalformed) {
			f.remedy = "if the CA requires external account binding, " + bindingRemedy
		} else if remedy := remedies[p.Type]; remedy != "" {
			f.remedy = remedy
		}
	} else if v.status == http.StatusServiceUnavailable {
		f.cause = "the CA returned status 503"
	} else if errors.As(err, new(x509.UnknownAuthorityError)) {
		f.remedy = "set acme.ca to the root certificate of the ACME server, " +
			"or install the ca-certificates package"
	}
	f.cause = strings.ReplaceAll(f.cause, ";", ",") // ";" separates cause and remedy
	return &f
}

func (c caClient) renewalInfo(ctx context.Context, leaf *x509.Certificate) (renewalWindow, error) {
	v, api := c.newSession()
	defer v.CloseIdleConnections()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pause time.Duration
	v.onLimit = func() {
		pause = min(max(v.retryAfter, minPause), maxPause)
		cancel() // the library would repeat the request
	}
	info, err := api.GetRenewalInfo(ctx, leaf)
	a := renewalWindow{from: info.SuggestedWindow.Start, until: info.SuggestedWindow.End, pause: pause}
	if info.RetryAfter != nil {
		a.retryAfter = time.Until(*info.RetryAfter)
	}
	return a, err
}
