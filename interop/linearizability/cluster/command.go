package cluster

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
)

// command returns a command that runs the binary, and that cannot outlive this process.
func (c *Cluster) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, c.binary, args...)
	// The binary reads its flags from TRIMARAN_* and ETCD_* variables too.
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// run runs an administrative command against all members.
func (c *Cluster) run(ctx context.Context, args ...string) error {
	return c.runWithOutput(ctx, newOutput(), c.withClientFlags(args...))
}

func (c *Cluster) withClientFlags(args ...string) []string {
	return append(args, "--endpoints", c.endpoints(), "--command-timeout", "30s")
}

func (c *Cluster) runWithOutput(ctx context.Context, out *output, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	cmd := c.command(ctx, args...)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("trimaran %s: %w: %s", strings.Join(args, " "), err, out.text.String())
	}
	return nil
}

// An output collects what a command prints, and signals when it begins to.
type output struct {
	text        strings.Builder
	started     chan struct{}
	markStarted func()
}

func newOutput() *output {
	started := make(chan struct{})
	return &output{started: started, markStarted: sync.OnceFunc(func() { close(started) })}
}

func (o *output) Write(data []byte) (int, error) {
	o.markStarted()
	return o.text.Write(data)
}
