package wire

import (
	"fmt"
	"testing"

	"backhand/gossip/node"
)

func BenchmarkParse(b *testing.B) {
	for _, bc := range []struct {
		name  string
		farms int
	}{{"1 farm", 1}, {"5 farms", 5}} {
		b.Run(bc.name, func(b *testing.B) {
			datagram := mustAppend(b, sampleNode(farmNames(bc.farms)...))[0]
			p, beat := NewParser(webCluster), Beat{}
			b.ReportAllocs()
			for b.Loop() {
				if err := p.Parse(datagram, nil, &beat); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkAppend(b *testing.B) {
	for _, bc := range []struct {
		name  string
		farms int
	}{{"1 farm", 1}, {"64 farms", 64}} {
		b.Run(bc.name, func(b *testing.B) {
			n := sampleNode(farmNames(bc.farms)...)
			var dst [][]byte
			b.ReportAllocs()
			for b.Loop() {
				var err error
				dst, err = Append(dst[:0], n, webCluster, nil)
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkAppendEncrypted(b *testing.B) {
	for _, bc := range []struct {
		name string
		n    *node.Node
	}{{"1 farm", sampleNode("web")}, {"64 farms", largestNode()}} {
		b.Run(bc.name, func(b *testing.B) {
			k := mustKeyring(b, "web", Enforce, keyOf(1))
			var dst [][]byte
			b.ReportAllocs()
			for b.Loop() {
				var err error
				dst, err = Append(dst[:0], bc.n, webCluster, k)
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkParseSealed(b *testing.B) {
	for _, bc := range []struct {
		name string
		n    *node.Node
	}{{"1 farm", sampleNode("web")}, {"5 farms", sampleNode(farmNames(5)...)}} {
		b.Run(bc.name, func(b *testing.B) {
			k := mustKeyring(b, "web", Enforce, keyOf(1))
			datagram := mustSeal(b, bc.n, k)[0]
			p, beat := NewParser(webCluster), Beat{}
			b.SetBytes(int64(len(datagram)))
			b.ReportAllocs()
			for b.Loop() {
				if err := p.Parse(datagram, k, &beat); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkEncrypt measures only the encryption of a beat, without encoding it.
func BenchmarkEncrypt(b *testing.B) {
	for _, size := range []int{300, MaxDatagram} {
		b.Run(fmt.Sprintf("%d bytes", size), func(b *testing.B) {
			k := mustKeyring(b, "web", Enforce, keyOf(1))
			beat := make([]byte, size-tagSize, bufferSize)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				k.encrypt(beat)
			}
		})
	}
}

func BenchmarkDecrypt(b *testing.B) {
	for _, size := range []int{300, MaxDatagram} {
		b.Run(fmt.Sprintf("%d bytes", size), func(b *testing.B) {
			k := mustKeyring(b, "web", Enforce, keyOf(1))
			beat := sealBody(k, make([]byte, size-headerSize-nonceSize-tagSize))
			p := NewParser(webCluster)
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := p.decrypt(beat[:headerSize], beat[headerSize:], k); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkRefuse measures the cost of rejecting an untrusted datagram.
func BenchmarkRefuse(b *testing.B) {
	k := mustKeyring(b, "web", Enforce, keyOf(1))
	other := keyOf(9)
	other.ID = 1
	for name, datagram := range map[string][]byte{
		"forged":   mustSeal(b, largestNode(), mustKeyring(b, "web", Enforce, other))[0],
		"unsealed": mustAppend(b, largestNode())[0],
	} {
		b.Run(name, func(b *testing.B) {
			p, beat := NewParser(webCluster), Beat{}
			b.ReportAllocs()
			for b.Loop() {
				if err := p.Parse(datagram, k, &beat); err == nil {
					b.Fatal("the datagram was accepted")
				}
			}
		})
	}
}

func BenchmarkAppendProof(b *testing.B) {
	k := mustKeyring(b, "web", Enforce, keyOf(1))
	c := quick(requestClaim())
	var buf []byte
	b.ReportAllocs()
	for b.Loop() {
		buf = k.AppendProof(buf[:0], c)
	}
}

func BenchmarkCheckProof(b *testing.B) {
	k := mustKeyring(b, "web", Enforce, keyOf(1))
	c := quick(requestClaim())
	line := mustSign(b, k, c)
	b.ReportAllocs()
	for b.Loop() {
		if _, _, err := k.CheckProof(line, c); err != nil {
			b.Fatal(err)
		}
	}
}
