package sharedip

import (
	"net/netip"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// tablePrefix begins the name of a table, which goes on with its address.
const tablePrefix = "backhand-"

// openFilter returns a connection whose calls have a deadline. A kernel without nf_tables answers
// only the first message of a batch.
func openFilter() (*nftables.Conn, error) {
	return nftables.New(nftables.WithSockOptions(func(c *netlink.Conn) error {
		return c.SetDeadline(time.Now().Add(kernelTimeout))
	}))
}

// removeTables deletes the tables that a killed manager has left.
func removeTables() {
	c, err := openFilter()
	if err != nil {
		return
	}
	tables, _ := c.ListTables() // a kernel without nf_tables has none
	for _, table := range tables {
		rest, hasPrefix := strings.CutPrefix(table.Name, tablePrefix)
		if _, err := netip.ParseAddr(strings.ReplaceAll(rest, "_", ":")); hasPrefix && err == nil {
			c.DelTable(table)
		}
	}
	_ = c.Flush() // their rules have expired anyway
}

// DeferClients implements [Network].
func (h *Host) DeferClients(a netip.Addr, on bool) error {
	c, err := openFilter()
	if err != nil {
		return err
	}
	name := tablePrefix + strings.ReplaceAll(a.String(), ":", "_") // nft cannot parse a colon
	table := &nftables.Table{Family: nftables.TableFamilyIPv6, Name: name}
	if a.Is4() {
		table.Family = nftables.TableFamilyIPv4
	}
	c.DelTable(c.AddTable(table)) // whether or not it exists
	if on {
		if err := addConnectFilter(c, c.AddTable(table), a); err != nil {
			return err
		}
	}
	return c.Flush()
}

// addConnectFilter makes a table drop the first packets of TCP and QUIC connections to a. The address
// expires from the table, so that a killed manager leaves no working rule behind.
func addConnectFilter(c *nftables.Conn, table *nftables.Table, a netip.Addr) error {
	set, destinationOffset := &nftables.Set{Table: table, Name: "moving", KeyType: nftables.TypeIP6Addr, HasTimeout: true}, uint32(24)
	if a.Is4() {
		set.KeyType, destinationOffset = nftables.TypeIPAddr, 16
	}
	if err := c.AddSet(set, []nftables.SetElement{{Key: a.AsSlice(), Timeout: MaxHandoverWait + time.Second}}); err != nil {
		return err
	}
	chain := c.AddChain(&nftables.Chain{
		Table: table, Name: "handover", Type: nftables.ChainTypeFilter,
		Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter,
	})
	for _, first := range []struct {
		protocol    byte
		offset      uint32
		mask, value []byte
	}{
		{unix.IPPROTO_TCP, 13, []byte{0x12}, []byte{0x02}},                                // SYN without ACK
		{unix.IPPROTO_UDP, 8, []byte{0xf0, 255, 255, 255, 255}, []byte{0xc0, 0, 0, 0, 1}}, // Initial of QUIC 1
	} {
		size := uint32(len(first.mask))
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: destinationOffset, Len: uint32(a.BitLen() / 8)},
			&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID},
			&expr.Meta{Register: 1, Key: expr.MetaKeyL4PROTO},
			&expr.Cmp{Register: 1, Data: []byte{first.protocol}},
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: first.offset, Len: size},
			&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: size, Mask: first.mask, Xor: make([]byte, size)},
			&expr.Cmp{Register: 1, Data: first.value},
			&expr.Verdict{Kind: expr.VerdictDrop},
		}})
	}
	return nil
}
