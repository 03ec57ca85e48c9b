package urlcheck

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"syscall"
	"time"

	"backhand/gossip/doctor"
)

// maxAddresses limits the addresses of one name that are tried.
const maxAddresses = 16

// connect resolves u's host, connects and completes the TLS handshake. It returns nil on failure.
func (c *checker) connect(ctx context.Context, u *url.URL) net.Conn {
	addrs := c.resolve(ctx, u.Hostname())
	if len(addrs) == 0 {
		return nil
	}
	conn := c.dial(ctx, addrs[:min(len(addrs), maxAddresses)], portOf(u))
	if conn == nil || u.Scheme == "http" {
		return conn
	}
	return c.handshake(ctx, conn, u.Hostname())
}

func (c *checker) resolve(ctx context.Context, host string) []netip.Addr {
	if c.Resolve.IsValid() && host == c.start.Hostname() {
		c.add(doctor.Note, "dns", fmt.Sprintf("not tested: using %v for %s", c.Resolve, host), "")
		return []netip.Addr{c.Resolve}
	}
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr}
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	addrs, err := c.Lookup(ctx, "ip", host)
	dnsErr, _ := errors.AsType[*net.DNSError](err)
	switch {
	case dnsErr != nil && dnsErr.IsNotFound, err == nil && len(addrs) == 0:
		c.add(doctor.Fail, "dns", host+" has no address",
			"add an A or AAAA record for the front, or give its address with --resolve")
	case err != nil:
		c.add(doctor.Fail, "dns", err.Error(), "check the name servers in /etc/resolv.conf")
	default:
		for i := range addrs {
			addrs[i] = addrs[i].Unmap()
		}
		c.add(doctor.OK, "dns", fmt.Sprintf("%s resolves to %v", host, addrs), "")
		return addrs
	}
	return nil
}

// dial connects to every address and keeps the first connection. A dead address is only a note if
// another works, because clients try the next.
func (c *checker) dial(ctx context.Context, addrs []netip.Addr, port string) net.Conn {
	conns, errs := make([]net.Conn, len(addrs)), make([]error, len(addrs))
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			dialer := net.Dialer{Timeout: c.Timeout}
			conns[i], errs[i] = dialer.DialContext(ctx, "tcp", net.JoinHostPort(addr.String(), port))
		})
	}
	wg.Wait()
	first, state := slices.Index(errs, nil), doctor.Note
	if first < 0 {
		state = doctor.Fail
	}
	for i, err := range errs {
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			c.add(state, "connection", err.Error(),
				"start the agent there, and check that it has a [[listen]] on port "+port)
		case err != nil:
			c.add(state, "connection", err.Error(),
				"check that the address is correct, the host is up, and firewalls allow TCP port "+port)
		case i == first:
			c.add(doctor.OK, "connection", "connected to "+conns[i].RemoteAddr().String(), "")
		default:
			_ = conns[i].Close()
		}
	}
	if first < 0 {
		return nil
	}
	return conns[first]
}

// handshake starts TLS on conn and verifies the certificate. On failure it closes conn.
func (c *checker) handshake(ctx context.Context, conn net.Conn, host string) net.Conn {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	client := tls.Client(conn, &tls.Config{
		ServerName: host, RootCAs: c.Roots, NextProtos: []string{"h2", "http/1.1"},
	})
	err := client.HandshakeContext(ctx)
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		c.add(doctor.Fail, "certificate", invalid.Err.Error(), certificateRemedy(invalid.Err))
	} else if errors.As(err, new(tls.RecordHeaderError)) {
		c.add(doctor.Fail, "tls", "the server does not speak TLS on this port",
			"add certificates to its [[listen]], or use http://")
	} else if err != nil {
		c.add(doctor.Fail, "tls", "the handshake failed: "+err.Error(),
			"check that the [[listen]] has a certificate for "+host+
				"; with log.level = \"debug\", the agent logs the cause")
	}
	if err != nil {
		_ = conn.Close()
		return nil
	}
	state := client.ConnectionState()
	c.add(doctor.OK, "tls", tls.VersionName(state.Version), "")
	leaf := state.PeerCertificates[0]
	text := fmt.Sprintf("valid for %s until %s, issued by %v",
		host, leaf.NotAfter.UTC().Format(time.DateTime+" MST"), leaf.Issuer)
	// Certificates are usually renewed with a third of their lifetime left.
	if time.Until(leaf.NotAfter) < min(leaf.NotAfter.Sub(leaf.NotBefore)/6, 14*24*time.Hour) {
		c.add(doctor.Note, "certificate", text, "it expires soon, so check that renewal works")
	} else {
		c.add(doctor.OK, "certificate", text, "")
	}
	return client
}

func certificateRemedy(err error) string {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case errors.As(err, new(x509.HostnameError)):
		return "add a certificate for this name to the [[listen]]"
	case isInvalid && invalid.Reason == x509.Expired:
		return "renew the certificate, or correct this host's clock"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "serve the full chain (fullchain.pem), or give a private CA with --ca"
	}
	return "replace the certificate"
}
