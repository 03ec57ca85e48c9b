package candidacy_test

import (
	"strings"
	"testing"
)

func TestByLabel(t *testing.T) {
	const farm = "www1 label=disk=ssd label=gpu\nwww2 label=disk=hdd\nwww3\nwww4 label=disk\nphysical app1"
	checkChainCases(t, []chainCase{
		{"keeps members with the key", farm, []string{"byLabel disk"}, "www1 www2 www4"},
		{"key and value", farm, []string{"byLabel disk=ssd"}, "www1"},
		{"empty value", farm, []string{"byLabel disk="}, "www4"},
		{"label without a value", farm, []string{"byLabel gpu"}, "www1"},
		{"a key prefix does not match", farm, []string{"byLabel dis"}, ""},
		{"keys are case-sensitive", farm, []string{"byLabel GPU"}, ""},
		{"no member has the label", farm, []string{"byLabel none"}, ""},
		{"configured labels of physicals", "www1\nphysical app1 labels=gpu,disk=ssd\nphysical app2 label=disk=hdd", []string{"byLabel disk=ssd"}, "app1"},
		{"physicals and nodes", "www1 label=gpu\nphysical app1 labels=gpu,disk=ssd\nphysical app2 label=disk", []string{"byLabel gpu"}, "www1 app1"},
		{"preserves the order", "www1 label=a load=2\nwww2 label=a load=1\nwww3", []string{"byLoad", "byLabel a"}, "www2 www1"},
	})
	const usage = " (usage: byLabel KEY[=VALUE])"
	long := strings.Repeat("k", 33)
	checkErrors(t, map[string]string{
		"byLabel":            "byLabel: KEY is missing" + usage,
		"byLabel =ssd":       `byLabel: the label is "=ssd", want KEY or KEY=VALUE, each at most 32 bytes` + usage,
		"byLabel " + long:    `byLabel: the label is "` + long + `", want KEY or KEY=VALUE, each at most 32 bytes` + usage,
		"byLabel a=" + long:  `byLabel: the label is "a=` + long + `", want KEY or KEY=VALUE, each at most 32 bytes` + usage,
		"byLabel disk = ssd": `byLabel: unexpected argument "="` + usage,
	})
}

func Example_byLabel() {
	explain("www1 label=disk=ssd\nwww2 label=disk=hdd\nwww3", "byLabel disk=ssd")
	// Output:
	// byLabel disk=ssd
	//   www1 (disk="ssd")
	//   dropped www2 (missing label disk=ssd: disk="hdd")
	//   dropped www3 (missing label disk=ssd)
}
