package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"backhand/candidacy"
	"backhand/gossip/node"
)

func TestLabelErrors(t *testing.T) {
	runErrorCases(t, []errorCase{
		{
			"labels", `[node]
labels = { rack = "r1", "a b" = "x", gpu = true, "" = "x", disk = "a b" }
`,
			[]string{
				"3: node.labels has a label name of 0 bytes: use 1 to 32 bytes",
				`3: node.labels has the label name "a b": ` +
					"use only letters, digits, dots, hyphens and underscores",
				`3: node.labels.disk is "a b": ` +
					"remove spaces and control characters, so that a chain can refer to it",
				`3: node.labels.gpu is a boolean: use a string, such as "r1"`,
			},
		},
		{
			"overlong labels in a separate table", "[node.labels]\nok = ''\n" + strings.Repeat("k", 33) + " = 'x'\nrack = '" +
				strings.Repeat("v", 33) + "'",
			[]string{"4: node.labels has a label name of 33 bytes: " +
				"use 1 to 32 bytes", "5: node.labels.rack has 33 bytes: the maximum is 32"},
		},
		{"a list with a colon", "[node]\nlabels = ['rack:7']", []string{`3: node.labels has "rack:7": use "rack=7"`}},
		{"labels that are a string", "[node]\nlabels = 'gpu'", []string{"3: node.labels is a " +
			"string: use a table, [node.labels]"}},
		{
			"too many labels", "[node]\nname = 'a'\n[node.labels]\n" + labelLines(17, 1),
			[]string{"4: node.labels has 17 labels: the maximum is 16"},
		},
		{"the largest labels that fit", "[node.labels]\n" + labelLines(16, 28), nil},
		{
			"labels that do not fit in a beat", "[node.labels]\n" + labelLines(16, 29),
			[]string{"2: node.labels has 496 bytes of names and values: at most 480 fit in a beat"},
		},
	})
}

// labelLines returns n TOML lines that each define a label. Each key has two bytes, and the value
// argument sets the length of each label's value.
func labelLines(n, value int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "%02d = '%s'\n", i, strings.Repeat("v", value))
	}
	return b.String()
}

func TestNodeLabelsMayBeAList(t *testing.T) {
	env, err := System()
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := Parse("backhand.toml", []byte("cluster = 'web'\n[node]\nlabels = ['rack=7', 'primary']"), env, candidacy.Builtin())
	if want := []node.Label{{Key: "primary"}, {Key: "rack", Value: "7"}}; err != nil || !slices.Equal(cfg.Node.Labels, want) {
		t.Errorf("got %v and %v, want %v", cfg, err, want)
	}
}
