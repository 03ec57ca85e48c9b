package acme

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	protocol "github.com/mholt/acmez/v3/acme"
)

// certAuthority is the interface to a CA.
type certAuthority interface {
	// order returns a new private key and its certificate chain in PEM.
	order(ctx context.Context, name string, replaces *x509.Certificate) (string, *orderFailure)
	renewalInfo(ctx context.Context, leaf *x509.Certificate) (renewalWindow, error)
}

// orderFailure describes a failed attempt to obtain a certificate.
type orderFailure struct {
	cause, remedy string
	ordered       bool          // an order was placed and counts against rate limits
	retryAfter    time.Duration // delay requested by the CA
}

// caClient implements certAuthority with the configured ACME server.
type caClient struct{ s *activeSettings }

func newClient(s *activeSettings) certAuthority { return caClient{s} }

// caTransport is the HTTP transport for one order or renewal info query.
type caTransport struct {
	*http.Transport
	retryAfter time.Duration // from the last 429 or 503 response
}

func (c caClient) newSession() (*caTransport, *protocol.Client) {
	v := &caTransport{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: &tls.Config{RootCAs: c.s.Roots}, MaxResponseHeaderBytes: 64 << 10,
		TLSHandshakeTimeout: 30 * time.Second,
	}}
	return v, &protocol.Client{Directory: c.s.Directory, UserAgent: "backhand", HTTPClient: &http.Client{Transport: v, Timeout: 30 * time.Second}}
}

// RoundTrip limits the response size and records Retry-After; the ACME library does neither.
func (v *caTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	res, err := v.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	res.Body = http.MaxBytesReader(nil, res.Body, 1<<20)
	if res.StatusCode == http.StatusTooManyRequests || res.StatusCode == http.StatusServiceUnavailable {
		after := res.Header.Get("Retry-After")
		if seconds, err := strconv.ParseUint(after, 10, 32); err == nil {
			v.retryAfter = time.Duration(seconds) * time.Second
		} else if at, err := http.ParseTime(after); err == nil {
			v.retryAfter = time.Until(at)
		}
	}
	return res, nil
}

// noopSolver is an http-01 solver that needs no setup, because Manager.Challenge is stateless.
type noopSolver struct{ presented bool }

func (a *noopSolver) Present(context.Context, protocol.Challenge) error {
	a.presented = true
	return nil
}
func (*noopSolver) CleanUp(context.Context, protocol.Challenge) error { return nil }

func (c caClient) order(ctx context.Context, name string, replaces *x509.Certificate) (string, *orderFailure) {
	v, api := c.newSession()
	defer v.CloseIdleConnections()
	account := protocol.Account{TermsOfServiceAgreed: true, PrivateKey: c.s.keys.account}
	if c.s.Email != "" {
		account.Contact = []string{"mailto:" + c.s.Email}
	}
	account, err := api.NewAccount(ctx, account) // returns the existing account for a known key
	if err != nil {
		return "", describeFailure(err, orderFailure{retryAfter: v.retryAfter})
	}
	if d, err := api.GetDirectory(ctx); err != nil || d.RenewalInfo == "" {
		replaces = nil
	}
	var challenge noopSolver
	text, err := obtainCertificate(ctx, api, account, &challenge, name, replaces)
	if p, refused := errors.AsType[protocol.Problem](err); refused && replaces != nil && !challenge.presented && p.Type != protocol.ProblemTypeRateLimited {
		// If the secret was changed, the old certificate belongs to another account.
		text, err = obtainCertificate(ctx, api, account, &challenge, name, nil)
	}
	if err != nil {
		return "", describeFailure(err, orderFailure{ordered: true, retryAfter: v.retryAfter})
	}
	return text, nil
}

func obtainCertificate(ctx context.Context, api *protocol.Client, account protocol.Account, challenge *noopSolver, name string, replaces *x509.Certificate) (string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return "", err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return "", err
	}
	request, err := acmez.NewCSR(key, []string{name})
	if err != nil {
		return "", err
	}
	order, err := acmez.OrderParametersFromCSR(account, request)
	if err != nil {
		return "", err
	}
	order.Replaces = replaces
	library := acmez.Client{Client: api, ChallengeSolvers: map[string]acmez.Solver{protocol.ChallengeTypeHTTP01: challenge}}
	chains, err := library.ObtainCertificate(ctx, order)
	if err != nil {
		return "", err
	}
	if len(chains) == 0 {
		return "", errors.New("the CA returned no certificate")
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})) + string(chains[0].ChainPEM), nil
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
	protocol.ProblemTypeExternalAccountRequired: "set acme.directory to a CA that does not require external account binding",
}

// describeFailure fills in the cause and remedy of f from an error of the ACME library.
func describeFailure(err error, f orderFailure) *orderFailure {
	f.cause, f.remedy = err.Error(), "if this persists, check that acme.directory is correct and "+
		"reachable from this host"
	if p, ok := errors.AsType[protocol.Problem](err); ok {
		f.cause = "the CA returned " +
			strings.TrimPrefix(p.Type, protocol.ProblemTypeNamespace) + ": " + p.Detail
		if remedy := remedies[p.Type]; remedy != "" {
			f.remedy = remedy
		}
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
	info, err := api.GetRenewalInfo(ctx, leaf)
	a := renewalWindow{from: info.SuggestedWindow.Start, until: info.SuggestedWindow.End}
	if info.RetryAfter != nil {
		a.retryAfter = time.Until(*info.RetryAfter)
	}
	return a, err
}
