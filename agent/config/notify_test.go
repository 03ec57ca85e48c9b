package config

import (
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"backhand/candidacy"
)

func TestNotify(t *testing.T) {
	files := map[string]string{
		"/slack": "# the operators' channel\r\nhttps://hooks.slack.com/services/hunter2\r\n",
		"/ntfy":  "\ufeffhttps://ntfy.sh/hunter2",
		"/two":   "https://a.example/hunter2\nhttps://b.example/hunter2\n",
		"/bare":  "hooks.slack.com/hunter2",
		"/mail":  "#!/bin/sh\n",
	}
	env := hostEnv("10.58.4.1/24")
	env.ReadSecret = func(name string) ([]byte, fs.FileMode, error) {
		text, ok := files[name]
		switch {
		case !ok:
			return nil, 0, fs.ErrNotExist
		case name == "/mail":
			return []byte(text), 0o755, nil
		}
		return []byte(text), 0o640, nil
	}
	for settings, want := range map[string]string{
		"url_file = '/slack'":                  "(secret) slack  []",
		"url_file = '/ntfy'":                   "(secret) ntfy  []",
		"url_file = '/slack'\nformat = 'ntfy'": "(secret) ntfy  []",
		"program = '/mail'":                    " /mail []",
		"url_file = '/missing'":                "[f:7: notify.url_file cannot be read",

		"":                                       "notify.url_file",
		"url = 'https://ntfy.sh/hunter2'":        "f:7: notify.url is not a setting",
		"url_file = 'https://ntfy.sh/hunter2'":   "f:7: notify.url_file is not an absolute path",
		"url_file = '/two'":                      "does not contain one http or https URL",
		"url_file = '/bare'":                     "does not contain one http or https URL",
		"url_file = '/slack'\nprogram = '/mail'": "keep one",
		"program = '/mail'\nformat = 'ntfy'":     "applies only to url_file",
		"program = '/mail -p hunter2'":           "without arguments",
		"program = '/slack'":                     "not executable",
	} {
		file := "cluster = 'web'\n[[route]]\nanswer = 204\n[[listen]]\naddress = ':80'\n[notify]\n" + settings
		cfg, err := Parse("f", []byte(file), env, candidacy.Builtin(), Lenient())
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprintf("%v %s %s %v", cfg.Notify.URL, cfg.Notify.Format, cfg.Notify.Program, cfg.Warnings)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q gives %q, want %q", settings, got, want)
		}
	}
}

func FuzzParseNotifyURL(f *testing.F) {
	f.Add([]byte("# comment\nhttps://ntfy.sh/topic\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var n Notify
		if n.parseURL("", text) == nil && (strings.ContainsAny(string(n.URL), " \r\n") || n.Format == "") {
			t.Errorf("%q gives %q in the format %q", text, []byte(n.URL), n.Format)
		}
	})
}
