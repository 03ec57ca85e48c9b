package wire

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"
)

// secretOf returns the secret of keyOf(id) in base64.
func secretOf(id uint8) string {
	k := keyOf(id)
	return base64.StdEncoding.EncodeToString(k.Secret[:])
}

func TestParseKeys(t *testing.T) {
	for name, tc := range map[string]struct {
		file string
		want []Key
	}{
		"one key":                      {"1 " + secretOf(1) + "\n", keysOf(1)},
		"no final newline":             {"1 " + secretOf(1), keysOf(1)},
		"CRLF line endings":            {"1 " + secretOf(1) + "\r\n2 " + secretOf(2) + "\r\n", keysOf(1, 2)},
		"keys keep the file's order":   {"9 " + secretOf(9) + "\n4 " + secretOf(4) + "\n", keysOf(9, 4)},
		"comments and empty lines":     {"# of the web cluster\n\n  # and more\n1 " + secretOf(1) + "\n\n", keysOf(1)},
		"comment after a key":          {"1 " + secretOf(1) + " # since May\n", keysOf(1)},
		"comment directly after a key": {"1 " + secretOf(1) + "# since May\n", keysOf(1)},
		"extra spaces and tabs":        {"\t1 \t " + secretOf(1) + "  \n", keysOf(1)},
		"receive-only":                 {"1 " + secretOf(1) + " receive-only\n", []Key{receiveOnly(keyOf(1))}},
		"number 255":                   {"255 " + secretOf(255) + "\n", keysOf(255)},
		"number with leading zeros":    {"003 " + secretOf(3) + "\n", keysOf(3)},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ParseKeys([]byte(tc.file))
			if err != nil {
				t.Fatal(err)
			}
			if !equalKeys(got, tc.want) {
				t.Errorf("%s, want %s", keyFileText(got), keyFileText(tc.want))
			}
		})
	}
}

// equalKeys reports whether two key lists are equal. It compares their key file lines, because cmp
// would print the keys without their secrets.
func equalKeys(a, b []Key) bool { return cmp.Equal(keyFileText(a), keyFileText(b)) }

func keyFileText(keys []Key) string {
	var b strings.Builder
	for _, k := range keys {
		fmt.Fprintln(&b, k.Line())
	}
	return b.String()
}

func TestParseKeysRejects(t *testing.T) {
	k1, k2 := "1 "+secretOf(1)+"\n", "2 "+secretOf(2)+"\n"
	var seventeen strings.Builder
	for id := range uint8(17) {
		fmt.Fprintln(&seventeen, keyOf(id+1).Line())
	}
	sameSecret := "2 " + secretOf(1) + "\n"
	for name, tc := range map[string]struct {
		file string
		want []string // lines of the error
	}{
		"a secret without a number":         {secretOf(1), []string{"line 1: the line must start with a key number"}},
		"number and secret swapped":         {secretOf(1) + " 1", []string{"line 1: the line must start with a key number"}},
		"number 0":                          {"0 " + secretOf(1), []string{"line 1: the line must start with a key number"}},
		"number 256":                        {"256 " + secretOf(1), []string{"line 1: the line must start with a key number"}},
		"number -1":                         {"-1 " + secretOf(1), []string{"line 1: the line must start with a key number"}},
		"a number without a secret":         {"1", []string{"line 1: key 1 has no secret"}},
		"truncated secret":                  {"1 " + secretOf(1)[:40], []string{"line 1: the secret of key 1 is not 32 bytes"}},
		"a secret of 31 bytes":              {"1 " + base64.StdEncoding.EncodeToString(make([]byte, 31)), []string{"not 32 bytes"}},
		"a secret of 33 bytes":              {"1 " + base64.StdEncoding.EncodeToString(make([]byte, 33)), []string{"not 32 bytes"}},
		"secret without padding":            {"1 " + strings.TrimRight(secretOf(1), "="), []string{"not 32 bytes"}},
		"secret with nonzero trailing bits": {"1 " + secretOf(1)[:42] + "/=", []string{"not 32 bytes"}},
		"a secret in hexadecimal digits":    {"1 " + strings.Repeat("0a", 32), []string{"not 32 bytes"}},
		"secret with a space":               {"1 " + secretOf(1)[:9] + " " + secretOf(1)[9:], []string{"not 32 bytes"}},
		"a secret of zeros":                 {"1 " + base64.StdEncoding.EncodeToString(make([]byte, 32)), []string{"all zeros"}},
		"unknown option":                    {"1 " + secretOf(1) + " readonly", []string{"only receive-only is allowed"}},
		"receive-only twice":                {"1 " + secretOf(1) + " receive-only receive-only", []string{"unexpected text after the secret"}},
		"duplicate number":                  {k1 + "1 " + secretOf(2), []string{"line 2: duplicate key 1"}},
		"duplicate secret":                  {k1 + sameSecret, []string{"line 2: key 2 has the same secret as key 1"}},
		"17 keys":                           {seventeen.String(), []string{"line 17: key 17 exceeds the limit"}},
		"all errors are reported by line":   {"#\n1 x\n\n" + k2 + "x\n2 " + secretOf(3), []string{"line 2: ", "line 5: ", "line 6: "}},
		"an empty file":                     {"", []string{"no key found"}},
		"a file of comments":                {"# " + k1 + "\n#\n", []string{"no key found"}},
		"unrelated text file": {
			strings.Repeat("a word\n", 1000), append(repeatString("must start with a key number", 20), "line 21: too many errors"),
		},
		"oversized file": {strings.Repeat("#", MaxKeyFile+1), []string{"larger than 65536 bytes"}},
		"binary file":    {"\x89PNG\r\n\x1a\n\x00\x00", []string{"line 1: ", "line 2: ", "line 3: "}},
	} {
		t.Run(name, func(t *testing.T) {
			keys, err := ParseKeys([]byte(tc.file))
			if keys != nil || err == nil {
				t.Fatalf("got %d keys, error %v; want only an error", len(keys), err)
			}
			got := strings.Split(err.Error(), "\n")
			if len(got) != len(tc.want) {
				t.Fatalf("got %d errors, want %d:\n%v", len(got), len(tc.want), err)
			}
			for i, want := range tc.want {
				if !strings.Contains(got[i], want) {
					t.Errorf("got %q, want it to contain %q", got[i], want)
				}
			}
			checkNoSecretInError(t, tc.file, err)
		})
	}
}

