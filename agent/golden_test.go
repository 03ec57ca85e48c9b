package agent

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"backhand/agent/internal/process/component/componenttest"
	"backhand/gossip/gossiptest/lab"
)

// Each directory in testdata was written by the binary of a release, and must not be edited. The
// script record.py ran two agents and a test CA, gave them commands, copied the state directory of
// one, and relayed the messages of its live upgrade.

// recording adapts that data to the directory, the ports and the clock of a test.
type recording struct {
	t        *testing.T
	release  string // such as "1.10"
	dir      string // replaces /mnt
	stateDir string
	ports    map[string]string
	age      time.Duration
	files    map[string]struct{ Mode, Text string } // of the state directory, by name
}

var (
	recordedPort   = regexp.MustCompile(`(\.\d+:|":|port = )210[01]\d\b`)
	recordedTime   = regexp.MustCompile(`20\d\d-\d\d-\d\dT[\d:.]+Z`)
	recordedMillis = regexp.MustCompile(`\b179[89]\d{9}\b`)
)

// restoreRecording writes the recorded configuration and state directory.
func restoreRecording(t *testing.T, release string) *recording {
	r := &recording{t: t, release: release, dir: t.TempDir(), ports: map[string]string{}}
	r.stateDir = r.dir + "/state"
	at, err := time.Parse(time.RFC3339, strings.TrimSpace(r.read("time")))
	r.must(err)
	r.age = time.Since(at).Truncate(time.Second) - 5*time.Second // the recording ended a bit later
	componenttest.NewCA(t).Write(t, r.dir, "site", 1, "127.0.0.1")
	for _, name := range []string{"backhand.toml", "keys"} {
		r.must(os.WriteFile(filepath.Join(r.dir, name), []byte(r.read(name)), 0o600))
	}
	r.must(json.Unmarshal([]byte(r.read("state_dir.json")), &r.files))
	for name, f := range r.files {
		path := filepath.Join(r.stateDir, name)
		if f.Text != "" {
			r.must(os.MkdirAll(filepath.Dir(path), 0o700))
			r.must(os.WriteFile(path, []byte(f.Text), 0o600))
		}
	}
	return r
}

func (r *recording) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// read returns an adapted file of the recording.
func (r *recording) read(name string) string {
	text, err := os.ReadFile("testdata/release-" + r.release + "/" + name)
	r.must(err)
	return r.adapt(string(text))
}

// port returns the free port that replaces a recorded one.
func (r *recording) port(recorded string) string {
	if r.ports[recorded] == "" {
		r.ports[recorded] = fmt.Sprint(lab.Port(r.t))
	}
	return r.ports[recorded]
}

func (r *recording) adapt(text string) string {
	text = recordedPort.ReplaceAllStringFunc(text, func(s string) string {
		return s[:len(s)-5] + r.port(s[len(s)-5:])
	})
	text = recordedTime.ReplaceAllStringFunc(text, func(s string) string {
		at, err := time.Parse(time.RFC3339, s)
		r.must(err)
		return at.Add(r.age).Format(time.RFC3339Nano)
	})
	text = recordedMillis.ReplaceAllStringFunc(text, func(s string) string {
		ms, err := strconv.ParseInt(s, 10, 64)
		r.must(err)
		return fmt.Sprint(ms + r.age.Milliseconds())
	})
	// Probes and queries stay on this host.
	return strings.NewReplacer("/mnt/", r.dir+"/", "192.0.2.1:443", "127.0.2.1:"+r.port("443"), "192.0.2.", "127.0.2.",
		"[dns_failover]\n", "[dns_failover]\nresolvers = ['127.0.0.1:9']\n").Replace(text)
}

// missingValues returns the keys and values of the JSON text want that got lacks. It ignores the
// order of lists. If the end of a value's path matches volatile, only its type is compared.
func missingValues(want, got, volatile string) []string {
	pattern := regexp.MustCompile(`\.(` + volatile + `)$`)
	have := flattenJSON("", got, pattern)
	return slices.DeleteFunc(flattenJSON("", want, pattern), func(v string) bool {
		// A list that was empty may have elements.
		path, isNull := strings.CutSuffix(v, " = <nil>")
		return slices.ContainsFunc(have, func(h string) bool {
			return h == v || (isNull && strings.HasPrefix(h, path+"[]"))
		})
	})
}

// flattenJSON returns "path = value" for each value in v. It also descends into strings that
// contain JSON.
func flattenJSON(path string, v any, volatile *regexp.Regexp) (all []string) {
	switch v := v.(type) {
	case map[string]any:
		for key, x := range v {
			all = append(all, flattenJSON(path+"."+key, x, volatile)...)
		}
	case []any:
		for _, x := range v {
			all = append(all, flattenJSON(path+"[]", x, volatile)...)
		}
	case string:
		d := json.NewDecoder(strings.NewReader(v))
		d.UseNumber()
		for x := any(nil); strings.IndexAny(v, "{[") == 0 && d.Decode(&x) == nil; x = nil {
			all = append(all, flattenJSON(path, x, volatile)...)
		}
	}
	if all != nil {
		return all
	}
	if at, err := time.Parse(time.RFC3339, fmt.Sprint(v)); err == nil {
		v = at.UTC().Truncate(time.Second) // a handover rebases times on the monotonic clock
	}
	if volatile.MatchString(path) {
		return []string{fmt.Sprintf("%s = %T", path, v)}
	}
	return []string{fmt.Sprintf("%s = %v", path, v)}
}

func (r *recording) wantValues(name, want, got, volatile string) {
	r.t.Helper()
	if missing := missingValues(want, got, volatile); len(missing) > 0 {
		r.t.Errorf("%s lacks these values of release %s:\n%s", name, r.release, strings.Join(missing, "\n"))
	}
}

// wantRoundTrip checks that a recorded JSON text passes through T without loss.
func wantRoundTrip[T any](r *recording, text string) {
	r.t.Helper()
	var v T
	r.must(json.Unmarshal([]byte(text), &v))
	again, err := json.Marshal(v)
	r.must(err)
	r.wantValues(fmt.Sprintf("%T", v), text, string(again), "")
}
