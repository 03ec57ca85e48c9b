package main

import (
	"strings"
	"testing"
	"time"

	"backhand/agent/control"
)

func TestErrorsTellLongNamesApart(t *testing.T) {
	var failures []control.Failure
	for _, name := range []string{"production-frankfurt-storefront-web-01.example.com", "production-frankfurt-storefront-web-02.example.com", "www3"} {
		failures = append(failures, control.Failure{
			ID: strings.Repeat("a", 32), Route: "shop.example.com/", Member: name, Status: 500, Method: "GET", Path: "/" + strings.Repeat("x", 60),
		})
	}
	text := strings.Join(formatFailureTable(failures, time.Now()), "\n")
	for _, want := range []string{"web-01", "web-02", "www3"} {
		if !strings.Contains(text, want) {
			t.Errorf("the table lacks %s:\n%s", want, text)
		}
	}
}
