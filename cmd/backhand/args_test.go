package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"backhand/gossip/text/human"
)

func TestNormalizeArgs(t *testing.T) {
	for typed, want := range map[string]string{
		"":                          "help",
		"-h status":                 "help -- status",
		"--version":                 "version --",
		"explain / --nonsense -h":   "help explain",
		"status -wh":                "help status",
		"status -wc f":              "status --watch=true --config=f --",
		"status -config f -c=g":     "status --config=f --config=g --",
		"status --watch=false":      "status --watch=false --",
		"balance a -n3 b -furl":     "balance --members=3 --format=url -- a b",
		"set a off -r -h":           "set --reason=-h -- a off",
		"check -- -h":               "check -- -h",
		"stauts":                    `unknown command "stauts" (did you mean status?)`,
		"frobnicate":                `unknown command "frobnicate"`,
		"--verison":                 `expected a command before "--verison" (did you mean --version?)`,
		"status --wacth":            `status: unknown flag "--wacth" (did you mean --watch?)`,
		"status -confg f":           `status: unknown flag "-confg" (did you mean --config?)`,
		"status -wx":                `status: unknown flag "-wx"`,
		"explain / --node":          "explain: missing NAME after --node",
		"doctor --for 5":            `doctor: --for is "5", want a unit: write 5s for seconds`,
		"doctor --for long":         `doctor: --for is "long", want a duration such as 500ms, 10s or 1h30m`,
		"balance a --members=a-few": `balance: --members is "a-few", want an integer`,
	} {
		words, err := normalizeArgs(strings.Fields(typed))
		got := strings.Join(words, " ")
		if err != nil {
			got, _, _ = strings.Cut(err.Error(), ";")
		}
		if got != want {
			t.Errorf("%q is %q, want %q", typed, got, want)
		}
	}
}

func FuzzNormalizeArgs(f *testing.F) {
	for _, line := range []string{"status -wc f", "balance a -n3 -- -b", "set -= --", "-h -h"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		once, err := normalizeArgs(strings.Split(line, " "))
		if err != nil || once[0] == "help" {
			return
		}
		if twice, err := normalizeArgs(once); err != nil || !slices.Equal(once, twice) {
			t.Errorf("%q is read as %q, %v", once, twice, err)
		}
	})
}

func TestEveryCommandHasHelpAndAManPage(t *testing.T) {
	dir := t.TempDir()
	runBackhand(t, "man", "--into", dir)
	for _, cmd := range commands() {
		code, help, errs := runBackhand(t, cmd.Name, "something", "-h")
		page, err := os.ReadFile(filepath.Join(dir, "backhand-"+cmd.Name+".8"))
		if code != exitOK || errs != "" || err != nil || !strings.Contains(help, "Usage: backhand "+cmd.Name) {
			t.Errorf("%s: %d %q %q %v", cmd.Name, code, help, errs, err)
		}
		for _, f := range cmd.Flags {
			if name := flagSynopsis(f); !strings.Contains(help, name) || !strings.Contains(string(page), escapeRoff(name)) {
				t.Errorf("%s: help or man page lacks %s", cmd.Name, name)
			}
		}
		for _, noise := range []string{"false)", " 0s)", "m0s", "`"} {
			if strings.Contains(help, noise) {
				t.Errorf("%s has %q in its help:\n%s", cmd.Name, noise, help)
			}
		}
	}
}

func TestShellCompletion(t *testing.T) {
	for typed, want := range map[string]string{
		"": "status", "-": "--version", "help": "status", "status -": "--watch", "status --wa": "--watch", "status": "--json",
		"functions": "byLoad", "set -r why app1": "drain", "balance -f": "url", "completion": "fish", "check": "", "run -c": "",
	} {
		if got := completeArgs(t.Context(), strings.Fields(typed)); !slices.Contains(got, want) && (want != "" || got != nil) {
			t.Errorf("after %q: got %q, want %q", typed, got, want)
		}
	}
	for _, name := range []string{"$(id)", "`id`", "a b", "-x", "a\n", "*", ""} {
		if human.IsPlainName(name) {
			t.Errorf("a shell is offered %q", name)
		}
	}
}

func TestHelpFitsOnAScreen(t *testing.T) {
	var screen strings.Builder
	helpPrinter{&screen, 80}.printOverview(false)
	if lines := strings.Count(screen.String(), "\n"); lines > 23 || !strings.Contains(screen.String(), "--all") {
		t.Errorf("the help has %d lines, and must leave one for the prompt and name --all:\n%s", lines, &screen)
	}
	_, all, _ := runBackhand(t, "--help", "--all")
	for _, name := range commandNames() {
		if !strings.Contains(all, "\n  "+name+" ") {
			t.Errorf("help --all lacks %s", name)
		}
	}
}
