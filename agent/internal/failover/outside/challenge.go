package outside

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip/node"
)

const (
	challengePath         = "/.well-known/acme-challenge/"
	challengeTimeout      = 5 * time.Second
	maxChallengeRedirects = 5
	maxChallengeBody      = 1024
)

// Outcome is the result of a challenge test. The values are ordered from best to worst.
type Outcome int

// The outcomes. Only Failed is a reason to delay an order.
const (
	Passed Outcome = iota + 1
	Inconclusive
	Failed
)

// ChallengeResult says whether the CA would receive the right response to an http-01 challenge.
type ChallengeResult struct {
	Outcome Outcome
	Problem string // names the address that fails; may be empty if the test is inconclusive
}

// TestChallenge requests the challenge with the given token at each published address of name, as a
// CA does. want is the key authorization.
func (c *Checker) TestChallenge(ctx context.Context, name, token, want string) ChallengeResult {
	c.mu.Lock()
	s, isDNSBlocked := c.settings, c.isDNSBlocked
	c.mu.Unlock()
	if isDNSBlocked { // do not let each of many orders wait for a timeout
		return ChallengeResult{Outcome: Inconclusive}
	}
	var result ChallengeResult
	r, ok := c.check(ctx, name)
	switch {
	case !ok || r.err != nil:
		return ChallengeResult{Outcome: Inconclusive}
	case len(r.addresses) == 0:
		result = ChallengeResult{Failed, name + " has no address in DNS"}
	default:
		result = c.testAddresses(ctx, s, name, r.addresses, token, want)
	}
	if result.Outcome == Failed && c.hasInternalView(ctx, name, r.addresses) {
		result.Outcome = Inconclusive
	}
	return result
}

// hasInternalView reports whether this host's resolver has an address for name that is not
// published. A private CA may use that view of DNS.
func (c *Checker) hasInternalView(ctx context.Context, name string, published []address) bool {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addrs, _ := c.cfg.LookUp(ctx, "ip", name) // without addresses, there is no other view
	return slices.ContainsFunc(addrs, func(addr netip.Addr) bool {
		return !slices.ContainsFunc(published, func(a address) bool { return a.addr == addr.Unmap() })
	})
}

func (c *Checker) testAddresses(ctx context.Context, s *Settings, name string, addrs []address, token, want string) ChallengeResult {
	results, local := make([]ChallengeResult, len(addrs)), c.cfg.LocalAddrs()
	var wg sync.WaitGroup
	for i, a := range addrs {
		wg.Go(func() {
			var res challengeResponse
			if a.addr.IsGlobalUnicast() {
				res = c.fetchChallenge(ctx, name, a.addr, token)
			}
			isDirect := s.ListensOn80 && (a.isNotSelf || HasPublicAddr(local, a.addr))
			results[i] = judgeChallenge(a, res, want, isDirect)
		})
	}
	wg.Wait()
	return combineChallenges(name, addrs, results)
}

// challengeResponse is zero if no response arrived.
type challengeResponse struct {
	status int
	body   string
}

// fetchChallenge follows redirects only to the standard ports of the same address.
func (c *Checker) fetchChallenge(ctx context.Context, name string, addr netip.Addr, token string) challengeResponse {
	client := &http.Client{
		Timeout: challengeTimeout,
		CheckRedirect: func(req *http.Request, via []*http.Request) error {
			isStandardPort := slices.Contains([]string{"", "80", "443"}, req.URL.Port())
			if len(via) > maxChallengeRedirects || !strings.EqualFold(req.URL.Hostname(), name) || !isStandardPort {
				return http.ErrUseLastResponse
			}
			return nil
		},
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, hostPort string) (net.Conn, error) {
				_, port, _ := net.SplitHostPort(hostPort)
				return c.cfg.Dial(ctx, &net.Dialer{Timeout: connectTimeout}, network, net.JoinHostPort(addr.String(), port))
			},
			TLSClientConfig:     &tls.Config{InsecureSkipVerify: true}, // CAs do not verify it either
			TLSHandshakeTimeout: handshakeTimeout, DisableKeepAlives: true, MaxResponseHeaderBytes: maxHeaderBytes,
		},
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+name+challengePath+token, nil)
	if err != nil {
		return challengeResponse{}
	}
	req.Header.Set("User-Agent", userAgent)
	res, err := client.Do(req)
	if err != nil {
		return challengeResponse{}
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxChallengeBody)) // a partial body is a wrong one
	return challengeResponse{res.StatusCode, strings.TrimSpace(string(body))}
}

// judgeChallenge judges the response of one address. isDirect is false if NAT or a forwarded port
// may give the CA another response than this host.
func judgeChallenge(a address, res challengeResponse, want string, isDirect bool) ChallengeResult {
	token, _, _ := strings.Cut(want, ".")
	wrongResponse := fmt.Sprintf("responds to the challenge with status %d", res.status)
	switch {
	case res.status == http.StatusOK && res.body == want:
		return ChallengeResult{Outcome: Passed}
	case res.status == 0 && a.state == stateDead && a.Kind == Silent:
		return ChallengeResult{Failed, "does not respond"}
	case res.status == 0:
		return ChallengeResult{Inconclusive, "does not respond to this host on port 80"}
	case strings.HasPrefix(res.body, token+"."):
		return ChallengeResult{Inconclusive, "uses another account at the CA"}
	case res.status != http.StatusOK && res.status != http.StatusNotFound: // a CDN may treat the CA differently
		return ChallengeResult{Inconclusive, wrongResponse}
	case a.Kind == Unmanaged: // it responds only to challenges that it expects
		return ChallengeResult{Outcome: Inconclusive}
	case res.status == http.StatusOK:
		wrongResponse = "responds to the challenge with another page"
	}
	if isDirect && node.IsPublicAddr(a.addr) {
		return ChallengeResult{Failed, wrongResponse}
	}
	return ChallengeResult{Inconclusive, wrongResponse}
}

// combineChallenges returns the worst result, with the name and the address in its problem.
func combineChallenges(name string, addrs []address, results []ChallengeResult) (worst ChallengeResult) {
	hasIPv4 := addrs[0].addr.Is4() // they are sorted
	for i, r := range results {
		a := addrs[i]
		if a.addr.Is6() && a.Kind == Silent && hasIPv4 {
			r.Outcome = min(r.Outcome, Inconclusive) // CAs fall back to IPv4
		}
		if r.Outcome > worst.Outcome || (r.Outcome == worst.Outcome && worst.Problem == "") {
			worst = r
			if r.Problem != "" {
				worst.Problem = fmt.Sprintf("%s points at %s, which %s", name, a.describe(), r.Problem)
			}
		}
	}
	return worst
}
