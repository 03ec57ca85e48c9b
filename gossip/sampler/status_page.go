package sampler

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// workerCounts are the processes or threads of an origin, as its status page counts them. The one that makes the page is
// among the busy.
type workerCounts struct {
	busy  int
	total int // that there may be; 0 if the page does not tell
}

// maxWorkers bounds what a status page may claim; more is a mistake.
const maxWorkers = 1 << 20

// parseStatus reads a status page; which kind it is shows in what is in it:
//
//   - mod_status with "?auto" (Apache): BusyWorkers; total is the length of the scoreboard, with the slots not in use
//     (MaxRequestWorkers), or busy and idle ones without it;
//   - stub_status (nginx): Reading and Writing are busy; the page does not tell how many there may be;
//   - php-fpm, as text or JSON: active processes. Those in total are all that run now, which are all that there may be
//     (pm.max_children) only where its process manager is static.
func parseStatus(page []byte) (workerCounts, error) {
	page = bytes.TrimSpace(page)
	if bytes.HasPrefix(page, []byte("{")) {
		return parseFPMJSON(page)
	}
	if bytes.HasPrefix(page, []byte("<")) {
		return workerCounts{}, errors.New("status page: got HTML or XML, want text or JSON (for " +
			"mod_status, " + `add "?auto")`)
	}
	f := parseStatusFields(string(page))
	switch {
	case f.has("Active connections"):
		return parseStubStatus(f)
	case f.has("active processes"):
		return parseFPM(f)
	case f.has("BusyWorkers"), f.has("Scoreboard"), f.has("BusyServers"):
		return parseModStatus(f)
	}
	return workerCounts{}, errors.New("status page: unknown format, want mod_status (?auto), " +
		"stub_status or php-fpm")
}

// statusFields are the lines "name: value" of a page.
type statusFields map[string]string

func parseStatusFields(page string) statusFields {
	f := statusFields{}
	for line := range strings.Lines(page) {
		name, value, ok := strings.Cut(line, ":")
		if name = strings.TrimSpace(name); ok && !f.has(name) { // the first counts: php-fpm's "full" repeats names
			f[name] = strings.TrimSpace(value)
		}
	}
	return f
}

func (f statusFields) has(name string) bool {
	_, ok := f[name]
	return ok
}

func (f statusFields) count(name string) (int, error) { return parseCount(name, f[name]) }

// parseCount reads one number of workers.
func parseCount(name, s string) (int, error) {
	n, err := strconv.Atoi(s)
	if err != nil || n < 0 || n > maxWorkers {
		return 0, fmt.Errorf("status page: %s is %.20q, want a number from 0 to %d", name, s, maxWorkers)
	}
	return n, nil
}

// parseModStatus reads what mod_status gives for ?auto. Apache 1.3 said servers where 2.0 and later say workers.
func parseModStatus(f statusFields) (workerCounts, error) {
	board := f["Scoreboard"]
	kind := "Workers"
	switch {
	case f.has("BusyServers"):
		kind = "Servers"
	case !f.has("BusyWorkers"):
		return workerCounts{busy: countBusyInScoreboard(board), total: len(board)}, nil
	}
	busy, errB := f.count("Busy" + kind)
	idle, errI := f.count("Idle" + kind)
	if err := errors.Join(errB, errI); err != nil {
		return workerCounts{}, err
	}
	if f.has("GracefulWorkers") { // newer versions do not count them among the busy, though they finish requests
		graceful, err := f.count("GracefulWorkers")
		if err != nil {
			return workerCounts{}, err
		}
		busy += graceful
	}
	return workerCounts{busy: busy, total: max(busy+idle, len(board))}, nil
}

// countBusyInScoreboard counts the busy workers of a scoreboard as mod_status does: all but those that wait (_), start (S), are
// about to end for lack of work (I), or are no more than a free slot (.).
func countBusyInScoreboard(board string) int {
	busy := 0
	for i := range len(board) {
		if !strings.ContainsRune("_SI.", rune(board[i])) {
			busy++
		}
	}
	return busy
}

// parseStubStatus reads nginx's page, whose last line is "Reading: 6 Writing: 179 Waiting: 106".
func parseStubStatus(f statusFields) (workerCounts, error) {
	words := strings.Fields("Reading: " + f["Reading"])
	busy := 0
	for i, name := range []string{"Reading:", "Writing:"} {
		if len(words) < 2*i+2 || words[2*i] != name {
			return workerCounts{}, errors.New(`status page: stub_status without "Reading: N Writing: N"`)
		}
		n, err := parseCount(strings.TrimSuffix(name, ":"), words[2*i+1])
		if err != nil {
			return workerCounts{}, err
		}
		busy += n
	}
	return workerCounts{busy: busy}, nil
}

// parseFPM reads php-fpm's page.
func parseFPM(f statusFields) (workerCounts, error) {
	busy, errB := f.count("active processes")
	total, errT := f.count("total processes")
	if err := errors.Join(errB, errT); err != nil {
		return workerCounts{}, err
	}
	if f["process manager"] != "static" {
		return workerCounts{busy: busy}, nil
	}
	return workerCounts{busy: busy, total: max(busy, total)}, nil
}

// parseFPMJSON reads it with "?json".
func parseFPMJSON(page []byte) (workerCounts, error) {
	var p struct {
		Manager string      `json:"process manager"`
		Active  json.Number `json:"active processes"`
		Total   json.Number `json:"total processes"`
	}
	if err := json.Unmarshal(page, &p); err != nil {
		// Cut, since some of these errors quote the page.
		return workerCounts{}, errors.New("status page: php-fpm JSON: " + truncateReason(err.Error()))
	}
	return parseFPM(statusFields{
		"process manager": p.Manager, "active processes": p.Active.String(), "total processes": p.Total.String(),
	})
}
