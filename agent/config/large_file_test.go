package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/node"
	"backhand/gossip/text/document"
	"backhand/proxy"
)

func repeatNumbered(n int, text string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(text, "@", fmt.Sprint(i)))
	}
	return b.String()
}

func parseOnHost(t *testing.T, text string) (*Config, error) {
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	env.Writable = func(string) error { return nil } // the default state_dir needs root
	env.LookupEnv = func(string) (string, bool) { return "a-secret-value", true }
	return Parse("f", []byte("cluster = 'c'\n"+text), env, candidacy.Builtin())
}

// The cost of loading must grow linearly with the size of the file. The test counts allocations,
// because timings are unreliable on a busy machine.
func TestLoadingAllocatesLinearly(t *testing.T) {
	for name, parts := range map[string][3]string{
		"long list": {"[[route]]\nanswer = 404\nhost = [\n", "'h@.test',\n", "]"},
		"warnings":  {"", "[[route]]\npath = '/@/*'\nanswer = 404\nresponse_headers.A = '${V}'\n", ""},
		"farms": {"", "[[farm]]\nname = 'f@'\nmember = [{ name = 'm@', url = 'http://10.0.0.1' }]\n" +
			"[[route]]\nhost = 'h@.test'\nfarm = 'f@'\nallow = ['10.0.0.0/8']\n", ""},
	} {
		count := func(n int) float64 {
			return testing.AllocsPerRun(1, func() {
				if _, err := parseOnHost(t, parts[0]+repeatNumbered(n, parts[1])+parts[2]); err != nil {
					t.Fatal(err)
				}
			})
		}
		if small, large := count(25), count(200); large > 10*small {
			t.Errorf("%s: %v allocations for 25 elements and %v for 200, want linear growth", name, small, large)
		}
	}
}

func TestErrorAtEndOfLongListHasItsLine(t *testing.T) {
	_, err := parseOnHost(t, "[[route]]\nanswer = 404\nhost = [\n"+repeatNumbered(1500, "'h@.test',\n")+"'a/b']\n#"+strings.Repeat("-", 1<<20))
	if errs, ok := errors.AsType[*document.Errors](err); !ok || len(*errs) != 1 || (*errs)[0].Line != 1505 {
		t.Errorf("got %v, want one error in line 1505", err)
	}
}

func TestCheckAndAgentAcceptTheSamePasswordFileSize(t *testing.T) {
	t.Parallel()
	const user = "a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=\n#"
	for size, want := range map[int64]bool{maxReferencedFileSize: true, maxReferencedFileSize + 1: false} {
		file := filepath.Join(t.TempDir(), "users")
		if err := errors.Join(os.WriteFile(file, []byte(user), 0o600), os.Truncate(file, size)); err != nil {
			t.Fatal(err)
		}
		_, err := parseOnHost(t, fmt.Sprintf("[status]\nusers = %q", file))
		snapshot := node.NewSnapshot(node.Parts{Live: node.NewLiveSet()})
		findings := proxy.New(proxy.Config{Snapshot: func() *node.Snapshot { return snapshot }}, &proxy.Settings{StatusUsers: file}).Findings()
		if (err == nil) != want || (len(findings) == 0) != want {
			t.Errorf("%d bytes: check reports %v, and the agent %v", size, err, findings)
		}
	}
}

// A reload of 1,000 sites must fit into 128 MiB beside the running configuration.
func TestLoadingASiteTakesLittleMemory(t *testing.T) {
	const sites, maxPerSite = 200, 72 << 10
	text := repeatNumbered(sites, `
[[farm]]
name = "f@"
member = [{ name = "a", url = "http://10.0.0.1" }, { name = "b", url = "http://10.0.0.2" }]
[[route]]
host = "s@.example.com"
farm = "f@"
[[route]]
host = "s@.example.com"
path = "/admin"
allow = ["192.0.2.0/24"]
[[route]]
host = "s@.example.com"
path = "/api"
rate = "10/s"
`)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := parseOnHost(t, text)
	runtime.ReadMemStats(&after)
	if perSite := (after.TotalAlloc - before.TotalAlloc) / sites; err != nil || perSite > maxPerSite {
		t.Errorf("allocated %d bytes per site, want at most %d; error: %v", perSite, maxPerSite, err)
	}
}

func TestOversizedSettingsAreRefused(t *testing.T) {
	var members, labels strings.Builder
	for i := range maxMembers + 1 {
		fmt.Fprintf(&members, "'http://10.1.%d.%d',", i/250, 1+i%250)
		fmt.Fprintf(&labels, "'l%d',", i)
	}
	const farm = "[[farm]]\nname = 'web'\n"
	const route = farm + "member = ['http://10.1.0.1']\n[[route]]\nfarm = 'web'\n"
	for want, text := range map[string]string{
		"10001 members: the maximum is 10000": farm + "member = [" + members.String() + "]",
		"10001 labels: the maximum is 16":     farm + "member = [{url = 'http://10.1.0.1', labels = [" + labels.String() + "]}]",
		"100000 bytes: the maximum is 8192":   route + "path = '" + strings.Repeat("/a", 50_000) + "'",
		"21000 bytes: the maximum is 16384":   route + "path_regex = '" + strings.Repeat("a{1000}", 3000) + "'",
	} {
		if _, err := parseOnHost(t, text); err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 1000 {
			t.Errorf("got %.300v, want %q", err, want)
		}
	}
}
