package dnszone

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/miekg/dns"
)

type rfc2136 struct {
	server, keyName, algorithm, secret string
	solver                             *Solver // opens the connections
}

// NewRFC2136 returns a provider for s that sends dynamic updates to server, a host:port, and signs
// them with a TSIG key. algorithm is a name such as "hmac-sha256".
func NewRFC2136(s *Solver, server, keyName, algorithm string, key []byte) Provider {
	return &rfc2136{server, dns.CanonicalName(keyName), dns.CanonicalName(algorithm), base64.StdEncoding.EncodeToString(key), s}
}

func (p *rfc2136) add(ctx context.Context, r Record) error {
	return p.update(ctx, r, (*dns.Msg).Insert)
}

func (p *rfc2136) remove(ctx context.Context, r Record) error {
	return p.update(ctx, r, (*dns.Msg).Remove)
}

// replaceAddresses makes the old set a prerequisite (RFC 2136, section 2.4). It also inserts the
// remaining records, which updates their TTL.
func (p *rfc2136) replaceAddresses(ctx context.Context, c Change) error {
	req := new(dns.Msg).SetUpdate(c.zone)
	req.Used(c.newRecords(c.Old...))
	if len(c.Old) == 0 {
		req.RRsetNotUsed(c.newRecords(c.New[0]))
	}
	req.Insert(c.newRecords(c.Own...))
	for _, addr := range c.Old {
		if !slices.Contains(c.New, addr) {
			req.Remove(c.newRecords(addr))
		}
	}
	return p.send(ctx, req)
}

// checkCredentials removes a record that cannot exist, so that the server applies its access rules.
func (p *rfc2136) checkCredentials(ctx context.Context, c Change) error {
	unused := netip.IPv6LinkLocalAllNodes()
	if c.kind == dns.TypeA {
		unused = netip.AddrFrom4([4]byte{224, 0, 0, 1})
	}
	req := new(dns.Msg).SetUpdate(c.zone)
	req.Used(c.newRecords(c.Old...))
	req.Remove(c.newRecords(unused))
	return p.send(ctx, req)
}

func (c Change) newRecords(addrs ...netip.Addr) (records []dns.RR) {
	h := dns.RR_Header{Name: c.name, Rrtype: c.kind, Class: dns.ClassINET, Ttl: uint32(c.TTL.Seconds())}
	for _, addr := range addrs {
		if c.kind == dns.TypeA {
			records = append(records, &dns.A{Hdr: h, A: addr.AsSlice()})
		} else {
			records = append(records, &dns.AAAA{Hdr: h, AAAA: addr.AsSlice()})
		}
	}
	return records
}

func (p *rfc2136) remedy(table string) string {
	return "check " + table + ".server, key_name, key_algorithm and key_file, and that the server " +
		"lets this key update the record, then reload"
}

// maxClockSkew is the difference between clocks that a signature allows, in seconds.
const maxClockSkew = 300

func (p *rfc2136) update(ctx context.Context, r Record, edit func(*dns.Msg, []dns.RR)) error {
	req := new(dns.Msg).SetUpdate(r.Zone)
	edit(req, []dns.RR{&dns.TXT{
		Hdr: dns.RR_Header{Name: r.Name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: 0}, // not to be cached
		Txt: []string{r.Value},
	}})
	return p.send(ctx, req)
}

func (p *rfc2136) send(ctx context.Context, req *dns.Msg) error {
	_, _, err := p.exchange(ctx, "tcp", req)
	return err
}

// query is signed, because a server with several views of the zone may select one by the key.
func (p *rfc2136) query(ctx context.Context, network, name string, kind uint16) (res *dns.Msg, from string, err error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	req := new(dns.Msg).SetQuestion(name, kind)
	req.RecursionDesired = false
	res, from, err = p.exchange(ctx, network, req)
	return res, from, checkAuthority(ctx, res, err, p.server, name)
}

// exchange sends a signed message, and requires a signed response.
func (p *rfc2136) exchange(ctx context.Context, network string, req *dns.Msg) (res *dns.Msg, from string, err error) {
	res, from, err = p.exchangeWith(ctx, network, req, p.algorithm)
	switch {
	case res == nil:
	case res.Rcode == dns.RcodeNXRrset || res.Rcode == dns.RcodeYXRrset:
		err = ErrConflict
	case res.Rcode != dns.RcodeSuccess && (res.Rcode != dns.RcodeNameError || res.Opcode != dns.OpcodeQuery):
		code := dns.RcodeToString[res.Rcode]
		if t := res.IsTsig(); t != nil && t.Error != 0 {
			code += " (" + dns.RcodeToString[int(t.Error)] + ")"
		}
		err = fmt.Errorf("%s responded with %s", p.server, code)
		if res.Rcode == dns.RcodeNotAuth {
			err = p.explainRejectedKey(ctx, req.Question[0].Name, err)
		}
	case err == nil && res.IsTsig() == nil:
		err = errors.New("the response is not signed")
	}
	return res, from, err
}

func (p *rfc2136) exchangeWith(ctx context.Context, network string, req *dns.Msg, algorithm string) (*dns.Msg, string, error) {
	req.SetTsig(p.keyName, algorithm, maxClockSkew, time.Now().Unix())
	// The client's own timeout must not come before that of ctx.
	client := &dns.Client{Net: network, Timeout: time.Hour, TsigSecret: map[string]string{p.keyName: p.secret}}
	return p.solver.exchange(ctx, client, p.server, req)
}
