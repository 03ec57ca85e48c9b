package lab

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// fakeTB is a fake testing.TB that records how a test ends.
type fakeTB struct {
	testing.TB
	name    string
	verdict chan string
	cleanup []func()
}

func (r *fakeTB) Helper()          {}
func (r *fakeTB) Name() string     { return r.name }
func (r *fakeTB) Cleanup(f func()) { r.cleanup = append(r.cleanup, f) }
func (r *fakeTB) Skip(a ...any)    { r.end("skip: " + fmt.Sprint(a...)) }
func (r *fakeTB) Fatalf(format string, a ...any) {
	r.end("fail: " + fmt.Sprintf(format, a...))
}

func (r *fakeTB) end(verdict string) {
	r.verdict <- verdict
	panic(r) // stop the test body, as Skip and Fatalf do
}

// runWithFakeTB runs a test body and returns "pass", or "skip" or "fail" followed by the reason.
func runWithFakeTB(body func(t testing.TB)) string {
	r := &fakeTB{name: "TestOther", verdict: make(chan string, 1)}
	go func() {
		defer func() {
			if v := recover(); v != nil && v != any(r) {
				panic(v)
			}
		}()
		body(r)
		r.verdict <- "pass"
	}()
	return <-r.verdict
}

func TestNeed(t *testing.T) {
	for _, c := range []struct {
		name, environment, need, want string
	}{
		{"skips without BACKHAND_TEST", "", "go", "skip: needs go: set BACKHAND_TEST=all"},
		{"runs if the requirement is met", "all", "go", "pass"},
		{"fails with the package name if it is missing", "all", "lost", "fail: BACKHAND_TEST=all, but the test needs lost: no such thing (Debian package"},
		{"fails on an unknown requirement", "all", "ngnix", "fail: BACKHAND_TEST=all, but the test needs \"ngnix\""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Setenv("BACKHAND_TEST", c.environment)
			known := []requirement{
				{"go", func() error { return nil }, ""},
				{"lost", func() error { return fmt.Errorf("no such thing") }, "lost-utils"},
			}
			got := runWithFakeTB(func(t testing.TB) { checkRequirements(t, known, c.need) })
			if !strings.HasPrefix(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestCIInstallsRequiredPackages(t *testing.T) {
	script, err := os.ReadFile("../../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}
	_, list, _ := strings.Cut(string(script), "packages=(")
	list, _, found := strings.Cut(list, ")")
	if !found {
		t.Fatal(".ci/run has no list packages=(...)")
	}
	installed := map[string]bool{}
	for name := range strings.FieldsSeq(list) {
		installed[name] = true
	}
	for _, r := range requirements() {
		if r.debianPackage != "" && !installed[r.debianPackage] {
			t.Errorf("%s needs the Debian package %s, which .ci/run does not install", r.name, r.debianPackage)
		}
	}
}
