// The benchmarks, bench and testbed, and their shared code. They run backhand as a binary and
// import none of its packages.
module backhand/contrib

go 1.27.0

require github.com/quic-go/quic-go v0.67.0 // HTTP/3 client of bench's load generator

require (
	github.com/quic-go/qpack v0.6.0 // indirect
	golang.org/x/crypto v0.62.0 // indirect
	golang.org/x/net v0.65.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)
