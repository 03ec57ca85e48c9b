package dnszone

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/miekg/dns"
)

// CredentialError is a provider's rejection of a key, for a known reason.
type CredentialError struct {
	Cause string
	// Algorithm is the one with which the server accepts the TSIG key, or "" for an API token.
	Algorithm string
	advice    error // an *Error, once the table of the settings is known
}

func (e *CredentialError) Error() string { return e.Cause }
func (e *CredentialError) Unwrap() error { return e.advice }

// Remedy returns the advice for the settings in table.
func (e *CredentialError) Remedy(table string) string {
	if e.Algorithm != "" {
		return fmt.Sprintf("set %s.key_algorithm = %q, then reload", table, e.Algorithm)
	}
	return "put only an API token with Zone:Read and DNS:Edit in " + table + ".key_file, then reload"
}

// newError returns an error with advice for a provider's failure.
func (s *Solver) newError(cause string, err error, table, hint string) error {
	if rejected, ok := errors.AsType[*CredentialError](err); ok {
		return &CredentialError{cause, rejected.Algorithm, &Error{cause, rejected.Remedy(table)}}
	}
	return &Error{cause, s.Provider.remedy(table) + hint}
}

// globalAPIKey matches the key to a whole Cloudflare account, which needs other headers than a
// token.
var globalAPIKey = regexp.MustCompile(`^([0-9a-f]{37}|cfk_\w+)$`)

// explainRejectedToken adds the cause to err if the token is evidently something else.
func explainRejectedToken(token string, err error) error {
	switch {
	case strings.HasPrefix(strings.ToLower(token), "bearer"):
		return &CredentialError{Cause: fmt.Sprintf(`the key begins with "Bearer", which is no part of a token (%v)`, err)}
	case globalAPIKey.MatchString(token):
		return &CredentialError{Cause: fmt.Sprintf("the key looks like the Global API Key, not like an API token (%v)", err)}
	}
	return err
}

var tsigAlgorithms = []string{dns.HmacSHA256, dns.HmacSHA512, dns.HmacSHA384, dns.HmacSHA224, dns.HmacSHA1}

// explainRejectedKey adds the cause to err if the server accepts the key with another algorithm. A
// server reports that like an unknown key.
func (p *rfc2136) explainRejectedKey(ctx context.Context, name string, err error) error {
	for _, algorithm := range tsigAlgorithms {
		if algorithm == p.algorithm {
			continue
		}
		res, _, signErr := p.exchangeWith(ctx, "tcp", new(dns.Msg).SetQuestion(name, dns.TypeSOA), algorithm)
		if res == nil {
			break
		}
		if t := res.IsTsig(); signErr == nil && t != nil && t.Error == 0 {
			cause := fmt.Sprintf("%v, because the key's algorithm is %s, not %s", err, trimDot(algorithm), trimDot(p.algorithm))
			return &CredentialError{Cause: cause, Algorithm: trimDot(algorithm)}
		}
	}
	return err
}
