package headers

import (
	"strings"
	"testing"
)

func TestListsConnAuth(t *testing.T) {
	for value, want := range map[string]bool{
		"NTLM":                     true,
		"ntlm TlRMTVNTUAAB":        true,
		"Negotiate":                true,
		"Negotiate YIIJvwYGKwYBBQ": true,
		"NEGOTIATE\toYG1MIGyoAMK":  true,
		"Nego2":                    true,
		"Kerberos YIIJvwYGKwYBBQ":  true,
		"CredSSP TlRMTVNTUAAB":     true,
		"Negotiate:Kerberos":       true,
		`Basic realm="x", NTLM`:    true,
		`Basic realm="x",NTLM,`:    true,
		", ,\tNegotiate, Basic":    true,
		`Digest realm="a, b", nonce="c\"d, e", NTLM`: true,
		`Basic realm="never closed, NTLM`:            true,

		"":                              false,
		"Basic QWxhZGRpbjpvcGVu":        false,
		`Basic realm="NTLM"`:            false,
		`Basic realm="log in, NTLM x"`:  false,
		`Digest realm="\", NTLM", a="b`: false,
		"NTLMx abc":                     false,
		"NTLM2":                         false,
		"X-Negotiate abc":               false,
		"Bearer NTLM":                   false,
		"Digest ntlm=1, negotiate=\"\"": false,
		"Nego":                          false,
	} {
		if got := ListsConnAuth([]byte(value)); got != want {
			t.Errorf("%q: %v, want %v", value, got, want)
		}
	}
}

// An NTLM challenge is found after any prefix, and matching ignores case.
func FuzzListsConnAuth(f *testing.F) {
	for _, s := range []string{"", `Basic realm="x"`, `a="\`, `"a" "`, "NTLM", "ntlm=,"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, before string) {
		if !ListsConnAuth([]byte(before + ", NTLM")) {
			t.Errorf("NTLM was not found after %q", before)
		}
		if is := ListsConnAuth([]byte(strings.ToValidUTF8(before, "?"))); is != ListsConnAuth([]byte(asciiUpper(before))) {
			t.Errorf("%q: got %v, but the opposite in upper case", before, is)
		}
	})
}

func asciiUpper(s string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' {
			return r - 'a' + 'A'
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
}
