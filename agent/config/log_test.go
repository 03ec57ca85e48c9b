package config

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestLog(t *testing.T) {
	for name, row := range map[string]struct {
		text string
		want Log
	}{
		"none":                     {"", Log{Format: LogCombined}},
		"a file":                   {"[log]\naccess = '/var/log/a.log'", Log{Access: "/var/log/a.log", Format: LogCombined}},
		"explicit combined format": {"[log]\naccess = '-'\nformat = 'combined'", Log{Access: "-", Format: LogCombined}},
		"xml on standard output":   {"[log]\nformat = 'json'\naccess = '-'", Log{Access: "-", Format: LogJSON}},
		"a filter": {
			"[log]\naccess = '-'\nmin_status = 500\nmin_duration = '2s'",
			Log{Access: "-", Format: LogCombined, MinStatus: 500, MinDuration: 2 * time.Second},
		},
		"headers": {
			"[log]\naccess = '-'\nformat = 'json'\nrequest_headers = ['X-A', 'Cookie', 'x-a']\nresponse_headers = 'ETag, Age'",
			Log{Access: "-", Format: LogJSON, RequestHeaders: "x-a cookie", ResponseHeaders: "etag age"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := mustParse(t, "cluster = 'web'\n"+row.text, hostEnv())
			if d := cmp.Diff(row.want, c.Log); d != "" {
				t.Errorf("log (-want +got):\n%s", d)
			}
			if len(c.Warnings) > 0 {
				t.Errorf("warned: %q", c.Warnings)
			}
		})
	}
}

func TestLogErrors(t *testing.T) {
	for name, row := range map[string]struct{ text, want string }{
		"an unknown format": {
			"access = '-'\nformat = 'xml'",
			`4: log.format is "xml": use "combined" or "json"`,
		},
		"a format that is not a string": {
			"access = '-'\nformat = ['json']", `4: log.format is a list: use a string, such as "json"`,
		},
		"a directory": {
			"access = '/var/log/'",
			`3: log.access is "/var/log/", a directory: add a file name, such as "/var/log/access.log"`,
		},
		"a wildcard": {
			"request_headers = ['X-*']",
			`3: log.request_headers has "X-*": use the name of one header, such as "Content-Type", without a colon or wildcard`,
		},
		"an internal header": {
			"response_headers = ['Backhand-Proof']",
			`3: log.response_headers has "Backhand-Proof", which is internal to the agents: remove it`,
		},
		"too many headers": {
			"request_headers = 'a b c d e f g h i j k l m n o p q r s t u v w x y z 0 1 2 3 4 5 6'",
			"3: log.request_headers has more than 32 headers: remove some",
		},
		"a misspelled setting": {"fromat = 'json'", "3: unknown setting log.fromat: did you mean format?"},
	} {
		t.Run(name, func(t *testing.T) {
			got := parseErrors(t, "cluster = 'web'\n[log]\n"+row.text, hostEnv())
			if d := cmp.Diff([]string{row.want}, got); d != "" {
				t.Errorf("errors (-want +got):\n%s", d)
			}
		})
	}
}

func TestLoggedHeadersWithoutJSONWarn(t *testing.T) {
	c := mustParse(t, "cluster = 'web'\nlog.access = '-'\nlog.request_headers = ['Accept']", hostEnv())
	want := []string{`f:3: log.request_headers has no effect in the combined format: set format = "json"`}
	if d := cmp.Diff(want, c.Warnings); d != "" {
		t.Errorf("warnings (-want +got):\n%s", d)
	}
}

func TestLogFormatWithoutAccessLogWarns(t *testing.T) {
	c := mustParse(t, "cluster = 'web'\nlog.format = 'json'", hostEnv())
	want := []string{"f:2: log.format has no effect without log.access: " +
		`set access = "/var/log/backhand/access.log"`}
	if d := cmp.Diff(want, c.Warnings); d != "" {
		t.Errorf("warnings (-want +got):\n%s", d)
	}
}
