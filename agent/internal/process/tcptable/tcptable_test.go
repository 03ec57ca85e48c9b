package tcptable

import (
	"net/netip"
	"strings"
	"testing"
	"testing/fstest"
)

const table4 = `  sl  local_address rem_address   st tx_queue rx_queue
   0: 00000000:0050 00000000:0000 0A listening
   1: 03043A0A:0050 01043A0A:9001 01 a client
   2: 03043A0A:0050 01043A0A:9002 04 a client that has not received everything
   3: 03043A0A:0050 01043A0A:9003 06 closed
   4: 03043A0A:0050 03043A0A:9004 01 a health check
   5: 03043A0A:0016 01043A0A:9005 01 another port
   6: 03043A0A:9006 01043A0A:0050 01 outgoing
   7: 04043A0A:0050 01043A0A:9007 01 another address
`

const table6 = `
   0: 0000000000000000FFFF000003043A0A:0050 0000000000000000FFFF000001043A0A:9008 01 IPv4
   1: 000000FD000000000000000003000000:0050 000000FD000000000000000001000000:9009 01 IPv6
`

func TestCountClients(t *testing.T) {
	proc := fstest.MapFS{"net/tcp": {Data: []byte(table4)}, "net/tcp6": {Data: []byte(table6)}}
	expect := func(server string, want int) {
		t.Helper()
		if got, err := CountClients(proc, netip.MustParseAddrPort(server)); got != want || err != nil {
			t.Errorf("clients of %s: %d, %v; want %d", server, got, err, want)
		}
	}
	expect("10.58.4.3:80", 3)
	expect("[fd00::3]:80", 1)
	expect("10.58.4.3:81", 0)
	delete(proc, "net/tcp6")
	expect("10.58.4.3:80", 2)
	if _, err := CountClients(fstest.MapFS{}, netip.MustParseAddrPort("10.58.4.3:80")); err == nil {
		t.Error("a missing table counts as no connections")
	}
}

func FuzzCountInTable(f *testing.F) {
	f.Add(table4)
	f.Add(table6)
	f.Fuzz(func(t *testing.T, text string) {
		n, _ := countInTable(strings.NewReader(text), netip.MustParseAddrPort("10.58.4.3:80"))
		if n > strings.Count(text, "\n")+1 {
			t.Errorf("%d connections, which is more than one per line", n)
		}
	})
}
