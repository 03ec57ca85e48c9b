package sim

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"backhand/gossip/text/document"
	"backhand/gossip/text/human"
)

// readRecording calls each for every line of numbers in the file that key names. It skips blank
// lines, # comments and a header line. It reports whether there was no error.
func (p *parser) readRecording(t *document.Section, key string, maxColumns int, each func(v []float64) error) bool {
	name := readString(t, key)
	if name == "" {
		errorf(t, key, "is missing: name a file")
		return false
	}
	text, err := p.open(name)
	if err != nil {
		errorf(t, key, "cannot be read: %v", err)
		return false
	}
	lines := bufio.NewScanner(bytes.NewReader(human.Decode(text)))
	warned := false
	for n, first := 1, true; lines.Scan(); n++ {
		line, comment, _ := strings.Cut(lines.Text(), "#")
		if cell := spreadsheetErrorRegexp.FindString(comment); cell != "" && !warned {
			warned = true
			p.scenario.Warnings = append(p.scenario.Warnings, fmt.Sprintf("%s:%d: #%s is read as a comment, here "+
				"and on any other line: replace it with a number", name, n, cell))
		}
		words := splitColumns(line, maxColumns)
		if len(words) == 0 {
			continue
		}
		_, numberErr := strconv.ParseFloat(words[0], 64)
		isHeader := first && numberErr != nil && !strings.ContainsAny(line, "0123456789")
		first = false
		if isHeader {
			continue
		}
		v, err := parseNumbers(words, maxColumns)
		if err == nil {
			err = each(v)
		}
		if err != nil {
			errorf(t, key, "is invalid: %s:%d: %v", name, n, err)
			return false
		}
	}
	if err := lines.Err(); err != nil {
		errorf(t, key, "cannot be read: %s: %v", name, err)
		return false
	}
	return true
}

// spreadsheetErrorRegexp matches the text after # in a spreadsheet's formula error, such as #N/A.
var spreadsheetErrorRegexp = regexp.MustCompile(`^(N/A|[A-Z]+(/0)?[!?])`)

// splitColumns splits a line from a spreadsheet or script. A comma separates columns only if it
// cannot be part of a number, as it can in "1,5" (1.5) and "1,500.0" (1500).
func splitColumns(line string, maxColumns int) []string {
	line = strings.ReplaceAll(strings.ReplaceAll(line, `","`, " ")+" ", ", ", " ")
	words := strings.FieldsFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == ';' || r == '"' })
	if len(words) == 1 && maxColumns > 1 {
		if before, after, _ := strings.Cut(words[0], ","); strings.Contains(before, ".") && after != "" {
			return []string{before, after}
		}
	}
	return words
}

func parseNumbers(words []string, maxColumns int) ([]float64, error) {
	if len(words) > maxColumns {
		return nil, fmt.Errorf("found %d values, want at most %d numbers", len(words), maxColumns)
	}
	out := make([]float64, 0, maxColumns)
	for _, w := range words {
		v, err := strconv.ParseFloat(w, 64)
		if strings.Contains(w, ",") {
			return nil, fmt.Errorf("%q is ambiguous: use a period as the decimal separator, and "+
				"a space or ; between numbers", w)
		}
		if err != nil || !(v >= 0 && v <= 1e9) {
			return nil, fmt.Errorf("%q is not a number from 0 to 1e9", w)
		}
		out = append(out, v)
	}
	return out, nil
}

// readServiceTimes reads one service time in milliseconds per line, and returns seconds.
func (p *parser) readServiceTimes(t *document.Section) (times []float64) {
	ok := p.readRecording(t, "file", 1, func(v []float64) error {
		if v[0] == 0 {
			return fmt.Errorf("service time is 0, want a positive number of milliseconds")
		}
		times = append(times, v[0]/1000)
		return nil
	})
	if ok && len(times) == 0 {
		errorf(t, "file", "contains no service times")
	}
	return times
}

// readRates reads one step's requests per second from each line.
func (p *parser) readRates(t *document.Section) (rates []float64) {
	sum := 0.0
	ok := p.readRecording(t, "rates", 1, func(v []float64) error {
		rates = append(rates, v[0])
		sum += v[0]
		return nil
	})
	if ok && sum == 0 {
		errorf(t, "rates", "contains no requests")
	}
	return rates
}

// readTrace reads one request per line: seconds since the start and an optional service time in ms.
func (p *parser) readTrace(t *document.Section) (trace []Arrival) {
	last := 0.0
	ok := p.readRecording(t, "trace", 2, func(v []float64) error {
		if v[0] < last {
			return fmt.Errorf("the request is earlier than the previous one: sort by time")
		}
		last = v[0]
		if last > maxSimulatedTime.Seconds() {
			return fmt.Errorf("the request time exceeds the limit of %v", maxSimulatedTime)
		}
		a := Arrival{At: time.Duration(v[0] * float64(time.Second))}
		if len(v) > 1 {
			a.Work = v[1] / 1000
		}
		trace = append(trace, a)
		return nil
	})
	if ok && len(trace) == 0 {
		errorf(t, "trace", "contains no requests")
	}
	return trace
}
