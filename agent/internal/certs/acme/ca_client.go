package acme

import (
	"cmp"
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
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	protocol "github.com/mholt/acmez/v3/acme"

	"backhand/agent/internal/failover/dnszone"
	"backhand/gossip/pace"
)

// certAuthority is the interface to a CA.
type certAuthority interface {
	// order returns a new private key and its certificate chain in PEM.
	order(ctx context.Context, req orderRequest) (string, *orderFailure)
	renewalInfo(ctx context.Context, leaf *x509.Certificate) (renewalWindow, error)
}

// orderRequest describes one attempt to obtain a certificate.
type orderRequest struct {
	name     string
	replaces *x509.Certificate  // nil for the first certificate
	resume   *placedOrder       // the order to continue; nil to place one
	onPlaced func(*placedOrder) // called when the CA has accepted a new order
	dns      *dnsChallenge      // nil to use the http-01 challenge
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
	fate          orderFate
}

// orderFate is the state of the order after a failed attempt.
type orderFate int

const (
	orderOver      orderFate = iota // none was placed, or it cannot succeed
	orderUnknown                    // the CA does not know the order, or it is another account's
	orderOpen                       // the next attempt continues it
	orderSlow                       // like orderOpen, but the attempt only ran out of time
	orderPostponed                  // like orderOpen, but nothing failed; see errTXTCached
)

// caClient implements certAuthority with the configured ACME server.
type caClient struct{ s *activeSettings }

func newClient(s *activeSettings) certAuthority { return caClient{s} }

// caTransport is the HTTP transport for one order or renewal info query.
type caTransport struct {
	*http.Transport
	status     int           // of the last response
	retryAfter time.Duration // from the last response, if its status is 429 or 503
	links      []string      // Link headers of the last response that explain an error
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

// explanatoryLink matches the links that RFC 8555 adds to errors, in sections 6.6 and 7.3.3.
var explanatoryLink = regexp.MustCompile(`<([^<>\s]+)>\s*;\s*rel="?(?:help|terms-of-service)\b`)

// RoundTrip limits the response size, and records headers that the ACME library does not return.
func (v *caTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	v.status = 0
	v.retryAfter = 0
	v.links = nil
	res, err := v.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	res.Body, v.status = http.MaxBytesReader(nil, res.Body, 1<<20), res.StatusCode
	for _, header := range res.Header.Values("Link") {
		for _, m := range explanatoryLink.FindAllStringSubmatch(header, -1) {
			v.links = append(v.links, m[1])
		}
	}
	if v.status == http.StatusTooManyRequests || v.status == http.StatusServiceUnavailable {
		v.retryAfter = pace.RetryAfter(res.Header.Get("Retry-After"), time.Now(), maxBackoff)
		if v.onLimit != nil {
			v.onLimit()
		}
	}
	if v.retryAfter > maxImmediateRetry {
		res.StatusCode = http.StatusTooManyRequests // the library does not repeat these
	}
	return res, nil
}

// wasRejected reports whether the last response was an error that repeating would not change.
func (v *caTransport) wasRejected() bool {
	return v.status/100 == 4 && v.status != http.StatusTooManyRequests && v.status != http.StatusRequestTimeout
}

func (c caClient) order(ctx context.Context, req orderRequest) (string, *orderFailure) {
	v, api := c.newSession()
	defer v.CloseIdleConnections()
	account, err := c.findAccount(ctx, api)
	s := &orderSession{
		api: api, transport: v, account: account, name: req.name, profile: c.s.Profile, dns: req.dns,
		placed: req.resume, resumed: req.resume != nil,
	}
	if s.resumed {
		s.fate = orderOpen
	}
	var text string
	if err != nil {
		req.name = ""
	} else {
		text, err = s.run(ctx, req)
	}
	if errors.Is(err, errTXTCached) {
		s.fate = orderPostponed
	}
	if err != nil {
		f := v.describeFailure(err, req.name)
		f.fate = s.fate
		if p, _ := errors.AsType[protocol.Problem](err); req.dns != nil && req.name != "" &&
			(p.Type == protocol.ProblemTypeDNS || p.Type == protocol.ProblemTypeUnauthorized) {
			f.remedy = dnsRemedy
		}
		return "", f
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
// an order from an earlier attempt.
type orderSession struct {
	api       *protocol.Client
	transport *caTransport
	account   protocol.Account
	name      string
	profile   string
	dns       *dnsChallenge
	placed    *placedOrder
	fate      orderFate // if the current step fails
	resumed   bool      // the last request of the previous attempt may still be taking effect
}

// run places or fetches the order, completes it, and returns key and chain in PEM.
func (s *orderSession) run(ctx context.Context, req orderRequest) (_ string, err error) {
	var order protocol.Order
	if s.resumed {
		order, err = s.api.GetOrder(ctx, s.account, protocol.Order{Location: s.placed.URL})
		if err != nil && s.transport.wasRejected() {
			s.fate = orderUnknown
		}
	} else {
		order, err = s.place(ctx, req.replaces)
		if err == nil && order.Location != "" {
			s.fate = orderOpen
			req.onPlaced(s.placed)
		}
	}
	if err != nil {
		return "", err
	}
	order, err = s.complete(ctx, order)
	if err != nil {
		// A problem in a successful response is the error of an authorization.
		_, isProblem := errors.AsType[protocol.Problem](err)
		if order.Status == protocol.StatusInvalid || (isProblem && (s.transport.status/100 == 2 || s.transport.wasRejected())) {
			s.fate = orderOver
		}
		return "", err
	}
	chains, err := s.api.GetCertificateChain(ctx, s.account, order.Certificate)
	if err != nil {
		return "", err
	}
	if len(chains) == 0 {
		return "", errors.New("the CA returned no certificate")
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: s.placed.Key})) + string(chains[0].ChainPEM), nil
}

// place creates a key and an order, and stores them in s.placed.
func (s *orderSession) place(ctx context.Context, replaces *x509.Certificate) (order protocol.Order, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return order, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return order, err
	}
	d, err := s.api.GetDirectory(ctx)
	if err == nil {
		err = checkProfile(d, s.profile)
	}
	if err != nil {
		return order, err
	}
	request := protocol.Order{Identifiers: []protocol.Identifier{{Type: "dns", Value: s.name}}, Profile: s.profile}
	if d.RenewalInfo != "" && replaces != nil {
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
		s.placed = &placedOrder{URL: order.Location, Key: der}
	}
	return order, err
}

