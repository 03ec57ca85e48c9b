package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"backhand/gossip/pace"
)

// runDeployProgram runs the operator's program. After an interruption, it returns once the program
// and its children have ended.
func runDeployProgram(ctx context.Context, cmd *exec.Cmd, stateDir, farm string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	marker := deployRunVariable + "=" + rand.Text()
	cmd.Env = append(cmd.Environ(), marker)
	flush := relayOutput(cmd)
	defer flush()
	if err := cmd.Start(); err != nil {
		return err
	}
	record := func(pids []int) {
		if err := recordDeployProcesses(stateDir, farm, pids); err != nil {
			fmt.Fprintln(os.Stderr, "deploy: warning: cannot record the command's process:", err)
		}
	}
	pid, terminated := cmd.Process.Pid, make(chan struct{})
	record([]int{pid})
	command := processSet{pid: readProcess(pid)}
	stop := context.AfterFunc(ctx, func() {
		defer close(terminated)
		terminateCommand(command, marker, func(pids []int) {
			record(pids)
			fmt.Fprintln(os.Stderr, "deploy: waiting for the command's processes to end:", pids)
		})
		_ = cmd.Process.Signal(syscall.SIGTERM) // in case /proc hides it
	})
	err := cmd.Wait()
	if err != nil { // Ctrl-C may end the program before it cancels ctx
		pace.Sleep(ctx, 500*time.Millisecond)
	}
	if ctx.Err() == nil && stop() {
		return err
	}
	<-terminated
	return cmp.Or(err, ctx.Err())
}
