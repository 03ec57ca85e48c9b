package gossip

import (
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"backhand/gossip/node"
	"backhand/gossip/wire"
)

// fillFields gives every field below v a value that is not zero, and that differs for each n from 1
// to 3. A slice gets one element.
func fillFields(t *testing.T, v reflect.Value, n int) {
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(n) * int64(time.Second))
	case v.CanInt():
		v.SetInt(int64(n))
	case v.CanUint():
		v.SetUint(uint64(n))
	case v.CanFloat():
		v.SetFloat(float64(n) / 4)
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("text", n))
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillFields(t, v.Index(0), n)
	case v.Kind() == reflect.Array:
		for i := range v.Len() {
			fillFields(t, v.Index(i), n)
		}
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fillFields(t, field, n)
			}
		}
	default:
		t.Fatalf("cannot fill a value of type %v: add a case for it", v.Type())
	}
}

// fullNode returns a node that has a value in every field, including any that is added later.
func fullNode(t *testing.T, sequence, farms int) node.Node {
	var n node.Node
	fillFields(t, reflect.ValueOf(&n).Elem(), sequence)
	n.ID, n.Boot, n.State = id(2), 1, node.Up
	n.Addr = netip.AddrPortFrom(senderAddr, 80)
	n.Traffic[0].Requests *= 100 // it includes the other counts
	n.Services = slices.Repeat(n.Services, farms)
	n.Traffic = slices.Repeat(n.Traffic, farms)
	for i := range farms {
		n.Services[i].Farm = fmt.Sprint("farm", i)
		n.Traffic[i].Farm = n.Services[i].Farm
	}
	return n
}

// An extension is in only one part of a beat, while the node block of any part starts the next
// beat. A field that Table.mergePart or applyNodeBlock overlooks therefore gets lost, but only with
// some numbers of farms and some orders of arrival.
func TestEveryFieldSurvivesABeatOfSeveralParts(t *testing.T) {
	// The receiver sets these fields, or they are not meant for its table.
	notInTable := []string{"Heard", "From", "Key", "Untrusted", "Kept", "Asks", "Groups"}
	options := cmp.Options{
		cmpopts.IgnoreFields(node.Node{}, notInTable...),
		cmpopts.EquateComparable(netip.AddrPort{}),
		cmpopts.EquateApprox(0, 1e-4), // shares are sent as integers
		cmpopts.SortSlices(func(a, b node.Traffic) bool { return a.Farm < b.Farm }),
	}
	cluster, mostParts := wire.HashCluster("test"), 0
	parser := wire.NewParser(cluster)
	for farms := 1; farms <= 20; farms++ {
		table := NewTable(selfID, selfBoot)
		for sequence := 1; sequence <= 3; sequence++ {
			sent := fullNode(t, sequence, farms)
			parts, err := wire.Append(nil, &sent, cluster, nil)
			if err != nil {
				t.Fatal(err)
			}
			mostParts = max(mostParts, len(parts))
			if sequence == 2 {
				slices.Reverse(parts)
			}
			var b wire.Beat // reused, as by the receiver
			for i, part := range parts {
				if err := parser.Parse(part, nil, &b); err != nil {
					t.Fatal(err)
				}
				table.Observe(&b, senderAddr, start.Add(time.Duration(sequence)*time.Second))
				got := table.AppendNodes(nil)[0]
				lost := slices.Concat(zeroFields(reflect.ValueOf(*got)), zeroFields(reflect.ValueOf(got.Stats)))
				lost = slices.DeleteFunc(lost, func(name string) bool { return slices.Contains(notInTable, name) })
				if sequence > 1 && len(lost) > 0 {
					t.Fatalf("%d farms, beat %d: the node lacks %v after %d of %d parts: keep the last value in applyNodeBlock",
						farms, sequence, lost, i+1, len(parts))
				}
			}
			if diff := cmp.Diff(&sent, table.AppendNodes(nil)[0], options); diff != "" {
				t.Fatalf("%d farms, beat %d in %d parts (-sent +received):\n%s\n"+
					"Encode the field in package wire. If it is in an extension, store it in Table.mergePart.",
					farms, sequence, len(parts), diff)
			}
		}
	}
	if mostParts < 3 {
		t.Errorf("the largest beat has %d parts, want at least 3", mostParts)
	}
}

// zeroFields returns the names of a struct's fields that have no value.
func zeroFields(v reflect.Value) (names []string) {
	for field, value := range v.Fields() {
		if value.IsZero() {
			names = append(names, field.Name)
		}
	}
	return names
}
