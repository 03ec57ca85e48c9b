package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This package's lists of route settings must match the table of rule kinds in the router. That
// table is not exported, so the test reads its source file.
func TestKeyListsMatchTheRuleKindsOfTheProxy(t *testing.T) {
	source, err := os.ReadFile("../../proxy/internal/routing/router/rule_kinds.go")
	if err != nil {
		t.Fatal(err)
	}
	all, access, response := []string{"name", "burst", "inherit", "chain"}, []string{}, []string{}
	rows := regexp.MustCompile(`(?s)\n\t\{"(\w+)", (true|false), (.*?)\n\t\}\},`)
	for _, row := range rows.FindAllStringSubmatch(string(source), -1) {
		setting := row[1]
		if setting != "to" { // it names a farm
			all = append(all, setting)
		}
		if row[2] == "true" && setting != "answer" { // answer restricts only with 403 and the like
			access = append(access, setting)
		}
		if strings.Contains(row[3], "r.responses.") {
			response = append(response, setting)
		}
	}
	for name, lists := range map[string][2][]string{
		"ruleKeys": {ruleKeys, all}, "accessKeys": {accessKeys, access}, "responseRuleKeys": {responseRuleKeys, response},
	} {
		got, want := slices.Sorted(slices.Values(lists[0])), slices.Compact(slices.Sorted(slices.Values(lists[1])))
		if !slices.Equal(got, want) {
			t.Errorf("%s is %v, but proxy/internal/routing/router/rule_kinds.go has %v", name, got, want)
		}
	}
}