func repeatString(s string, n int) (list []string) {
	for range n {
		list = append(list, s)
	}
	return list
}

// checkNoSecretInError fails the test if err contains a word from the file that could be a secret.
func checkNoSecretInError(t *testing.T, file string, err error) {
	t.Helper()
	for word := range strings.FieldsSeq(file) {
		if len(word) >= 20 && word != receiveOnlyWord && strings.Contains(err.Error(), word[:20]) {
			t.Errorf("the error shows %q: %v", word, err)
		}
	}
}

func TestKeyFileErrorsHaveLineNumbers(t *testing.T) {
	_, err := ParseKeys([]byte("# a comment\nx\n\n1\n"))
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		t.Fatalf("got %T, want an error from errors.Join", err)
	}
	var got []int
	for _, err := range joined.Unwrap() {
		e, ok := errors.AsType[*LineError](err)
		if !ok {
			t.Fatalf("%T, want a *LineError", err)
		}
		got = append(got, e.Line)
	}
	if want := []int{2, 4}; !slices.Equal(got, want) {
		t.Errorf("lines %v, want %v", got, want)
	}
}

func TestEmptyKeyFileReturnsErrNoKey(t *testing.T) {
	if _, err := ParseKeys([]byte("# nothing\n")); !errors.Is(err, ErrNoKey) {
		t.Error(err)
	}
	if _, err := ParseKeys([]byte("nothing\n")); errors.Is(err, ErrNoKey) {
		t.Error(err)
	}
}

func TestKeyLine(t *testing.T) {
	k := Key{ID: 3}
	for i := range k.Secret {
		k.Secret[i] = byte(i)
	}
	const line = "3 AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="
	if got := k.Line(); got != line {
		t.Errorf("%q, want %q", got, line)
	}
	if got := receiveOnly(k).Line(); got != line+" receive-only" {
		t.Errorf("%q, want %q", got, line+" receive-only")
	}
	rapid.Check(t, func(rt *rapid.T) {
		k := NewKey(rapid.Uint8Min(1).Draw(rt, "number"))
		k.ReceiveOnly = rapid.Bool().Draw(rt, "receive-only")
		if got, err := ParseKeys([]byte(k.Line())); err != nil || len(got) != 1 || got[0] != k {
			rt.Fatalf("round trip: got %v, %v", got, err)
		}
	})
}

func TestNewKeysDiffer(t *testing.T) {
	seen := map[[32]byte]bool{{}: true}
	for range 100 {
		k := NewKey(7)
		if seen[k.Secret] || k.ID != 7 || k.ReceiveOnly {
			t.Fatal("NewKey returned a zero or repeated secret, or wrong fields")
		}
		seen[k.Secret] = true
	}
}

func FuzzParseKeys(f *testing.F) {
	for _, s := range []string{
		"", "# only\n", "1\n", "1 x\n", "0 " + secretOf(1), "256 " + secretOf(1), secretOf(1),
		"1 " + secretOf(1) + "\n2 " + secretOf(2) + " receive-only # new\n", "1 " + secretOf(1) + "\n1 " + secretOf(2),
		"1 " + secretOf(1) + "\r\n\r\n\t3\t" + secretOf(3), "\xff\xfe1\x00 \x00",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		keys, err := ParseKeys(b)
		if err != nil {
			if keys != nil {
				t.Fatal("got both keys and an error")
			}
			checkNoSecretInError(t, string(b), err)
			return
		}
		again, err := ParseKeys([]byte(keyFileText(keys)))
		if err != nil || !equalKeys(keys, again) {
			t.Fatalf("round trip of %d keys: got %d, %v", len(keys), len(again), err)
		}
		if _, err := NewKeyring("web", keys, ReceiveOnly); err != nil {
			t.Fatalf("NewKeyring rejects parsed keys: %v", err)
		}
	})
}

func TestKeyFileEncodingVariants(t *testing.T) {
	keys, err := ParseKeys([]byte("\ufeff1 \"" + secretOf(1) + "\"\r2 " + secretOf(2) + " Receive_Only"))
	if err != nil || len(keys) != 2 || keys[0].Line() != "1 "+secretOf(1) || !keys[1].ReceiveOnly {
		t.Errorf("%v, %v", keys, err)
	}
}
