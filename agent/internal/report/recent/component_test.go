package recent

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"backhand/agent/internal/cluster/channel"
)

func TestDescribeCallError(t *testing.T) {
	for err, want := range map[error]string{
		fmt.Errorf("no response: %w", context.DeadlineExceeded):                                    "timed out",
		channel.RemoteError(`the remote agent does not support message type "errors": upgrade it`): "too old",
		channel.RemoteError("a\x1b[2J"):                                                            "a\uFFFD[2J",
	} {
		if got := describeCallError(err); !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", err, got, want)
		}
	}
}
