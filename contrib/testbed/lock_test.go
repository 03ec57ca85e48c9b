package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestLock(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var output strings.Builder
	first, err := acquireMachineLock(t.Context(), &output)
	if err != nil || output.Len() > 0 {
		t.Fatalf("got error %v, output %q; want neither", err, &output)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := acquireMachineLock(ctx, &output); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(output.String(), "is running") {
		t.Errorf("while locked: got error %v, output %q; want a timeout and a notice", err, &output)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second, err := acquireMachineLock(t.Context(), &output)
	if err != nil {
		t.Fatal(err)
	}
	second.Close()
}