var errUnknownProfile = errors.New("the CA does not offer the profile")

func checkProfile(d protocol.Directory, profile string) error {
	var offered []string
	if d.Meta != nil {
		offered = slices.Sorted(maps.Keys(d.Meta.Profiles))
	}
	if profile == "" || slices.Contains(offered, profile) {
		return nil
	}
	return fmt.Errorf("%w %q (it offers %s)", errUnknownProfile, profile, cmp.Or(strings.Join(offered, ", "), "none"))
}

// maxPollDelay limits the growing delay between queries for an order that the CA is processing.
const maxPollDelay = 8 * time.Second

// complete takes an order from any status to valid. It always returns the last known state.
func (s *orderSession) complete(ctx context.Context, order protocol.Order) (_ protocol.Order, err error) {
	finalized := func(o protocol.Order) bool {
		return o.Status == protocol.StatusProcessing || o.Status == protocol.StatusValid
	}
	if !finalized(order) {
		for _, url := range order.Authorizations { // these have the error of an invalid order
			if err := s.authorize(ctx, url); err != nil {
				return order, err
			}
		}
	}
	if !finalized(order) && order.Status != protocol.StatusInvalid {
		// An earlier request may have finalized the order, although its response was lost.
		order, err = s.finalize(ctx, order, s.placed.Key)
		if err != nil && s.transport.retryAfter == 0 {
			first := *s.transport
			if now, getErr := s.api.GetOrder(ctx, s.account, order); getErr == nil && finalized(now) {
				order, err = now, nil
			} else {
				*s.transport = first // describes err
			}
		}
	}
	for delay := time.Second; err == nil && order.Status == protocol.StatusProcessing; delay = min(2*delay, maxPollDelay) {
		pace.Sleep(ctx, delay)
		order, err = s.api.GetOrder(ctx, s.account, order) // fails once ctx is done
	}
	switch {
	case order.Status == protocol.StatusInvalid && order.Error != nil:
		return order, *order.Error
	case err != nil && order.Status != protocol.StatusInvalid:
		return order, err
	case order.Status != protocol.StatusValid:
		return order, fmt.Errorf("the order has the status %q", order.Status)
	}
	return order, nil
}

