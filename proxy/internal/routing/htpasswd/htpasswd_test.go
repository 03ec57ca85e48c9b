package htpasswd

import (
	_ "embed"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

//go:embed testdata/users
var sample string

const password = "sésame: 1"

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func open(t *testing.T) *File {
	return Open(write(t, filepath.Join(t.TempDir(), "users"), sample), NewHashLimiter(1), time.Now())
}

func TestHashFormats(t *testing.T) {
	f := open(t)
	for name := range strings.FieldsSeq("bcrypt apr1 sha1 sha256 sha512 md5 nobody") {
		for _, try := range []string{"", password, password + "2"} {
			if err := f.Check(name, try, 1, time.Now()); (err == nil) != (try == password && name != "nobody") {
				t.Errorf("%s with %q: %v", name, try, err)
			}
		}
	}
}

func TestFileFormatVariants(t *testing.T) {
	wide := []byte{0xff, 0xfe}
	for _, r := range sample {
		wide = append(wide, byte(r), byte(r>>8))
	}
	for what, text := range map[string]string{
		"a byte-order mark": "\ufeff" + sample,
		"UTF-16":            string(wide),
		"CRLF and blanks":   strings.ReplaceAll(sample, "\n", " \r\n\r\n\t"),
		"CR":                strings.ReplaceAll(sample, "\n", "\r"),
		"no last line end":  strings.TrimSpace(sample),
		"doubled dollars":   strings.ReplaceAll(sample, "$", "$$"),
	} {
		if us, mistakes := parse([]byte(text)); len(us.byName) != 6 || mistakes != nil {
			t.Errorf("%s: %d users, %v", what, len(us.byName), mistakes)
		}
	}
}

func TestErrorsGiveLineNumberWithoutContent(t *testing.T) {
	for _, line := range []string{"hunter2", "joe:hunter2", ":hunter2", "joe:$apr1$hunter2$cut", "joe:$2y$31$" + strings.Repeat("a", 53)} {
		err := errors.Join(Validate([]byte("# users\n" + line))...)
		if err == nil || !strings.HasPrefix(err.Error(), "line 2 ") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", line, err)
		}
	}
}

func TestFileIsReloaded(t *testing.T) {
	f, now := open(t), time.Now()
	want := func(what string, in, sound bool) {
		t.Helper()
		now = now.Add(reloadInterval)
		if err := f.Check("sha1", password, 1, now); (err == nil) != in || (f.Err(now) == nil) != sound {
			t.Errorf("%s: got %v, and file error %v", what, err, f.Err(now))
		}
	}
	want("at first", true, true)
	write(t, f.path, strings.Replace(sample, "sha1:", "#", 1))
	want("a removed user is not cached", false, true)
	write(t, f.path, "nonsense\n"+sample)
	want("a bad line does not affect other lines", true, false)
	_ = os.Remove(f.path)
	want("a missing file rejects all users", false, false)
}

func TestUnusableFileIsNotAWrongPassword(t *testing.T) {
	dir := t.TempDir()
	for _, path := range []string{dir, dir + "/missing", write(t, dir+"/empty", ""), write(t, dir+"/invalid", "a")} {
		now := time.Now()
		f := Open(path, NewHashLimiter(1), now)
		if err := f.Check("sha1", password, 1, now); !errors.Is(err, ErrUnusable) || !errors.Is(err, f.Err(now)) {
			t.Errorf("%s: got %v, want the cause %v", path, err, f.Err(now))
		}
	}
}

// slowHash is a fake password hash that takes a second to verify.
type slowHash struct{ calls atomic.Int32 }

func (s *slowHash) MatchesPassword(p string) bool {
	s.calls.Add(1)
	time.Sleep(time.Second)
	return p == password
}

func TestHashingIsLimitedAndCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, guessed, own := open(t), &slowHash{}, &slowHash{}
		f.state.Load().decoy.hash, f.state.Load().byName["md5"].hash = guessed, own
		start := time.Now()
		var guesses, browser sync.WaitGroup
		for range 2 * maxWaitingPerClient {
			guesses.Go(func() { _ = f.Check("root", "guess", 1, start) })
		}
		synctest.Wait()
		if err := f.Check("root", "guess", 1, start); err != ErrBusy || time.Since(start) > 0 {
			t.Errorf("one guess too many: %v after %v", err, time.Since(start))
		}
		for range 50 {
			browser.Go(func() {
				if err := f.Check("md5", password, 2, start); err != nil {
					t.Error(err)
				}
			})
		}
		browser.Wait()
		if own.calls.Load() != 1 || time.Since(start) > 2*time.Second {
			t.Errorf("50 requests of another client took %d hashes and %v", own.calls.Load(), time.Since(start))
		}
		guesses.Wait()
		if guessed.calls.Load() > 11 || len(f.limiter.queues) > 0 {
			t.Errorf("%d guesses were hashed, and %d queues are left", guessed.calls.Load(), len(f.limiter.queues))
		}
	})
}

func FuzzParse(f *testing.F) {
	for line := range strings.Lines(sample) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, text string) {
		us, mistakes := parse([]byte(text))
		if us.decoy == nil && mistakes == nil {
			t.Error("got neither a user nor an error")
		}
		if us.decoy != nil && !strings.Contains(text, "$1") && us.decoy.hash.MatchesPassword("another") { // skips bcrypt costs of 10 and more, which are slow
			t.Error("a wrong password matches")
		}
	})
}
