package releases

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"backhand/gossip/text/tabular"
)

// stallTime is how long no host may finish before a log gets the state of each.
const stallTime = time.Minute

// board shows one line for each member. On a terminal, it redraws them. A log gets each line at the end.
type board struct {
	out     io.Writer
	width   int
	members []*member
	stall   *time.Timer

	mu       sync.Mutex
	lines    map[*member]string
	isDone   map[*member]bool
	warnings []string
	drawn    int // lines on the terminal
}

func newBoard(out io.Writer, width int, members []*member) *board {
	b := &board{out: out, width: width, members: members, lines: map[*member]string{}, isDone: map[*member]bool{}}
	for _, m := range members {
		b.lines[m] = "waiting"
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stall = time.AfterFunc(stallTime, b.showStall)
	b.draw()
	return b
}

func (b *board) line(m *member) string { return m.Host.Name + ": " + b.lines[m] }

// draw redraws the lines on a terminal. b.mu must be held.
func (b *board) draw() {
	if b.width == 0 {
		return
	}
	b.erase()
	for _, m := range b.members {
		fmt.Fprintln(b.out, tabular.Truncate(b.line(m), b.width-1))
	}
	b.drawn = len(b.members)
}

func (b *board) erase() {
	if b.drawn > 0 {
		fmt.Fprintf(b.out, "\r\x1b[%dA\x1b[J", b.drawn)
	}
	b.drawn = 0
}

// showStall prints the hosts that are not done in full, because their lines say what they wait for.
func (b *board) showStall() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.erase()
	for _, m := range b.members {
		if !b.isDone[m] && (b.width == 0 || len(b.line(m)) >= b.width) {
			fmt.Fprintln(b.out, b.line(m))
		}
	}
	b.draw()
}

// update replaces a member's line. A warning is printed for good, once for all members.
func (b *board) update(m *member, line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !strings.HasPrefix(line, "warning: ") {
		b.lines[m] = line
	} else if !slices.Contains(b.warnings, line) {
		b.warnings = append(b.warnings, line)
		b.erase()
		fmt.Fprintln(b.out, m.Host.Name+": "+line)
	}
	b.draw()
}

func (b *board) finish(m *member, line string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lines[m], b.isDone[m] = line, true
	b.stall.Reset(stallTime)
	if b.width == 0 {
		fmt.Fprintln(b.out, b.line(m))
	}
	b.draw()
}

func (b *board) note(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.erase()
	fmt.Fprintln(b.out, text)
	b.draw()
}

func (b *board) close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stall.Stop()
	b.width, b.drawn = 0, 0
}