// authorize starts the challenge of an authorization and waits for the result. The response to an
// http-01 challenge needs no setup; see [Manager.Challenge].
func (s *orderSession) authorize(ctx context.Context, url string) error {
	authz, err := s.api.GetAuthorization(ctx, s.account, url)
	if err != nil {
		return err
	}
	kind := protocol.ChallengeTypeHTTP01
	if s.dns != nil {
		kind = protocol.ChallengeTypeDNS01
		defer s.dns.cleanUp(ctx)
	}
	i := slices.IndexFunc(authz.Challenges, func(c protocol.Challenge) bool { return c.Type == kind })
	switch {
	case authz.Status != protocol.StatusPending:
		if s.dns != nil && s.resumed && i >= 0 {
			// The node that added the record may never return. An error must not fail the order.
			if r, err := s.dns.solver.Locate(ctx, s.name, authz.Challenges[i].DNS01KeyAuthorization()); err == nil {
				_ = s.dns.track(r)
			}
		}
	case i < 0:
		return fmt.Errorf("the CA offers no %s challenge for this name", kind)
	default:
		c := authz.Challenges[i]
		if s.dns != nil {
			if err := s.dns.publish(ctx, c.DNS01KeyAuthorization(), c.Status == protocol.StatusProcessing); err != nil {
				return err
			}
			defer s.dns.endValidation(ctx)
		}
		if c.Status != protocol.StatusProcessing {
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
		return order, errors.New("the stored key of the order is invalid")
	}
	request, err := acmez.NewCSR(key, []string{s.name})
	if err != nil {
		return order, err
	}
	return s.api.FinalizeOrder(ctx, s.account, order, request.Raw)
}

// remedies maps the error types of RFC 8555, section 6.7, to advice for the operator.
var remedies = map[string]string{
	protocol.ProblemTypeDNS:                     "point the name at the fronts in public DNS, then reload",
	protocol.ProblemTypeConnection:              "open port 80 on every address of the name, remove dead fronts from DNS, then reload",
	protocol.ProblemTypeUnauthorized:            "point every address of the name at a front with the same acme.secret, then reload",
	protocol.ProblemTypeCAA:                     "allow this CA in the name's CAA records, then reload",
	protocol.ProblemTypeRateLimited:             "follow the CA's instructions, if any, or wait: the agent retries when the rate limit allows",
	protocol.ProblemTypeUserActionRequired:      "follow the CA's instructions, then reload",
	protocol.ProblemTypeRejectedIdentifier:      "add a certificate file for this host to listen.certificates",
	protocol.ProblemTypeInvalidContact:          "correct acme.email",
	protocol.ProblemTypeExternalAccountRequired: bindingRemedy,
}

const (
	bindingRemedy = "set acme.eab_key_id and acme.eab_key_file to valid credentials from the CA"
	dnsRemedy     = "check that the provider changes the public zone, or raise acme.dns.propagation_delay, then reload" +
		dnszone.SplitHorizonHint
)

// describeFailure describes an error of the ACME library. name is empty if the error occurred
// before an order was placed.
func (v *caTransport) describeFailure(err error, name string) *orderFailure {
	p, isProblem := errors.AsType[protocol.Problem](err)
	f := orderFailure{ordered: name != "", retryAfter: v.retryAfter, limit: classifyLimit(v.status, p, name)}
	f.cause, f.remedy = err.Error(), "if this persists, check that acme.directory is correct and "+
		"reachable from this host"
	if isProblem {
		f.cause = "the CA returned " + describeProblem(p)
		if name == "" && (p.Type == protocol.ProblemTypeUnauthorized || p.Type == protocol.ProblemTypeMalformed) {
			f.remedy = "if the CA requires external account binding, " + bindingRemedy
		} else if remedy := remedies[p.Type]; remedy != "" {
			f.remedy = remedy
		}
	} else if e, ok := errors.AsType[*dnszone.Error](err); ok {
		f.remedy = e.Remedy
	} else if errors.Is(err, errUnknownProfile) {
		f.remedy, f.ordered = "correct or remove acme.profile, then reload", false
	} else if v.status == http.StatusServiceUnavailable {
		f.cause = "the CA returned status 503"
	} else if errors.As(err, new(x509.UnknownAuthorityError)) {
		f.remedy = "set acme.ca to the root certificate of the ACME server, " +
			"or install the ca-certificates package"
	}
	for _, link := range v.links {
		if v.status >= http.StatusBadRequest && !strings.Contains(f.cause, link) {
			f.cause += " See " + link
		}
	}
	return &f
}

// describeProblem returns all text and links of a problem document.
func describeProblem(p protocol.Problem) string {
	text := strings.TrimPrefix(p.Type, protocol.ProblemTypeNamespace) + ": " + cmp.Or(p.Detail, p.Title)
	if p.Instance != "" {
		text += " See " + p.Instance
	}
	for _, sub := range p.Subproblems {
		text += " - " + describeProblem(sub.Problem)
	}
	return text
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
