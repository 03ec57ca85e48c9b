package main

import (
	"cmp"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"backhand/gossip/text/human"
)

func configFlag() cli.Flag {
	f := longConfigFlag()
	f.Aliases = []string{"c"}
	return f
}

// longConfigFlag returns --config without its alias, for commands that use -c for another flag.
func longConfigFlag() *cli.StringFlag {
	return &cli.StringFlag{
		Name: "config", Value: defaultConfigPath, Usage: "the configuration `FILE`", EnvVars: []string{configEnvVar},
	}
}

const (
	defaultConfigPath = "/etc/backhand/backhand.toml"
	configEnvVar      = "BACKHAND_CONFIG"
)

func jsonFlag() cli.Flag { return &cli.BoolFlag{Name: "json", Usage: "print JSON"} }

func findFlag(cmd *cli.Command, name string) cli.Flag {
	for _, f := range cmd.Flags {
		if slices.Contains(f.Names(), name) {
			return f
		}
	}
	return nil
}

func flagNames(cmd *cli.Command) (names []string) {
	for _, f := range cmd.Flags {
		names = append(names, withDashes(f.Names()[0]))
	}
	return append(names, "--help")
}

func withDashes(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// flagPlaceholder returns the back-quoted value name in f's usage, or "" if f takes no value.
func flagPlaceholder(f cli.Flag) string {
	doc, ok := f.(cli.DocGenerationFlag)
	if !ok || !doc.TakesValue() {
		return ""
	}
	_, rest, _ := strings.Cut(doc.GetUsage(), "`")
	word, _, _ := strings.Cut(rest, "`")
	return cmp.Or(word, "VALUE")
}

// flagSynopsis returns a flag's names and placeholder, such as "--config, -c FILE".
func flagSynopsis(f cli.Flag) string {
	var names []string
	for _, name := range f.Names() {
		names = append(names, withDashes(name))
	}
	return strings.TrimSpace(strings.Join(names, ", ") + " " + flagPlaceholder(f))
}

// flagDescription returns a flag's usage text, followed by its default unless that is zero.
func flagDescription(f cli.Flag) string {
	doc := f.(cli.DocGenerationFlag)
	var defaults []string
	for _, name := range doc.GetEnvVars() {
		defaults = append(defaults, "$"+name)
	}
	value := strings.Trim(doc.GetDefaultText(), `"`)
	if !slices.Contains([]string{"", "false", "0", "0s"}, value) {
		if d, err := human.ParseDuration(value); err == nil {
			value = human.FormatDuration(d)
		}
		defaults = append(defaults, value)
	}
	text := strings.ReplaceAll(doc.GetUsage(), "`", "")
	if len(defaults) > 0 {
		text += " (default: " + strings.Join(defaults, ", else ") + ")"
	}
	return text
}

// validateFlagValue returns "" if value is valid for f, or else describes the expected value.
func validateFlagValue(f cli.Flag, value string) string {
	var err error
	want := "an integer"
	switch f.(type) {
	case *cli.BoolFlag:
		_, err = strconv.ParseBool(value)
		want = "true, false or no value"
	case *cli.IntFlag:
		_, err = strconv.ParseInt(value, 0, 0)
	case *cli.Uint64Flag:
		_, err = strconv.ParseUint(value, 0, 64)
		want = "a non-negative integer"
	case *cli.DurationFlag:
		_, err = human.ParseDuration(value)
		want = "a duration such as 500ms, 10s or 1h30m"
		if value != "" && strings.Trim(value, "0123456789.") == "" {
			want = "a unit: write " + value + "s for seconds"
		}
	}
	if err == nil {
		return ""
	}
	return want
}

// normalizeFlagValue converts durations such as "1d" to a form that package cli accepts ("24h").
func normalizeFlagValue(cmd *cli.Command, v flagValue) string {
	for _, f := range cmd.Flags {
		if _, isDuration := f.(*cli.DurationFlag); isDuration && slices.Contains(f.Names(), v.name) {
			if d, err := human.ParseDuration(v.value); err == nil {
				return d.String()
			}
		}
	}
	return v.value
}

// trimEnvVars strips the whitespace and quotes that environment files can leave around values.
func trimEnvVars() {
	for _, name := range []string{configEnvVar, "BACKHAND_ENGINE", "BACKHAND_TOKEN_FILE"} {
		if value, isSet := os.LookupEnv(name); isSet {
			_ = os.Setenv(name, strings.Trim(value, " \t\r\n\"'")) // fails only for invalid names
		}
	}
}
