package setup

import (
	"context"
	"errors"
	"net"
	"testing"
)

// TestMain keeps the lookups of the sites' names off the network.
func TestMain(m *testing.M) {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, errors.New("tests have no name server")
	}}
	m.Run()
}
