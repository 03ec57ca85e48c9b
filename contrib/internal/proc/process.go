package proc

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// Process is a started program.
type Process struct {
	Cmd    *exec.Cmd
	Exited <-chan struct{} // closed once Cmd.ProcessState is valid

	name, outputPath string
}

// Start starts cmd. It appends the standard error to the file at outputPath, and also the standard
// output unless cmd.Stdout is set.
func Start(name string, cmd *exec.Cmd, outputPath string) (*Process, error) {
	out, err := os.OpenFile(outputPath, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stderr = out
	if cmd.Stdout == nil {
		cmd.Stdout = out
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	return &Process{cmd, exited, name, outputPath}, nil
}

// CheckRunning returns an error with the end of the output if the process has exited.
func (p *Process) CheckRunning() error {
	select {
	case <-p.Exited:
		return fmt.Errorf("%s exited: %v: %s", p.name, p.Cmd.ProcessState, p.OutputTail())
	default:
		return nil
	}
}

// OutputTail returns the end of the output file, for an error message.
func (p *Process) OutputTail() string {
	text, _ := os.ReadFile(p.outputPath)
	return strings.TrimSpace(string(text[max(0, len(text)-1500):]))
}

// Name returns the name that was passed to [Start].
func (p *Process) Name() string { return p.name }
