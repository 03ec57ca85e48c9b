// Package failing has one test for each kind of failure.
package failing

import (
	"os"
	"testing"
	"time"
)

// failFirstRun fails the test unless it is being repeated.
func failFirstRun(t *testing.T) {
	if os.Getenv("FIRST_RUN") != "" {
		t.Error("first run")
	}
}

func failInLab(t *testing.T) {
	t.Attr("rerun", "once")
	failFirstRun(t)
}

func TestFlaky(t *testing.T)   { t.Run("subtest", failInLab) }
func TestTwice(t *testing.T)   { failInLab(t); t.Fail() }
func TestSkipped(t *testing.T) { failInLab(t); t.SkipNow() }
func TestUnit(t *testing.T)    { failFirstRun(t) }
func TestRace(t *testing.T)    { failInLab(t); t.Log("WARNING: DATA RACE") }
func TestPanic(t *testing.T)   { failInLab(t); panic("bug") }
func TestSoak(t *testing.T)    { t.Attr("rerun", "never"); failInLab(t) }
func TestTimeout(t *testing.T) { failInLab(t); time.Sleep(time.Minute) }
func TestExit(t *testing.T)    { failInLab(t); os.Exit(1) }
