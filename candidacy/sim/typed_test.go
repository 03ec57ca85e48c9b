package sim

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestScenariosAsPeopleSaveThem(t *testing.T) {
	parse := func(text, trace string) (*Scenario, error) {
		return Parse("f", "members.count = 3\n"+text, func(string) ([]byte, error) { return []byte(trace), nil })
	}
	const proper = "measure = '5s'\nwork.kind = 'constant'\narrivals.trace = 't'\n[[policy]]\nrival = 'jsq'\n"
	const typed = "# gr\xfcn\rmeasure = '5 sec'\rwork.kind = 'Constant '\rarrivals.trace = 't'\r[[policy]]\rrival = 'JSQ'"
	want, _ := parse(proper, "0.5 10\n1.5 20\n")
	for _, trace := range []string{"\ufeffat;work\r\n0.5;10\r\n;\r\n1.5;20", "0.5,10\r1.5, 20 # late", `"0.5","10"` + "\n1.5\t20"} {
		if got, err := parse(typed, trace); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %+v, %v", trace, got, err)
		}
	}
	if _, err := parse(proper, "1,5"); !strings.Contains(fmt.Sprint(err), `t:1: "1,5" is ambiguous`) {
		t.Errorf("a decimal comma: %v", err)
	}
	if _, err := parse(proper, "0.5 n/a"); fmt.Sprint(err) != `f:4: arrivals: trace: t:1: "n/a" is not a number from 0 to 1e9` {
		t.Errorf("a wrong first line is one mistake: %v", err)
	}
	if s, err := parse(proper, "0.5;10\n#DIV/0!;10"); err != nil || !strings.Contains(fmt.Sprint(s.Warnings), "t:2: #DIV/0! is read as a comment") {
		t.Errorf("a formula that has failed: %+v, %v", s, err)
	}
	s, err := parse("arrivals.load = 85\n[[policy]]\nchain = 'auto'", "")
	if err != nil || s.Arrivals.Load[0] != 85 || !strings.Contains(fmt.Sprint(s.Warnings), "use 0.85 for 85%") {
		t.Errorf("a percentage: %+v, %v", s, err)
	}
}
