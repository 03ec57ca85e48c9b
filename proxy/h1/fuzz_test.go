package h1

import (
	"bytes"
	"strings"
	"testing"
)

// The seeds helper adds the inputs of the parser test cases to a fuzz corpus. The fuzz targets
// below check that the result does not depend on how the input is split. They also check that
// net/http agrees on accepted messages, apart from the differences listed in differential_test.go.

func addSeeds(f *testing.F, add func(c parserCase, in []byte)) {
	for _, c := range cases {
		if in := strings.ReplaceAll(c.in, "↵", "\r\n"); len(in) < 5000 {
			add(c, []byte(in))
		}
	}
}

// checkSplitsAgree checks that all ways of splitting a short input give the same result.
func checkSplitsAgree(t *testing.T, k kind, in []byte) {
	t.Helper()
	whole := bytes.Clone(in)
	want := newParserDriver(k).feed(whole, len(whole))
	for _, way := range splitStrategies {
		if way.all && len(in) > 500 {
			continue
		}
		if got := way.read(k, bytes.Clone(in)); got != want {
			t.Fatalf("%s: %s, at once: %s\n%q", way.name, got, want, in)
		}
	}
}

func FuzzRequest(f *testing.F) {
	addSeeds(f, func(c parserCase, in []byte) {
		if c.kind == request {
			f.Add(in)
		}
	})
	f.Add([]byte(browserRequest))
	f.Fuzz(func(t *testing.T, in []byte) {
		checkSplitsAgree(t, request, in)
		checkRequest(t, in)
	})
}

func FuzzResponse(f *testing.F) {
	addSeeds(f, func(c parserCase, in []byte) {
		if m, ok := methods[c.kind]; ok {
			f.Add(in, uint8(m))
		}
	})
	f.Add([]byte(plainResponse), uint8(MethodGet))
	f.Fuzz(func(t *testing.T, in []byte, method uint8) {
		of := getResponse
		for k, m := range methods {
			if m == MethodID(method) {
				of = k
			}
		}
		checkSplitsAgree(t, of, in)
		checkResponse(t, in, methods[of])
	})
}

func FuzzChunked(f *testing.F) {
	addSeeds(f, func(c parserCase, in []byte) {
		if c.kind == requestBody || c.kind == responseBody {
			f.Add(in)
		}
	})
	f.Fuzz(func(t *testing.T, in []byte) {
		checkSplitsAgree(t, requestBody, in)
		checkSplitsAgree(t, responseBody, in)
		checkRequest(t, append([]byte(chunkedHead), in...))
	})
}
